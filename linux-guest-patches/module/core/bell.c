// SPDX-License-Identifier: GPL-2.0
/*
 * Bells: the interrupts by which a core wakes its thread's Linux context. A CPU has some 200
 * vectors, and Linux leaves a core only if its other CPUs can take all vectors of that core. So the
 * cores of a large machine share bells. In the sibling layout each core rings its own sibling.
 */
#include <linux/cpuhotplug.h>
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdomain.h>
#include <linux/module.h>
#include <asm/hw_irq.h>
#include <asm/irqdomain.h>
#include <asm/apic.h>
#include "core.h"

#define MOST_BELLS	128

static unsigned int bells = 32;
module_param(bells, uint, 0444);
MODULE_PARM_DESC(bells, "the most interrupt vectors that the cores take from Linux (1 to 128)");

/* Linux's number of each bell; 0 until a core needs the bell. */
static int irqs[MK_MAX_CORES];
/* The vector and the CPU of each core's bell. To look them up would slow each sleep of a context. */
static struct irq_cfg *targets[MK_MAX_CORES];
static int hotplug;

/* Returns 0, or -EINVAL after a line in the log. */
int decouple_check_bells(void)
{
	if (bells >= 1 && bells <= MOST_BELLS)
		return 0;
	pr_err("decouple: bells=%u: choose a number from 1 to %d\n", bells, MOST_BELLS);
	return -EINVAL;
}

/* Linux calls this for each seat that has the bell. */
static irqreturn_t rung(int irq, void *data)
{
	struct decouple_seat *seat = data;

	if (READ_ONCE(seat->frame->state) == MK_FRAME_TRAPPED)
		rcuwait_wake_up(&seat->wait);
	return IRQ_HANDLED;
}

/* The service cores that are nearest to @core. Linux keeps these online. */
static const struct cpumask *listeners_of(unsigned int core)
{
	struct decouple_place *place = &decouple_places[core];
	static struct cpumask service;
	unsigned int cpu;

	if (place->linux_cpu != core)
		return cpumask_of(place->linux_cpu);
	for_each_online_cpu(cpu)
		if (decouple_cores[cpu].service)
			cpumask_set_cpu(cpu, &service);
	if (cpumask_intersects(&service, cpumask_of_node(place->node)))
		cpumask_and(&service, &service, cpumask_of_node(place->node));
	return &service;
}

/* Allocates an interrupt vector of Linux that no device uses, on one of @cpus. */
static int make_irq(const struct cpumask *cpus)
{
	struct irq_alloc_info info = { };
	int irq = __irq_domain_alloc_irqs(x86_vector_domain, -1, 1, NUMA_NO_NODE, &info, false,
					  NULL);

	if (irq > 0) {
		irq_set_handler(irq, handle_edge_irq);
		irq_set_affinity(irq, cpus);
	}
	return irq;
}

/* Gives a seat its bell. Returns 0 or a negative error. */
static int add_bell(struct decouple_seat *seat)
{
	unsigned int core = seat->core->number;
	int *irq = &irqs[core * min(bells, nr_cpu_ids) / nr_cpu_ids];
	int result;

	/* Linux's own CPUs become compute cores only by hand, and can share the bell of CPU 0. */
	if (decouple_on_siblings)
		irq = &irqs[seat->core->service ? 0 : core];
	result = *irq ?: make_irq(listeners_of(core));
	if (result < 0)
		return result;
	*irq = result;
	targets[core] = irqd_cfg(irq_get_irq_data(*irq));
	/* A core would go on ringing the old vector if irqbalance moved the interrupt. */
	result = request_irq(*irq, rung, IRQF_SHARED | IRQF_NO_THREAD | IRQF_NOBALANCING,
			     "decouple", seat);
	if (!result)
		seat->irq = *irq;
	return result;
}

/* Linux has moved the bell of a sibling away when @cpu went offline, and does not move it back. */
static int bring_bell_home(unsigned int cpu)
{
	unsigned int core;

	for_each_present_cpu(core)
		if (core != cpu && decouple_places[core].linux_cpu == cpu && irqs[core])
			irq_set_affinity(irqs[core], cpumask_of(cpu));
	return 0;
}

/* To call once the pool is chosen. Returns 0 or a negative error. */
int decouple_add_bells(void)
{
	struct decouple_core *core;
	int err = 0;

	for_each_decouple_core(core)
		err = err ?: add_bell(core->seats);
	if (!err && decouple_on_siblings)
		hotplug = cpuhp_setup_state_nocalls(CPUHP_AP_ONLINE_DYN, "decouple/bells",
						    bring_bell_home, NULL);
	return err ?: min(hotplug, 0);
}

/* A service core has gone offline. Each context that wakes tells its core where to ring now. */
void decouple_renew_bells(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		rcuwait_wake_up(&seat->wait);
}

void decouple_remove_bell(struct decouple_seat *seat)
{
	if (seat->irq)
		free_irq(seat->irq, seat);
}

/* No seat has a bell any more. */
void decouple_bells_exit(void)
{
	unsigned int i;

	if (hotplug > 0)
		cpuhp_remove_state_nocalls(hotplug);
	for (i = 0; i < ARRAY_SIZE(irqs); i++)
		if (irqs[i])
			irq_dispose_mapping(irqs[i]);
}

/* Has the core of @seat ring when it gives the frame. Linux may have moved the interrupt. */
void decouple_set_bell(struct decouple_seat *seat)
{
	struct irq_cfg *cfg = targets[seat->core->number];

	/* The core writes its state before it reads the bell: one notices the other. */
	smp_store_mb(seat->link->bell, (u64)cfg->dest_apicid << 32 | cfg->vector |
				       (apic->dest_mode_logical ? APIC_DEST_LOGICAL : 0));
}
