// SPDX-License-Identifier: GPL-2.0
/*
 * The CPUs that are open to a task. A decoupled thread has the CPU of its core, and open.h has the
 * rule for all other tasks. This file gathers that rule's facts. The scheduler asks here before it
 * chooses a CPU (patch 0004), under its own locks, so nothing here takes a lock.
 *
 * The facts can change while a task runs, or just after the scheduler has asked. So a task on a
 * compute core, or outside of its affinity, also checks its CPU before it runs user code.
 */
#include <linux/cgroup.h>
#include <linux/cpuset.h>
#include <linux/sched/rt.h>
#include <asm/decouple.h>
#include "decouple.h"
#include "open.h"

/* The scheduler's locks are held, so a user's chain of parents is followed only so far. */
#define GENERATIONS	32

/* The compute cores whose physical core has another one that is occupied. Under decouple_lock. */
static struct cpumask beside;

/* To call when the first seat of the core of @cpu was taken, or its last one is left. */
void decouple_review_siblings(unsigned int cpu)
{
	const struct cpumask *threads = &mk_topology[cpu].core_cpus;
	unsigned int one, other;
	bool is_beside;

	lockdep_assert_held(&decouple_lock);
	for_each_cpu(one, threads) {
		is_beside = false;
		for_each_cpu(other, threads)
			is_beside |= other != one && decouple_cores[other].taken;
		cpumask_assign_cpu(one, &beside, is_beside);
	}
}

/* True if @cpu has no seat of its own, and is kept silent for the sake of its sibling. */
bool decouple_is_shielded(unsigned int cpu)
{
	return cpumask_test_cpu(cpu, &beside) && !cpumask_test_cpu(cpu, &mk_service_cpus) &&
	       !decouple_is_occupied(cpu);
}

static bool is_reserved_for(struct decouple_file *holder, struct task_struct *p)
{
	if (READ_ONCE(holder->cgroup))
		return task_under_cgroup_hierarchy(p, holder->cgroup);
	return decouple_descends_within(p, READ_ONCE(holder->owner), GENERATIONS);
}

/* Adds the cores that are reserved for others than @p to @taken. */
static void add_reserved(struct task_struct *p, struct cpumask *taken)
{
	struct decouple_file *holder, *last = NULL;
	bool is_own = false;
	unsigned int cpu;

	for_each_cpu_andnot(cpu, &decouple_reserved, &mk_service_cpus) {
		holder = READ_ONCE(decouple_cores[cpu].reserved);
		if (holder && holder != last)
			is_own = is_reserved_for(holder, p);
		last = holder;
		if (holder && !is_own)
			__cpumask_set_cpu(cpu, taken);
	}
}

/* A rank that sleeps leaves its physical core to the tasks of its own job. */
static void drop_lent(struct task_struct *p, struct cpumask *taken, struct cpumask *loud)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, &p->cpus_mask, &decouple_occupied) {
		if (!decouple_is_lent_to(cpu, p))
			continue;
		__cpumask_clear_cpu(cpu, taken);
		cpumask_andnot(loud, loud, &mk_topology[cpu].core_cpus);
	}
}

static bool insists(struct task_struct *p)
{
	return READ_ONCE(p->thread.insists) && !cpumask_intersects(&p->cpus_mask, &decouple_reserved);
}

/* The rule of open.h for @p, which has no seat. */
static bool apply_rule(struct task_struct *p, struct cpumask *open)
{
	struct cpumask taken, loud;
	struct open_facts facts = {
		.words = BITS_TO_LONGS(nr_cpu_ids),
		.active = cpumask_bits(cpu_active_mask),
		.affinity = cpumask_bits(&p->cpus_mask),
		.cpuset = cpumask_bits(cpuset_cpus_lockless(p)),
		.taken = cpumask_bits(&taken),
		.beside = cpumask_bits(&loud),
		/* A kernel thread runs on the deputy while the core computes. */
		.keeps_affinity = p->flags & PF_KTHREAD || rt_or_dl_task_policy(p) || insists(p),
		.refuge = -1,
	};
	unsigned int first = cpumask_first(&p->cpus_mask);

	/* Linux widens such an affinity. */
	if (!cpumask_intersects(&p->cpus_mask, cpu_active_mask))
		return false;
	cpumask_copy(&taken, &decouple_occupied);
	cpumask_andnot(&loud, &beside, &mk_service_cpus);
	if (READ_ONCE(p->thread.family))
		drop_lent(p, &taken, &loud);
	add_reserved(p, &taken);
	if (p->nr_cpus_allowed == 1 && first < nr_cpu_ids && cpumask_test_cpu(first, &taken)) {
		facts.refuge = decouple_service_core_of(first);
		facts.keeps_affinity = facts.keeps_affinity || decouple_is_hogged(first);
	}
	/* Only the words of existing CPUs get a value. */
	cpumask_clear(open);
	return open_find(cpumask_bits(open), &facts);
}

/**
 * decouple_find_open_cpus() - tell the scheduler where a task may run
 * @p: any task. The answer is exact only while the task's affinity cannot change.
 * @open: gets the CPUs, if the function returns true
 *
 * Return: false if the task's affinity decides, as on any Linux.
 */
bool decouple_find_open_cpus(struct task_struct *p, struct cpumask *open)
{
	struct decouple_seat *seat;

	if (p->migration_disabled || (p->flags & PF_KTHREAD && p->nr_cpus_allowed == 1) ||
	    (cpumask_empty(&decouple_occupied) && cpumask_empty(&decouple_reserved)))
		return false;
	guard(rcu)();
	seat = decouple_seat_of(p);
	if (!seat)
		return apply_rule(p, open);
	cpumask_copy(open, cpumask_of(seat->core->number));
	return cpu_active(seat->core->number);
}

/* True if some task may have to keep off @cpu. */
static bool may_be_closed(unsigned int cpu)
{
	return !cpumask_test_cpu(cpu, &mk_service_cpus) &&
	       (decouple_is_occupied(cpu) || cpumask_test_cpu(cpu, &beside) ||
		cpumask_test_cpu(cpu, &decouple_reserved));
}

/**
 * decouple_limit_balance() - leave closed CPUs out of a balance
 * @dst: the CPU that wants tasks
 * @cpus: the CPUs that the balance looks at
 *
 * A CPU that is open to all compares itself only with such CPUs. Idle ones that take no task would
 * lower the average, and nobody would pull. Any other CPU serves the few tasks that may use it.
 * Both kinds relieve a CPU on which such tasks wait for each other.
 *
 * Return: false if no CPU is closed.
 */
bool decouple_limit_balance(int dst, struct cpumask *cpus)
{
	bool is_open = !may_be_closed(dst);
	unsigned int cpu;

	if (cpumask_empty(&decouple_occupied) && cpumask_empty(&decouple_reserved))
		return false;
	for_each_cpu(cpu, cpus)
		if ((decouple_is_occupied(cpu) && !decouple_is_lent(cpu)) ||
		    (is_open && may_be_closed(cpu) && !sched_has_company(cpu)))
			__cpumask_clear_cpu(cpu, cpus);
	return true;
}

/* True if @cpu is open to current, which has no seat. */
static bool is_open(unsigned int cpu)
{
	struct cpumask open;

	return cpumask_test_cpu(cpu, decouple_find_open_cpus(current, &open) ? &open : current->cpus_ptr);
}

/*
 * Moves current, which has no seat, if its CPU is not open to it, or lets it wait until it may run
 * user code there. Interrupts are off, and stay off unless the function returns true.
 */
bool decouple_leaves_cpu(void)
{
	struct task_struct *me = current;
	unsigned int cpu = mk_cpu();

	me->thread.is_astray = !cpumask_test_cpu(cpu, me->cpus_ptr);
	if (likely(!me->thread.is_astray && !may_be_closed(cpu)))
		return decouple_awaits_baton();
	if (is_open(cpu))
		return (decouple_is_occupied(cpu) && !decouple_is_lent_to(cpu, me) &&
			decouple_awaits_rank()) || decouple_awaits_baton();
	if (!decouple_awaits_loan()) {
		local_irq_enable();
		sched_move_current();
	}
	return true;
}

static DEFINE_PER_CPU(struct callback_head, evictions);

static void evict(struct callback_head *work)
{
	WRITE_ONCE(work->func, NULL);
	local_irq_disable();
	if (decouple_leaves_cpu())
		return;
	mk_come_home();
	local_irq_enable();
}

/* This CPU switches to @next. */
void decouple_note_arrival(struct task_struct *next)
{
	struct callback_head *work = this_cpu_ptr(&evictions);
	unsigned int cpu = mk_cpu();

	if (!cpumask_test_cpu(cpu, next->cpus_ptr))
		next->thread.is_astray = true;
	/* A poller of io_uring neither sleeps nor returns to user mode. */
	if (!(next->flags & PF_IO_WORKER) || READ_ONCE(work->func) ||
	    (!next->thread.is_astray && !may_be_closed(cpu)))
		return;
	work->func = evict;
	if (task_work_add(next, work, TWA_NONE))
		work->func = NULL;
}

static bool are_related(struct task_struct *one, struct task_struct *other)
{
	return one->thread.family && one->thread.family == other->thread.family;
}

/*
 * @task has just been bound. A stranger that names one occupied CPU wants that very CPU, as a library
 * does that reads the topology. So the stranger runs there, and the interruption is counted. A
 * reservation still keeps strangers out, and so does the core's next occupant.
 */
void decouple_note_binding(struct task_struct *task)
{
	int cpu = decouple_only_cpu(task);
	struct task_struct *occupant;
	bool is_wanted;

	guard(spinlock)(&decouple_lock);
	occupant = cpu < 0 ? NULL : decouple_occupant(&decouple_cores[cpu]);
	is_wanted = occupant && !are_related(task, occupant) && !decouple_cores[cpu].reserved;
	WRITE_ONCE(task->thread.insists, is_wanted);
	/* Linux leaves a running task on its CPU, although the new affinity may have a quiet one. */
	if (!decouple_seat_of(task) && (is_wanted || may_be_closed(task_cpu(task))))
		kick_process(task);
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

/* True if @other is a real-time stranger to @task, and @cpu is the last one that it has. */
static bool needs_cpu(struct task_struct *other, unsigned int cpu, struct task_struct *task)
{
	unsigned int another;

	if (!rt_or_dl_task_policy(other) || other->flags & (PF_KTHREAD | PF_EXITING) ||
	    are_related(other, task) || !cpumask_test_cpu(cpu, &other->cpus_mask))
		return false;
	for_each_cpu_and(another, &other->cpus_mask, cpu_active_mask)
		if (another != cpu && !decouple_is_occupied(another))
			return false;
	return !decouple_descends_from(task, task_tgid(other));
}

#define NO_OTHER_CPU	"has no other CPU. Bind it elsewhere, or choose another core"

/*
 * True if @task must not have @core, because a real-time task would have to share it: such a task
 * never leaves its affinity. The core's file `kept_for` then names that task. Other tasks no longer
 * insist on that CPU.
 */
bool decouple_keeps_core(struct decouple_core *core, struct task_struct *task)
{
	struct decouple_seat *first = core->seats;
	struct task_struct *process, *other;

	lockdep_assert_held(&decouple_lock);
	WRITE_ONCE(first->kept_for, NULL);
	if (core->taken)
		return false;
	guard(rcu)();
	for_each_process_thread(process, other) {
		if (other->thread.insists && cpumask_test_cpu(core->number, &other->cpus_mask))
			WRITE_ONCE(other->thread.insists, false);
		if (!needs_cpu(other, core->number, task))
			continue;
		/* Everybody can read the file, and a site may hide the processes of other users. */
		if (uid_eq(task_uid(other), GLOBAL_ROOT_UID))
			snprintf(first->keeper, sizeof(first->keeper), "the real-time task %s[%d] " NO_OTHER_CPU,
				 decouple_name_of(other), task_pid_vnr(other));
		else
			snprintf(first->keeper, sizeof(first->keeper), "a real-time task of user %u " NO_OTHER_CPU,
				 from_kuid_munged(current_user_ns(), task_uid(other)));
		WRITE_ONCE(first->kept_for, first->keeper);
		return true;
	}
	return false;
}
