// SPDX-License-Identifier: GPL-2.0
/*
 * The quiet CPUs, and the time that Linux's other work takes on each. `decouple status` and a job's
 * last line tell that time, with the tasks that have caused it.
 */
#include <linux/sched/rt.h>
#include <linux/sched/stat.h>
#include <linux/sched/task.h>
#include <linux/sysfs.h>
#include "core/core.h"
#include "usage/usage.h"
#include "log.h"
#include "steer.h"

/* A shorter sleep may be a step of the job, such as a wait for a file. */
#define LONG_SLEEP_ROUNDS	5
/* The scheduler's locks are held, so a chain of parents is followed only so far. */
#define GENERATIONS	8

struct cpumask decouple_quiet;
struct task_struct *decouple_neighbours[MK_MAX_CORES];

/* The figures of one job on one CPU. They stay until another job comes. */
struct account {
	struct decouple_job_name job;
	u64 first_ns;		/* CLOCK_MONOTONIC of the job's arrival */
	u64 quiet_ns, idle_ns;
	u64 own_ticks;		/* of the neighbour's own calls and faults */
	u64 harmless_ticks;	/* of other tasks while the neighbour slept */
	struct decouple_tally tallies[DECOUPLE_TALLIES];
};

struct watch {
	raw_spinlock_t lock;	/* the scheduler's lock and decouple_lock come before it */
	struct task_struct *running;	/* Linux frees it after a grace period */
	struct decouple_seat *seat;	/* of the neighbour */
	struct pid *process;	/* of the neighbour; only for comparisons */
	bool was_asleep, was_queued;	/* the neighbour, at the last charge() */
	u64 charged_until;	/* TSC */
	u64 read_at_ns, idle_at_ns;	/* the two clocks at the last update() */
	u64 movable_ticks;
	unsigned int rounds_asleep;	/* of the neighbour, in a call of its own */
	struct account account;
};

static DEFINE_PER_CPU(struct watch, watches) = {
	.lock = __RAW_SPIN_LOCK_UNLOCKED(watches.lock),
};

/* A CPU that goes offline passes no tracepoint on its way to idle. */
static bool is_intruder(struct task_struct *task, unsigned int cpu)
{
	return task && !is_idle_task(task) && task != decouple_neighbour(cpu) && cpu_active(cpu);
}

/* True if @task is a thread or a descendant of the neighbour's process. */
static bool is_helper(struct watch *watch, struct task_struct *task)
{
	return decouple_descends_within(task, READ_ONCE(watch->process), GENERATIONS);
}

/* The part of the @ticks before @now in which the neighbour has waited for this CPU. A trap wakes no runnable context. */
static u64 queued_ticks(struct watch *watch, u64 ticks, u64 now)
{
	struct mk_decoupled_frame *frame = watch->seat->frame;

	if (watch->was_queued)
		return ticks;
	return decouple_has_trapped(frame) ? min(ticks, mk_ticks_between(READ_ONCE(frame->trap_tsc), now)) : 0;
}

/*
 * Charges the task that runs on a quiet CPU. Work that runs while the neighbour sleeps slows nobody.
 * And a neighbour that waits for this CPU behind its own helper would do so on Linux, too.
 * Each switch of this CPU and each wake of the neighbour calls this function, so the neighbour's state
 * at the last call holds for the time since then. Interrupts are off, which is a read lock of RCU.
 */
static void charge(struct watch *watch, unsigned int cpu)
{
	struct task_struct *task = READ_ONCE(watch->running);
	u64 now = rdtsc(), ticks = mk_ticks_between(watch->charged_until, now);
	bool waits;

	lockdep_assert_held(&watch->lock);
	watch->charged_until = now;
	if (task == decouple_neighbour(cpu)) {
		watch->account.own_ticks += ticks;
	} else if (is_intruder(task, cpu)) {
		u64 harmless = watch->was_asleep ? ticks :
			       is_helper(watch, task) ? queued_ticks(watch, ticks, now) : 0;

		watch->account.harmless_ticks += harmless;
		if (harmless < ticks)
			decouple_add_tally(watch->account.tallies, task, ticks - harmless);
		if (harmless < ticks && decouple_is_logged(watch->seat))
			decouple_log_sibling(watch->seat, now - ticks, now - harmless);
		if (task->nr_cpus_allowed > 1)
			watch->movable_ticks += ticks;
	}
	/* A context that lingers is runnable, too, while its thread computes. */
	waits = !decouple_runs(watch->seat);
	watch->was_queued = waits && task_is_running(decouple_neighbour(cpu));
	watch->was_asleep = waits && !watch->was_queued;
}

/* Brings the account up to date if the CPU is quiet. Otherwise only the clocks are read. */
static void update(struct watch *watch, unsigned int cpu)
{
	u64 now = ktime_get_ns(), idle = decouple_idle_ns(cpu);

	if (decouple_neighbour(cpu)) {
		charge(watch, cpu);
		watch->account.quiet_ns += now - watch->read_at_ns;
		watch->account.idle_ns += idle - watch->idle_at_ns;
	}
	watch->charged_until = rdtsc();
	watch->read_at_ns = now;
	watch->idle_at_ns = idle;
}

/* @task is the new neighbour of @cpu; NULL if there is none any more. decouple_lock is held. */
void decouple_set_neighbour(unsigned int cpu, struct decouple_seat *seat, struct task_struct *task)
{
	struct watch *watch = per_cpu_ptr(&watches, cpu);
	struct decouple_job_name job = task ? decouple_name_job(task) : (struct decouple_job_name) { };

	lockdep_assert_held(&decouple_lock);
	raw_spin_lock_irq(&watch->lock);
	update(watch, cpu);
	if (task && job.global != watch->account.job.global)
		watch->account = (struct account) { .job = job, .first_ns = watch->read_at_ns };
	watch->seat = seat;
	WRITE_ONCE(watch->process, task ? task_tgid(task) : NULL);
	watch->was_asleep = false;
	watch->was_queued = false;
	WRITE_ONCE(watch->rounds_asleep, 0);
	WRITE_ONCE(decouple_neighbours[cpu], task);
	assign_bit(cpu, cpumask_bits(&decouple_quiet), task);
	raw_spin_unlock_irq(&watch->lock);
}

/* The scheduler of this CPU switches to @next. */
void decouple_count_switch(struct task_struct *next)
{
	struct watch *watch = this_cpu_ptr(&watches);
	unsigned int cpu = smp_processor_id();

	if (decouple_neighbour(cpu)) {
		raw_spin_lock(&watch->lock);
		if (decouple_neighbour(cpu))
			charge(watch, cpu);
		if (next == decouple_neighbour(cpu))
			WRITE_ONCE(watch->rounds_asleep, 0);
		raw_spin_unlock(&watch->lock);
	}
	WRITE_ONCE(watch->running, next);
}

/* @task has woken. If it has a core, other work on that core's sibling delays it from now on. */
void decouple_count_wakeup(struct task_struct *task)
{
	struct decouple_seat *seat = decouple_seat_of(task);
	struct watch *watch;
	unsigned int cpu;

	if (!seat)
		return;
	cpu = decouple_places[seat->core->number].linux_cpu;
	watch = per_cpu_ptr(&watches, cpu);
	/* The context of a thread that has trapped mostly finds the CPU idle. */
	if (!READ_ONCE(watch->was_asleep) && !is_intruder(READ_ONCE(watch->running), cpu))
		return;
	raw_spin_lock(&watch->lock);
	if (decouple_neighbour(cpu) == task)
		charge(watch, cpu);
	raw_spin_unlock(&watch->lock);
}

/* One round of the monitor, for the quiet CPU of @seat. */
void decouple_review_sleep(struct decouple_seat *seat)
{
	unsigned int cpu = decouple_places[seat->core->number].linux_cpu;
	struct watch *watch = per_cpu_ptr(&watches, cpu);
	struct task_struct *task = decouple_neighbour(cpu);

	if (!task || decouple_runs(seat) || READ_ONCE(watch->running) == task)
		return;
	raw_spin_lock_irq(&watch->lock);
	task = decouple_neighbour(cpu);
	if (task && !task_is_running(task) && !decouple_runs(seat))
		WRITE_ONCE(watch->rounds_asleep, watch->rounds_asleep + 1);
	raw_spin_unlock_irq(&watch->lock);
}

/* True if the neighbour of @cpu has long been asleep or stopped, so that no work there slows it. */
bool decouple_is_vacant(unsigned int cpu)
{
	return READ_ONCE(per_cpu(watches, cpu).rounds_asleep) >= LONG_SLEEP_ROUNDS;
}

/* The time since the last call in which @cpu has run tasks that could have run elsewhere. */
u64 decouple_take_movable_ns(unsigned int cpu)
{
	struct watch *watch = per_cpu_ptr(&watches, cpu);
	u64 ticks;

	raw_spin_lock_irq(&watch->lock);
	if (decouple_neighbour(cpu))
		charge(watch, cpu);
	ticks = watch->movable_ticks;
	watch->movable_ticks = 0;
	raw_spin_unlock_irq(&watch->lock);
	return mk_ticks_to_ns(ticks);
}

/* The task that runs on @cpu and slows its neighbour, with a reference; or NULL. */
struct task_struct *decouple_get_intruder(unsigned int cpu)
{
	struct task_struct *task;

	rcu_read_lock();
	task = READ_ONCE(per_cpu(watches, cpu).running);
	task = is_intruder(task, cpu) && !READ_ONCE(per_cpu(watches, cpu).was_asleep) ?
	       get_task_struct(task) : NULL;
	rcu_read_unlock();
	return task;
}

/* The task that runs on @cpu. The caller holds a read lock of RCU. */
static struct task_struct *running_on(unsigned int cpu)
{
	return READ_ONCE(per_cpu(watches, cpu).running);
}

/* Deadline tasks count, too. */
bool decouple_runs_real_time(unsigned int cpu)
{
	struct task_struct *task;
	bool result;

	rcu_read_lock();
	task = running_on(cpu);
	result = task && rt_prio(task->prio);
	rcu_read_unlock();
	return result;
}

/* True if @cpu runs no task, and has not been told of one. */
bool decouple_is_idle(unsigned int cpu)
{
	struct task_struct *task;
	bool result;

	rcu_read_lock();
	task = running_on(cpu);
	/* A CPU that has not switched since the module's start is most likely idle. */
	result = !task || (is_idle_task(task) && !test_tsk_need_resched(task));
	rcu_read_unlock();
	return result;
}

/*
 * True if @task is a helper of the neighbour of @cpu, and can begin there at once without slowing that
 * neighbour. The neighbour then sleeps. Or it is the caller, which mostly waits for its helper next.
 */
static bool lends(unsigned int cpu, struct task_struct *task)
{
	struct watch *watch = per_cpu_ptr(&watches, cpu);
	struct task_struct *neighbour = decouple_neighbour(cpu);
	bool is_caller = cpu == smp_processor_id() && in_task();

	if (!neighbour || !cpumask_test_cpu(cpu, task->cpus_ptr))
		return false;
	if (!READ_ONCE(watch->was_asleep) && !(is_caller && current == neighbour))
		return false;
	/* A helper that executes a program has the CPU already. */
	return (is_caller ? task == current || single_task_running() : decouple_is_idle(cpu)) &&
	       !decouple_seat_of(task) && is_helper(watch, task);
}

/* The quiet CPU that @task may borrow, or -1. A helper that has slept on a spare CPU may find that one taken. */
int decouple_find_lender(struct task_struct *task, unsigned int previous)
{
	unsigned int cpu = smp_processor_id();

	if (task->flags & PF_KTHREAD)
		return -1;
	if (lends(cpu, task))
		return cpu;
	if (decouple_neighbour(previous) || (task != current && !decouple_is_idle(previous)))
		for_each_cpu_wrap(cpu, &decouple_quiet, previous)
			if (lends(cpu, task))
				return cpu;
	return -1;
}

/* A quiet CPU of @allowed on which only its neighbour's context runs; or -1. */
int decouple_find_lingering(const struct cpumask *allowed)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, &decouple_quiet, allowed)
		if (cpu_active(cpu) &&
		    READ_ONCE(per_cpu(watches, cpu).running) == decouple_neighbour(cpu))
			return cpu;
	return -1;
}

/* The file "sibling" of a core; see docs/reference/decouple-abi.md. */
ssize_t decouple_show_sibling(unsigned int core, char *buf)
{
	unsigned int cpu = decouple_places[core].linux_cpu;
	struct watch *watch = per_cpu_ptr(&watches, cpu);
	struct account account;
	ssize_t len;
	s64 busy;

	raw_spin_lock_irq(&watch->lock);
	update(watch, cpu);
	account = watch->account;
	raw_spin_unlock_irq(&watch->lock);
	if (cpu == core || !account.job.global)
		return 0;
	busy = account.quiet_ns - account.idle_ns -
	       mk_ticks_to_ns(account.own_ticks + account.harmless_ticks);
	len = sysfs_emit(buf, "%u %d %llu %llu %lld\n", cpu, account.job.local, account.first_ns,
			 account.quiet_ns, max_t(s64, busy, 0));
	return decouple_show_tallies(account.tallies, buf, len);
}
