// SPDX-License-Identifier: GPL-2.0
/*
 * Moves the interrupts of devices from quiet CPUs to spare ones, and back.
 */
#include <linux/cpuhotplug.h>
#include <linux/interrupt.h>
#include <linux/module.h>
#include <linux/topology.h>
#include "compat/warnings.h"
#include "placement/placement.h"
#include "steer.h"

/* irqbalance and new devices can put an interrupt on a quiet CPU at any time. */
#define SEARCH_PERIOD	HZ

static bool move_irqs = true;
module_param(move_irqs, bool, 0644);
MODULE_PARM_DESC(move_irqs, "move the interrupts of devices off the siblings of decoupled threads");

/* The lock guards all variables below. */
static DEFINE_MUTEX(lock);
static DEFINE_XARRAY(steered);
static struct decouple_irq state;
/* The number of records that have each CPU as their target. */
static unsigned int taken[MK_MAX_CORES];
/* /proc/irq/default_smp_affinity, which the boot option irqaffinity sets, too; or NULL. */
static cpumask_var_t *usual_cpus;
static int hotplug;

static void drop(struct decouple_moved_irq *record)
{
	taken[record->target]--;
	decouple_drop_record(&steered, record);
}

/* An interrupt that its driver has freed, or has requested again, has left its target. */
static bool is_needed(struct decouple_moved_irq *record)
{
	return READ_ONCE(move_irqs) && decouple_neighbour(record->home) &&
	       decouple_is_open_spare(record->target) && decouple_read_irq(record->irq, &state) &&
	       state.is_started && cpumask_equal(&state.mask, cpumask_of(record->target));
}

/* Returns true if an interrupt has gone back. */
static bool review(bool all_go_back)
{
	struct decouple_moved_irq *record;
	bool has_returned = false;
	unsigned long irq;

	xa_for_each(&steered, irq, record) {
		if (!decouple_is_valid_record(record)) {
			drop(record);
		} else if (all_go_back || !is_needed(record)) {
			decouple_return_irq(record);
			drop(record);
			has_returned = true;
		}
	}
	return has_returned;
}

/* The nearest open CPU of @allowed that has got the fewest interrupts; or -1. */
static int choose_target(const struct cpumask *allowed, const struct cpumask *tried)
{
	unsigned int cpu, cost, least = UINT_MAX;
	int chosen = -1;

	for_each_cpu_and(cpu, allowed, cpu_online_mask) {
		cost = node_distance(cpu_to_node(state.cpu), cpu_to_node(cpu)) << 16 | taken[cpu];
		if (cost < least && decouple_is_open_spare(cpu) && !cpumask_test_cpu(cpu, tried)) {
			least = cost;
			chosen = cpu;
		}
	}
	return chosen;
}

static int next_target(struct cpumask *tried)
{
	int target = choose_target(&state.mask, tried);

	if (target < 0 && usual_cpus)
		target = choose_target(*usual_cpus, tried);
	if (target >= 0)
		__cpumask_set_cpu(target, tried);
	return target;
}

/* Moves the interrupt that has the present `state`. */
static void move(unsigned int irq)
{
	struct decouple_moved_irq *record;
	static struct cpumask tried;
	int target;

	cpumask_clear(&tried);
	target = next_target(&tried);
	record = target < 0 ? NULL : decouple_record_irq(&steered, irq, &state);
	if (!record)
		return;
	/* A CPU may have no vector left. */
	while (target >= 0 && irq_set_affinity(irq, cpumask_of(target)))
		target = next_target(&tried);
	if (target < 0) {
		decouple_drop_record(&steered, record);
		return;
	}
	record->target = target;
	taken[target]++;
	decouple_watch_for_writes(record, cpumask_of(target));
}

static void search(void)
{
	unsigned int irq;

	for (irq = 0; irq < irq_get_nr_irqs(); irq++)
		if (decouple_read_irq(irq, &state) && state.is_started &&
		    decouple_neighbour(state.cpu) && cpu_active(state.cpu))
			move(irq);
	decouple_steer_managed_irqs();
}

/* One round of the monitor. */
void decouple_steer_irqs(void)
{
	static struct cpumask searched_for;
	static unsigned long searched_at;

	mutex_lock(&lock);
	if (review(false) || !cpumask_equal(&searched_for, &decouple_quiet) ||
	    time_after(jiffies, searched_at + SEARCH_PERIOD)) {
		cpumask_copy(&searched_for, &decouple_quiet);
		searched_at = jiffies;
		/* On a full node the search would only slow a rank. */
		if (READ_ONCE(move_irqs) && decouple_is_open_spare(decouple_housekeeper()))
			search();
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

/* Linux must find the administrator's masks when it moves interrupts off a CPU. */
static int cpu_leaves(unsigned int cpu)
{
	mutex_lock(&lock);
	review(true);
	mutex_unlock(&lock);
	return 0;
}

int decouple_steer_irqs_init(void)
{
	usual_cpus = decouple_find_variable("irq_default_affinity");
	if (!usual_cpus)
		decouple_warn("default_smp_affinity cannot be read: no interrupt leaves its own mask\n");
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
