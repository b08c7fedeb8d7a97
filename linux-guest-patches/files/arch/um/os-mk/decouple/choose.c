// SPDX-License-Identifier: GPL-2.0
/*
 * The CPU of a task. A decoupled thread has the CPU of its core. An occupied core admits no other
 * program, and a reserved one only the programs for which it is reserved. A program whose affinity
 * has no other CPU runs *astray*, on a *refuge* in its cpuset, as MPI's helper threads do beside
 * their rank. A cpuset is a limit, though: without a refuge the program shares a core of its own.
 *
 * The scheduler asks here when it wakes or balances a task (patch 0004). It has rarer ways to move
 * one, so each thread checks its CPU once more before it runs user code.
 */
#include <linux/cgroup.h>
#include <linux/cpuset.h>
#include <linux/kthread.h>
#include <asm/decouple.h>
#include "decouple.h"

/* True if @p, which has no seat, may run on @cpu. Interrupts are off, which holds RCU back. */
static bool admits(struct task_struct *p, unsigned int cpu)
{
	struct decouple_file *holder;

	if (cpumask_test_cpu(cpu, &mk_service_cpus) || !READ_ONCE(decouple_cores))
		return true;
	if (cpumask_test_cpu(cpu, &decouple_occupied))
		return false;
	holder = READ_ONCE(decouple_cores[cpu].reserved);
	if (!holder)
		return true;
	guard(rcu)();
	if (READ_ONCE(holder->cgroup))
		return task_under_cgroup_hierarchy(p, holder->cgroup);
	return decouple_descends_from(p, READ_ONCE(holder->owner));
}

/* A CPU of @mask that admits @p, if possible an idle one near @start; or nr_cpu_ids. */
static unsigned int find_cpu(struct task_struct *p, const struct cpumask *mask, unsigned int start)
{
	unsigned int cpu, first = nr_cpu_ids;

	for_each_cpu_wrap(cpu, mask, start) {
		if (!cpu_active(cpu) || !admits(p, cpu))
			continue;
		if (idle_cpu(cpu))
			return cpu;
		if (first == nr_cpu_ids)
			first = cpu;
	}
	return first;
}

/* The last refuge of @p if its affinity and its cpuset are still the same; or nr_cpu_ids. */
static unsigned int last_refuge(struct task_struct *p)
{
	return READ_ONCE(p->thread.is_rebound) ? nr_cpu_ids : READ_ONCE(p->thread.refuge);
}

/*
 * The refuge of current, or nr_cpu_ids. It is the same for each task with that affinity and cpuset,
 * so that tasks which share a CPU still never run at once.
 */
static unsigned int find_refuge(void)
{
	unsigned int cpu = last_refuge(current), start;
	struct cpumask allowed;

	/* Spares each trap of a helper thread the one lock of all cpusets. */
	if (cpu == mk_cpu() && cpumask_test_cpu(cpu, &mk_service_cpus))
		return cpu;
	/* Either the search sees a new cpuset, or its change sets the flag again. */
	smp_store_mb(current->thread.is_rebound, false);
	cpuset_cpus_allowed(current, &allowed);
	start = decouple_service_core_of(cpumask_first(current->cpus_ptr));
	for_each_cpu_wrap(cpu, &allowed, start)
		if (cpu_active(cpu) && admits(current, cpu))
			break;
	cpu = min(cpu, nr_cpu_ids);
	WRITE_ONCE(current->thread.refuge, cpu);
	return cpu;
}

/**
 * decouple_place_task() - correct the scheduler's choice of a CPU
 * @p: a task that is about to run. Its pi_lock is held.
 * @cpu: the scheduler's choice
 *
 * Return: the CPU for @p.
 */
int decouple_place_task(struct task_struct *p, int cpu)
{
	struct decouple_seat *seat = decouple_seat_of(p);
	unsigned int other;

	if (seat && !p->migration_disabled && cpu_active(seat->core->number))
		return seat->core->number;
	if (admits(p, cpu) || p->migration_disabled)
		return cpu;
	other = find_cpu(p, p->cpus_ptr, task_cpu(p));
	if (other < nr_cpu_ids)
		return other;
	/* The cpuset's lock is out of reach here. A task without a refuge looks for one itself. */
	other = last_refuge(p);
	/* A kernel thread relies on its affinity. It runs on the deputy while the core computes. */
	if (p->flags & PF_KTHREAD || other >= nr_cpu_ids || !cpu_active(other) || !admits(p, other))
		return cpu;
	WRITE_ONCE(p->thread.is_astray, true);
	return other;
}

/* True if the balancer may move @p to @cpu. */
bool decouple_may_migrate(struct task_struct *p, int cpu)
{
	return !decouple_seat_of(p) && admits(p, cpu);
}

/*
 * Moves current, which has no seat, if its CPU does not admit it, or if it can return to its
 * affinity. Interrupts are off, and stay off unless the function returns true.
 */
bool decouple_leaves_cpu(void)
{
	struct task_struct *me = current;
	unsigned int cpu = mk_cpu(), other;

	if (likely(admits(me, cpu) && cpumask_test_cpu(cpu, me->cpus_ptr))) {
		me->thread.is_astray = false;
		return false;
	}
	other = find_cpu(me, me->cpus_ptr, cpu);
	me->thread.is_astray = true;
	if (other == nr_cpu_ids)
		other = find_refuge();
	if (other == nr_cpu_ids && !cpumask_test_cpu(cpu, me->cpus_ptr))
		other = cpumask_any_and_distribute(me->cpus_ptr, cpu_active_mask);
	if (other >= nr_cpu_ids)
		return decouple_awaits_core();
	if (other == cpu)
		return false;
	local_irq_enable();
	sched_move_current(other);
	return true;
}

static DEFINE_PER_CPU(struct callback_head, evictions);

static void evict(struct callback_head *work)
{
	WRITE_ONCE(work->func, NULL);
	local_irq_disable();
	if (!decouple_leaves_cpu())
		local_irq_enable();
}

/* This CPU switches to @next. A poller of io_uring neither sleeps nor returns to user mode. */
void decouple_check_worker(struct task_struct *next)
{
	struct callback_head *work = this_cpu_ptr(&evictions);
	unsigned int cpu = mk_cpu();

	if (!(next->flags & PF_IO_WORKER) || READ_ONCE(work->func))
		return;
	if (admits(next, cpu) && (cpumask_test_cpu(cpu, next->cpus_ptr) || last_refuge(next) == cpu))
		return;
	work->func = evict;
	if (task_work_add(next, work, TWA_NONE))
		work->func = NULL;
}

/* The cores that @task may have: those of its cpuset, and those that root has set aside. */
void decouple_allowed_cores(struct task_struct *task, struct cpumask *allowed)
{
	struct decouple_core *core;

	cpuset_cpus_allowed(task, allowed);
	guard(spinlock)(&decouple_lock);
	for_each_decouple_core(core)
		if (core->reserved && core->reserved->by_root)
			__cpumask_set_cpu(core->number, allowed);
}
