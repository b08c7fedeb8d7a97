// SPDX-License-Identifier: GPL-2.0
/*
 * The spare CPUs take Linux's other work. A spare CPU that has been busy for a second is "full",
 * and work that finds only full ones overflows to the quiet CPUs. That work returns when it fits.
 */
#include <linux/sched/isolation.h>
#include <linux/sched/rt.h>
#include <linux/sched/task.h>
#include <linux/topology.h>
#include "placement/placement.h"
#include "usage/usage.h"
#include "steer.h"

#define ROUNDS_PER_SECOND	(MSEC_PER_SEC / DECOUPLE_ROUND_MS)
/* A CPU is busy in a round above this load. */
#define BUSY_PERCENT		90
/* A task that computes returns to a spare CPU below this load. */
#define VACANT_PERCENT		50

DEFINE_STATIC_CALL_NULL(hidden_idle_cpu, idle_cpu);
DEFINE_STATIC_CALL_NULL(hidden_migrate_task_to, migrate_task_to);

/* Only the monitor writes these. */
static struct load {
	u64 idle_ns;
	unsigned int percent, busy_rounds;
} loads[MK_MAX_CORES];
static struct cpumask full;
static unsigned int balanced_rounds;

/* This mask also has CPUs that are offline or isolated. */
static struct cpumask spare;
/* Since the last round a task has waited in a queue, and could have run on a quiet CPU. */
static bool has_queue;

void decouple_spare_init(void)
{
	cpumask_andnot(&spare, cpu_possible_mask, &decouple_absent);
	find_hidden(idle_cpu, "tasks may wake on a busy CPU although another is idle");
	if (IS_ENABLED(CONFIG_NUMA_BALANCING))
		find_hidden(migrate_task_to, "a task that never sleeps may stay beside a rank");
}

void decouple_set_spare(unsigned int cpu, bool is_spare)
{
	assign_bit(cpu, cpumask_bits(&spare), is_spare);
}

static bool takes_work(unsigned int cpu)
{
	return cpumask_test_cpu(cpu, &spare) && cpu_active(cpu) &&
	       housekeeping_cpu(cpu, HK_TYPE_DOMAIN);
}

/* True for a spare CPU that is not full. */
bool decouple_is_open(unsigned int cpu)
{
	return takes_work(cpu) && !cpumask_test_cpu(cpu, &full);
}

/* Orders the spare CPUs for work that comes from @near: by their distance, then by their load. */
static unsigned int cost_of(unsigned int cpu, unsigned int near)
{
	return node_distance(cpu_to_node(near), cpu_to_node(cpu)) << 8 |
	       READ_ONCE(loads[cpu].percent);
}

/**
 * decouple_choose_spare() - find a spare CPU for work that would run on a quiet one
 * @allowed: the CPUs that the work may use
 * @near: that quiet CPU
 * @is_light: a full CPU will do, unless a real-time task has it
 *
 * Return: an idle CPU before a busy one; or -1 if all are full, or if there is none.
 */
int decouple_choose_spare(const struct cpumask *allowed, unsigned int near, bool is_light)
{
	unsigned int cpu, cost, least = UINT_MAX;
	int chosen = -1;
	bool is_idle;

	for_each_cpu_and(cpu, &spare, allowed) {
		if (!takes_work(cpu))
			continue;
		is_idle = has_hidden(idle_cpu) && call_hidden(idle_cpu)(cpu);
		cost = !is_idle << 16 | cost_of(cpu, near);
		if (cost < least && (is_idle || !cpumask_test_cpu(cpu, &full) ||
				     (is_light && !decouple_runs_real_time(cpu)))) {
			least = cost;
			chosen = cpu;
		}
	}
	return chosen;
}

/*
 * A kernel thread that mostly sleeps, such as RCU's or a journal's, gets its time on a full CPU, too.
 * The average also counts the time in a queue, so a thread that starves is not light for long.
 */
bool decouple_is_light(struct task_struct *task)
{
	return task->flags & PF_KTHREAD && !rt_prio(task->prio) &&
	       READ_ONCE(task->se.avg.runnable_avg) < SCHED_CAPACITY_SCALE / 2;
}

/* The CPU for the module's own periodic work. */
unsigned int decouple_housekeeper(void)
{
	unsigned int cpu;

	for_each_cpu(cpu, &spare)
		if (takes_work(cpu))
			return cpu;
	return cpumask_first(cpu_online_mask);
}

/* @task loses this CPU, although it can go on. */
void decouple_note_preemption(struct task_struct *task)
{
	unsigned int cpu = smp_processor_id();

	if (task->nr_cpus_allowed > 1 && task != decouple_neighbour(cpu) &&
	    (decouple_neighbour(cpu) || cpumask_test_cpu(cpu, &full)) && !READ_ONCE(has_queue) &&
	    cpumask_intersects(task->cpus_ptr, &decouple_quiet) &&
	    (!decouple_is_light(task) || decouple_runs_real_time(cpu)))
		WRITE_ONCE(has_queue, true);
}

/* True while the load balancer may move tasks to quiet CPUs. */
bool decouple_may_balance(void)
{
	return READ_ONCE(balanced_rounds);
}

/* @overflow: this CPU's share of the work on quiet CPUs, in percent of one CPU. */
static void measure(unsigned int cpu, u64 elapsed_ns, unsigned int overflow)
{
	struct load *load = &loads[cpu];
	u64 idle_ns = decouple_idle_ns(cpu);
	s64 idle = div64_s64((s64)(idle_ns - load->idle_ns) * 100, elapsed_ns);

	load->idle_ns = idle_ns;
	WRITE_ONCE(load->percent, 100 - clamp_t(s64, idle, 0, 100));
	/* Otherwise a parallel build would return after each pause, and starve for a second. */
	if (!cpumask_test_cpu(cpu, &full))
		overflow = 0;
	load->busy_rounds = load->percent + overflow >= BUSY_PERCENT ? load->busy_rounds + 1 : 0;
	assign_bit(cpu, cpumask_bits(&full), load->busy_rounds >= ROUNDS_PER_SECOND);
}

/* Linux sees one task on a core of its own, and would never move it. */
static void push_away(unsigned int quiet)
{
	struct task_struct *task = decouple_get_intruder(quiet);
	unsigned int cpu, least = UINT_MAX;
	int chosen = -1;

	if (!task)
		return;
	for_each_cpu_and(cpu, &spare, task->cpus_ptr) {
		if (takes_work(cpu) && loads[cpu].percent < VACANT_PERCENT &&
		    cost_of(cpu, quiet) < least) {
			least = cost_of(cpu, quiet);
			chosen = cpu;
		}
	}
	if (chosen >= 0 && !rt_prio(task->prio) && has_hidden(migrate_task_to) &&
	    !call_hidden(migrate_task_to)(task, chosen))
		WRITE_ONCE(loads[chosen].percent, 100);
	put_task_struct(task);
}

/* One round of the monitor. */
void decouple_review_spares(void)
{
	static u64 measured_at;
	u64 now = ktime_get_ns(), elapsed_ns = now - measured_at, movable_ns = 0;
	unsigned int cpu, count = 0;

	measured_at = now;
	for_each_cpu(cpu, &decouple_quiet)
		movable_ns += decouple_take_movable_ns(cpu);
	for_each_cpu(cpu, &spare)
		count += takes_work(cpu);
	for_each_online_cpu(cpu) {
		if (takes_work(cpu) && !cpumask_empty(&decouple_quiet)) {
			measure(cpu, elapsed_ns, div64_u64(movable_ns * 100, elapsed_ns) / max(count, 1U));
		} else {
			loads[cpu].busy_rounds = 0;
			cpumask_clear_cpu(cpu, &full);
		}
	}
	if (xchg(&has_queue, false) || !count)
		WRITE_ONCE(balanced_rounds, ROUNDS_PER_SECOND);
	else if (balanced_rounds)
		WRITE_ONCE(balanced_rounds, balanced_rounds - 1);
	if (count)
		for_each_cpu(cpu, &decouple_quiet)
			push_away(cpu);
}
