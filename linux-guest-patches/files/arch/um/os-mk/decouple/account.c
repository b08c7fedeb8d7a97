// SPDX-License-Identifier: GPL-2.0
/*
 * Accounting of decoupled threads: their processor time, for /proc, and the
 * counters that sysfs shows.
 *
 * While a thread runs on a compute core, one of Linux's own CPUs keeps its tick,
 * even if all of them are idle. The tick charges the time, and it keeps the coarse
 * clocks in the vDSO's data page (time(), CLOCK_*_COARSE) as fresh as their
 * resolution promises. The statistics of the CPUs (/proc/stat) contain only the
 * service cores.
 */
#include <linux/cgroup.h>
#include <linux/kernel_stat.h>
#include <linux/math64.h>
#include <linux/posix-timers.h>
#include <linux/rcupdate.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include <linux/sysfs.h>
#include <linux/timer.h>
#include <linux/tsacct_kern.h>
#include "decouple.h"

#define CREATE_TRACE_POINTS
#include "trace.h"

static void charge_all(struct timer_list *timer);

static DEFINE_TIMER(charge_timer, charge_all);
unsigned int decouple_running;

/* TSC ticks for which the thread has had the core since it last left Linux. */
static u64 ticks_of(struct mk_decoupled_frame *frame)
{
	u64 ran, since;
	u32 state;

	/* The core may write all three at any time: repeat until they fit together. */
	do {
		ran = READ_ONCE(frame->ran);
		since = READ_ONCE(frame->run_tsc);
		state = smp_load_acquire(&frame->state);
	} while (ran != READ_ONCE(frame->ran) || since != READ_ONCE(frame->run_tsc));

	switch (state) {
	case MK_FRAME_RUNNING:
		return ran + mk_rdtsc() - since;
	case MK_FRAME_TRAPPED:
		return ran + frame->trap_tsc - since;
	default: /* the thread waits for its turn */
		return ran;
	}
}

static void charge(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;
	u64 ticks = ticks_of(seat->frame);
	u64 ns, polled;

	lockdep_assert_held(&decouple_lock);
	/* While the context polls, the scheduler keeps its clock going. See decouple_polled(). */
	if (!seat->charged || smp_load_acquire(&seat->polls) ||
	    (s64)(ticks - seat->charged_ticks) <= 0)
		return;

	ns = mk_ticks_to_ns(ticks - seat->charged_ticks);
	polled = min(ticks - seat->charged_ticks,
		     READ_ONCE(seat->polled_ticks) - seat->deducted_ticks);
	seat->charged_ticks = ticks;
	seat->deducted_ticks += polled;
	seat->ran_ns += ns;

	task->utime += ns;
	account_group_user_time(task, ns);
	seat->cgroup_user_ns += ns;
	/* The scheduler has charged the context's polling, and no time may count twice. */
	if (polled)
		ns -= mk_ticks_to_ns(polled);
	/* /proc scales user and system time to this sum. */
	task->se.sum_exec_runtime += ns;
	seat->seen_runtime += ns;
	account_group_exec_runtime(task, ns);
	seat->cgroup_ns += ns;
}

/* The context of @seat has polled for @ticks, and has set `polls` before. */
void decouple_polled(struct decouple_seat *seat, u64 ticks)
{
	WRITE_ONCE(seat->polled_ticks, seat->polled_ticks + ticks);
	/* If charge() sees the end of the polling, it also sees its length. */
	smp_store_release(&seat->polls, false);
}

/*
 * A tick that ends the polling of @p, which is current, counts only for the CPU: charge() has the
 * thread's exact user time. Never take a tick back later, because the task may have a new cgroup.
 */
bool arch_takes_tick(struct task_struct *p, u64 ns)
{
	struct decouple_seat *seat;

	guard(rcu)();
	seat = READ_ONCE(p->thread.decoupled);
	if (!seat || !READ_ONCE(seat->polls))
		return false;
	kcpustat_this_cpu->cpustat[CPUTIME_SYSTEM] += ns;
	return true;
}

/**
 * decouple_charge_cgroup() - charge the time since the last call to cgroup and taskstats
 * @seat: a seat that a thread has. decouple_lock is held.
 *
 * Called at ticks and when the thread leaves its core. It would cost too much at
 * each trap.
 */
void decouple_charge_cgroup(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;
	u64 ns = seat->cgroup_ns, user_ns = seat->cgroup_user_ns;
	struct cgroup *group;

	lockdep_assert_held(&decouple_lock);
	if (!user_ns)
		return;
	seat->cgroup_ns = 0;
	seat->cgroup_user_ns = 0;
	rcu_read_lock();
	group = task_dfl_cgroup(task);
	if (cgroup_parent(group))
		__cgroup_account_cputime(group, ns);
	rcu_read_unlock();
	cgroup_account_cputime_field(task, CPUTIME_USER, user_ns);
	acct_account_cputime(task);
}

static bool expired(const struct posix_cputimers *timers, u64 user, u64 system,
		    u64 runtime)
{
	return user + system >= READ_ONCE(timers->bases[CPUCLOCK_PROF].nextevt) ||
	       user >= READ_ONCE(timers->bases[CPUCLOCK_VIRT].nextevt) ||
	       runtime >= READ_ONCE(timers->bases[CPUCLOCK_SCHED].nextevt);
}

/* The same check as a CPU's tick does for its current thread: is a CPU timer due? */
static bool cpu_timer_due(struct task_struct *task)
{
	struct signal_struct *signal = task->signal;
	struct task_cputime_atomic *group = &signal->cputimer.cputime_atomic;

	if (expired(&task->posix_cputimers, task->utime, task->stime,
		    task->se.sum_exec_runtime))
		return true;
	return READ_ONCE(signal->posix_cputimers.timers_active) &&
	       expired(&signal->posix_cputimers, atomic64_read(&group->utime),
		       atomic64_read(&group->stime),
		       atomic64_read(&group->sum_exec_runtime));
}

/*
 * A compute core stands still while Linux works for its thread. Therefore such work
 * is ten nice levels above other work on Linux's CPUs, which is nine times the weight.
 * It does not get a real-time priority, because a thread that makes only system calls
 * would then starve all others.
 */
#define URGENT_LEVELS	10
/* A thread loses its urgency when it was ahead by so many ticks: see watch_urgency(). */
#define MOST_TICKS	8

int __decouple_urgent(struct task_struct *t)
{
	struct decouple_seat *seat;
	bool urgent;

	rcu_read_lock();
	seat = READ_ONCE(t->thread.decoupled);
	urgent = seat && READ_ONCE(seat->urgent);
	rcu_read_unlock();
	return urgent ? URGENT_LEVELS : 0;
}

/*
 * Called at each tick. A thread that uses a CPU of Linux for more than half of the time
 * loses its urgency, and gets it back after as many ticks with less use. Returns true if
 * the thread may be at work in Linux.
 */
static bool watch_urgency(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;
	bool urgent = seat->urgent;
	u64 in_linux;

	if (!task)
		return false;
	/* charge() adds the time on the compute core to both, so the difference is Linux's. */
	in_linux = task->se.sum_exec_runtime - seat->seen_runtime;
	seat->seen_runtime += in_linux;
	if (in_linux > TICK_NSEC / 2) {
		if (seat->linux_ticks < MOST_TICKS && ++seat->linux_ticks == MOST_TICKS)
			urgent = false;
	} else if (seat->linux_ticks && !--seat->linux_ticks) {
		urgent = true;
	}
	if (urgent != seat->urgent) {
		WRITE_ONCE(seat->urgent, urgent);
		sched_urgency_changed(task);
	}
	return !seat->away;
}

/*
 * The tick of the compute cores, on one of Linux's CPUs. If a CPU timer of a thread is
 * due, the thread's Linux context is woken to handle it. The core is stopped only if the
 * timer sends a signal to this very thread.
 */
static void charge_all(struct timer_list *timer)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long flags;
	bool again = false;

	spin_lock_irqsave(&decouple_lock, flags);
	for_each_decouple_seat(seat, core) {
		again |= watch_urgency(seat);
		if (seat->charged)
			charge(seat);
		if (seat->task)
			decouple_charge_cgroup(seat);
		if (seat->charged && cpu_timer_due(seat->task)) {
			seat->timer_due = true;
			rcuwait_wake_up(&seat->wait);
		}
		if (seat->charged && decouple_ask_for_sample(seat))
			rcuwait_wake_up(&seat->wait);
	}
	if (decouple_running || again)
		mod_timer(&charge_timer, jiffies + 1);
	spin_unlock_irqrestore(&decouple_lock, flags);
}

void __decouple_charge_group(struct task_struct *t)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	for_each_decouple_seat(seat, core)
		if (seat->charged && same_thread_group(seat->task, t))
			charge(seat);
	spin_unlock_irqrestore(&decouple_lock, flags);
}

/* A line for each cause that has disturbed the present or last threads of the core of @first. */
ssize_t decouple_show_interruptions(struct decouple_seat *first, char *buf)
{
	u64 reclaims = READ_ONCE(first->reclaims), samples = READ_ONCE(first->samples);
	ssize_t len = 0;

	if (reclaims)
		len += sysfs_emit_at(buf, len, "reclaim %llu\n", reclaims);
	if (samples)
		len += sysfs_emit_at(buf, len, "profiler %llu\n", samples);
	return len;
}

static void count_trap(struct decouple_seat *seat)
{
	struct mk_trap_frame *frame = &seat->frame->frame;
	struct decouple_stats *stats = &seat->core->stats;

	trace_decouple_trap(seat->core->number, frame, frame->regs.orig_rax);
	seat->call = DECOUPLE_SYSCALLS;
	switch (frame->trapno) {
	case MK_TRAP_SYSCALL:
		seat->call = frame->regs.orig_rax;
		stats->syscalls++;
		break;
	case 14: /* page fault */
		stats->faults++;
		break;
	case MK_TRAP_STOP:
		stats->stops++;
		break;
	default:
		stats->traps++;
	}
}

static void count_answer(struct decouple_seat *seat)
{
	struct decouple_stats *stats = &seat->core->stats;
	u64 ticks = mk_rdtsc() - seat->frame->trap_tsc;

	if (trace_decouple_answer_enabled())
		trace_decouple_answer(seat->core->number,
				      seat->frame->frame.regs.rax,
				      mk_ticks_to_ns(ticks));
	stats->answer_ticks += ticks;
	if (seat->call < DECOUPLE_SYSCALLS) {
		stats->by_number[seat->call].count++;
		stats->by_number[seat->call].ticks += ticks;
	}
}

/**
 * decouple_went() - the thread of a seat is about to leave Linux
 * @seat: the seat, with a filled frame
 * @answered: this run answers the thread's last trap
 */
void decouple_went(struct decouple_seat *seat, bool answered)
{
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	if (answered)
		count_answer(seat);
	seat->frame->ran = 0;
	seat->frame->run_tsc = seat->frame->trap_tsc = mk_rdtsc();
	seat->charged_ticks = 0;
	seat->polled_ticks = 0;
	seat->deducted_ticks = 0;
	seat->charged = true;
	WRITE_ONCE(decouple_running, decouple_running + 1);
	if (!timer_pending(&charge_timer))
		mod_timer(&charge_timer, jiffies + 1);
	spin_unlock_irqrestore(&decouple_lock, flags);
}

/* The thread of @seat has trapped, and its registers are copied out of the frame. */
void decouple_came(struct decouple_seat *seat)
{
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	count_trap(seat);
	charge(seat);
	seat->charged = false;
	WRITE_ONCE(seat->away, false);
	WRITE_ONCE(seat->returns, seat->returns + 1);
	WRITE_ONCE(decouple_running, decouple_running - 1);
	spin_unlock_irqrestore(&decouple_lock, flags);
}
