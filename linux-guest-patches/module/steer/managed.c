// SPDX-License-Identifier: GPL-2.0
/*
 * Takes managed interrupts, such as those of a disk's queues, off quiet CPUs.
 *
 * The mask of such an interrupt must never change: Linux finds the interrupt's vectors by that mask,
 * and would lose the interrupt at a hotplug. So only the hardware gets another CPU of the mask, as it
 * does under isolcpus=managed_irq. Any CPU of the mask is right for Linux, so nothing has to return.
 */
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdesc.h>
#include <linux/msi.h>
#include <linux/pci.h>
#include "steer.h"

/* Linux masks an entry of MSI-X while it rewrites the entry. The lock of the descriptor is held. */
static bool is_movable(struct irq_data *data)
{
	struct msi_desc *message = irq_data_get_msi_desc(data);

	return irqd_affinity_is_managed(data) && irqd_is_started(data) && !irqd_irq_disabled(data) &&
	       !irqd_is_setaffinity_pending(data) && data->chip->irq_set_affinity &&
	       data->chip->irq_retrigger && message && dev_is_pci(message->dev) &&
	       message->pci.msi_attrib.is_msix && message->pci.msi_attrib.can_mask;
}

static unsigned long moved_at = INITIAL_JIFFIES - HZ;

/* The CPU of a managed interrupt; otherwise nr_cpu_ids. RCU's read lock keeps the descriptor. */
static unsigned int cpu_of_irq(struct irq_data *data)
{
	return data && irqd_affinity_is_managed(data) ?
	       cpumask_first(irq_data_get_effective_affinity_mask(data)) : nr_cpu_ids;
}

static int target_for(struct irq_data *data, unsigned int cpu)
{
	if (cpu >= nr_cpu_ids || !decouple_neighbour(cpu) || !cpu_active(cpu))
		return -1;
	return decouple_nearest_open(irq_data_get_affinity_mask(data), cpu);
}

/* Linux changes a vector only on the interrupt's present CPU, with interrupts off. */
static void move_from_here(void *argument)
{
	struct irq_data *data = argument;
	struct irq_desc *desc = irq_data_to_desc(data);
	unsigned int cpu = smp_processor_id();
	int target;

	raw_spin_lock(&desc->lock);
	target = cpu_of_irq(data) == cpu && is_movable(data) ? target_for(data, cpu) : -1;
	if (target >= 0 && data->chip->irq_set_affinity(data, cpumask_of(target), false) >= 0) {
		/* Linux frees the old vector after the first interrupt on the new one. */
		data->chip->irq_retrigger(data);
		moved_at = jiffies;
	}
	raw_spin_unlock(&desc->lock);
}

/* True if the interrupt can move. Otherwise a rank's sibling must not be disturbed for it. */
static bool has_target(struct irq_data *data, unsigned int cpu)
{
	struct irq_desc *desc = irq_data_to_desc(data);
	bool has;

	raw_spin_lock_irq(&desc->lock);
	has = is_movable(data) && target_for(data, cpu) >= 0;
	raw_spin_unlock_irq(&desc->lock);
	return has;
}

/* The caller keeps spare CPUs from going offline. */
void decouple_steer_managed_irqs(void)
{
	struct irq_data *data;
	unsigned int irq, cpu;

	/* Linux would lose the old vector if the next move came before it has freed that vector. */
	if (time_before(jiffies, moved_at + HZ))
		return;
	for (irq = 0; irq < irq_get_nr_irqs(); irq++) {
		rcu_read_lock();
		data = irq_get_irq_data(irq);
		cpu = cpu_of_irq(data);
		if (cpu < nr_cpu_ids && has_target(data, cpu))
			smp_call_function_single(cpu, move_from_here, data, true);
		rcu_read_unlock();
	}
}
