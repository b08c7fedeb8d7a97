// SPDX-License-Identifier: GPL-2.0
/*
 * Moves the interrupts of devices from quiet CPUs to spare ones, and back.
 */
#include <linux/cpuhotplug.h>
#include <linux/interrupt.h>
#include <linux/module.h>
#include <linux/slab.h>
#include <linux/xarray.h>
#include "placement/placement.h"
#include "steer.h"

/* irqbalance and new devices can put an interrupt on a quiet CPU at any time. */
#define SEARCH_PERIOD	HZ

static bool move_irqs = true;
module_param(move_irqs, bool, 0644);
MODULE_PARM_DESC(move_irqs, "move the interrupts of devices off the siblings of decoupled threads");

struct steered_irq {
	unsigned int home, target;
	struct cpumask before;		/* the mask that the administrator or the driver has set */
	struct cpumask expected;	/* any other mask is theirs, too, and replaces that one */
};

/* The lock guards the array, and the buffer for one interrupt's state. */
static DEFINE_MUTEX(lock);
static DEFINE_XARRAY(steered);
static struct decouple_irq state;
static int hotplug;

static void give_back(unsigned int irq, struct steered_irq *entry)
{
	/* Linux leaves an interrupt where it is if the new mask has that CPU. */
	if (cpu_online(entry->home))
		irq_set_affinity(irq, cpumask_of(entry->home));
	irq_set_affinity(irq, &entry->before);
}

static bool is_needed(struct steered_irq *entry)
{
	return READ_ONCE(move_irqs) && decouple_neighbour(entry->home) &&
	       decouple_is_open(entry->target);
}

/* Returns true if an interrupt has gone back. */
static bool review(bool all_go_back)
{
	struct steered_irq *entry;
	bool has_returned = false;
	unsigned long irq;

	xa_for_each(&steered, irq, entry) {
		if (!decouple_read_irq(irq, &state) || !cpumask_equal(&state.mask, &entry->expected)) {
			kfree(xa_erase(&steered, irq));
		} else if (all_go_back || !is_needed(entry)) {
			give_back(irq, entry);
			kfree(xa_erase(&steered, irq));
			has_returned = true;
		} else if (state.is_managed && !state.is_pending &&
			   !cpumask_equal(&state.mask, &entry->before)) {
			/* Linux frees the vectors of such an interrupt by its mask. The CPU stays. */
			irq_set_affinity(irq, &entry->before);
			cpumask_copy(&entry->expected, &entry->before);
		}
	}
	return has_returned;
}

static void move(unsigned int irq)
{
	int target = decouple_choose_spare(&state.mask, state.cpu, false);
	struct steered_irq *entry;

	/* A managed interrupt belongs to a queue that only the CPUs of its mask use. */
	if (target < 0 && !state.is_managed)
		target = decouple_choose_spare(cpu_online_mask, state.cpu, false);
	if (target < 0 || !decouple_is_open(target))
		return;
	entry = kmalloc(sizeof(*entry), GFP_KERNEL);
	if (!entry || xa_insert(&steered, irq, entry, GFP_KERNEL)) {
		kfree(entry);
		return;
	}
	entry->home = state.cpu;
	entry->target = target;
	cpumask_copy(&entry->before, &state.mask);
	cpumask_copy(&entry->expected, cpumask_of(target));
	/* The target may have no vector left. */
	if (irq_set_affinity(irq, &entry->expected))
		kfree(xa_erase(&steered, irq));
}

/* One round of the monitor. */
void decouple_steer_irqs(void)
{
	static struct cpumask searched_for;
	static unsigned long searched_at;
	unsigned int irq;

	mutex_lock(&lock);
	if (review(false) || !cpumask_equal(&searched_for, &decouple_quiet) ||
	    time_after(jiffies, searched_at + SEARCH_PERIOD)) {
		cpumask_copy(&searched_for, &decouple_quiet);
		searched_at = jiffies;
		/* On a full node the search would only slow a rank. */
		if (READ_ONCE(move_irqs) && !decouple_neighbour(decouple_housekeeper()))
			for (irq = 0; irq < irq_get_nr_irqs(); irq++)
				if (decouple_read_irq(irq, &state) && decouple_neighbour(state.cpu))
					move(irq);
	}
	mutex_unlock(&lock);
}

static void return_irqs(struct work_struct *work)
{
	mutex_lock(&lock);
	review(false);
	mutex_unlock(&lock);
}

static DECLARE_WORK(return_work, return_irqs);

/* A thread has left its core. The next command of a script shall find the masks as they were. */
void decouple_return_irqs_soon(void)
{
	if (!xa_empty(&steered))
		queue_work(system_long_wq, &return_work);
}

/* Linux would switch a managed interrupt off if the only CPU of its mask went offline. */
static int cpu_leaves(unsigned int cpu)
{
	mutex_lock(&lock);
	review(true);
	mutex_unlock(&lock);
	return 0;
}

int decouple_steer_irqs_init(void)
{
	hotplug = cpuhp_setup_state_nocalls(CPUHP_AP_ONLINE_DYN, "decouple/irqs", NULL, cpu_leaves);
	return min(hotplug, 0);
}

/* The monitor has ended. */
void decouple_steer_irqs_exit(void)
{
	if (hotplug > 0)
		cpuhp_remove_state_nocalls(hotplug);
	cancel_work_sync(&return_work);
	cpu_leaves(0);
}
