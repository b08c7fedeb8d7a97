// SPDX-License-Identifier: GPL-2.0
/*
 * Linux moves the interrupts of devices off a CPU that goes offline, and moves only the managed
 * ones back. This file moves the others back. The pool's lock serialises all calls.
 */
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdesc.h>
#include <linux/slab.h>
#include <linux/xarray.h>
#include "placement.h"

struct moved_irq {
	unsigned int cpu;	/* that took the interrupt */
	bool is_settled;	/* `after` is valid */
	struct cpumask before, after;
};

static DEFINE_XARRAY(moved);
static struct decouple_irq state;

/* Returns false if @irq is not in use, or if Linux never moves it. */
bool decouple_read_irq(unsigned int irq, struct decouple_irq *state)
{
	struct irq_data *data;
	struct irq_desc *desc;
	bool is_movable;

	/* Linux frees a descriptor after a grace period. */
	rcu_read_lock();
	data = irq_get_irq_data(irq);
	is_movable = data && irqd_is_started(data) && irqd_can_balance(data);
	if (is_movable) {
		desc = irq_data_to_desc(data);
		raw_spin_lock_irq(&desc->lock);
		state->is_managed = irqd_affinity_is_managed(data);
		/* Without remapping, a new mask takes effect only at the next interrupt. */
		state->is_pending = irqd_is_setaffinity_pending(data);
		cpumask_copy(&state->mask, state->is_pending ? desc->pending_mask :
							       irq_data_get_affinity_mask(data));
		state->cpu = cpumask_first_and(&state->mask,
					       irq_data_get_effective_affinity_mask(data));
		if (state->cpu >= nr_cpu_ids)
			state->cpu = cpumask_first(&state->mask);
		raw_spin_unlock_irq(&desc->lock);
	}
	rcu_read_unlock();
	return is_movable && state->cpu < nr_cpu_ids;
}

/* Fills `state`. Returns the interrupt's CPU, or -1 if users cannot move it. */
static int read_irq(unsigned int irq)
{
	return decouple_read_irq(irq, &state) && !state.is_managed ? state.cpu : -1;
}

/* A mask that the administrator or irqbalance has set meanwhile replaces the saved one. */
static void forget_changed(void)
{
	struct moved_irq *entry;
	unsigned long irq;

	xa_for_each(&moved, irq, entry)
		if (read_irq(irq) < 0 ||
		    (entry->is_settled && !cpumask_equal(&state.mask, &entry->after)))
			kfree(xa_erase(&moved, irq));
}

/* To call before @cpu goes offline. Returns 0 or -ENOMEM. */
int decouple_save_irqs(unsigned int cpu)
{
	struct moved_irq *entry;
	unsigned int irq;

	forget_changed();
	for (irq = 0; irq < irq_get_nr_irqs(); irq++) {
		if (read_irq(irq) != cpu)
			continue;
		entry = xa_load(&moved, irq);
		if (!entry) {
			entry = kzalloc(sizeof(*entry), GFP_KERNEL);
			if (!entry || xa_insert(&moved, irq, entry, GFP_KERNEL)) {
				kfree(entry);
				return -ENOMEM;
			}
			entry->cpu = cpu;
			cpumask_copy(&entry->before, &state.mask);
		}
		entry->is_settled = false;
	}
	return 0;
}

/* To call after a CPU has come or gone. @for_good: the module ends. */
void decouple_restore_irqs(bool for_good)
{
	struct moved_irq *entry;
	unsigned long irq;

	forget_changed();
	xa_for_each(&moved, irq, entry) {
		if (cpu_online(entry->cpu)) {
			/* Linux leaves an interrupt where it is if the new mask has that CPU. */
			irq_set_affinity(irq, cpumask_of(entry->cpu));
			irq_set_affinity(irq, &entry->before);
		} else if (!for_good) {
			entry->is_settled = read_irq(irq) >= 0;
			cpumask_copy(&entry->after, &state.mask);
			continue;
		}
		kfree(xa_erase(&moved, irq));
	}
}
