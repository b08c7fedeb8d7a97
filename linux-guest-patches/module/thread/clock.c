// SPDX-License-Identifier: GPL-2.0
/*
 * The clocks of processor time. From a call that Linux has answered until the thread's next trap,
 * the thread's clock runs with the TSC, so the core can read it. The process's clock and its usage
 * follow the thread's clock as long as no peer runs.
 *
 * Linux's later answers must not lie before the core's. Linux leaves interrupts and a host's work
 * out of the time of a context that waits on a CPU, so the context adds what is missing.
 */
#include <linux/resource.h>
#include <linux/sched/signal.h>
#include <linux/uaccess.h>
#include "answers.h"

/* Returns true if the thread's time was less than the core may have named. */
static bool catch_up(struct decouple_thread *t)
{
	s64 ns = t->answers->least_ns - READ_ONCE(current->se.sum_exec_runtime);

	if (ns <= 0)
		return false;
	t->uncharged += mul_u64_u32_div(ns + 1, tsc_khz, USEC_PER_SEC) + 1;
	decouple_charge(t);
	return true;
}

/* Executes clock_gettime() or getrusage() of current. Both bring its time up to date. */
long decouple_read_clock(struct decouple_thread *t, struct pt_regs *regs)
{
	long result;

	decouple_charge(t);
	result = call_hidden(x64_sys_call)(regs, regs->orig_ax);
	return !result && catch_up(t) ? call_hidden(x64_sys_call)(regs, regs->orig_ax) : result;
}

/* To call before current may read its clocks without the module. */
void decouple_settle_clocks(struct decouple_thread *t)
{
	decouple_charge(t);
	if (t->answers->least_ns > READ_ONCE(current->se.sum_exec_runtime)) {
		/* The scheduler adds the time since the last tick. */
		schedule();
		catch_up(t);
	}
}

/* Each peer rests, so its time stands still. */
static u64 process_ns(void)
{
	struct signal_struct *process = current->signal;
	struct task_struct *task;
	unsigned int sequence;
	u64 ns;

	rcu_read_lock();
	do {
		sequence = read_seqbegin(&process->stats_lock);
		ns = process->sum_sched_runtime;
		for_each_thread(current, task)
			ns += READ_ONCE(task->se.sum_exec_runtime);
	} while (read_seqretry(&process->stats_lock, sequence));
	rcu_read_unlock();
	return ns;
}

/* current has read a clock, or has got its @usage. */
void decouple_offer_clocks(struct decouple_answers *a, void __user *usage)
{
	struct prev_cputime *last = &current->signal->prev_cputime;
	struct mk_answers *shared = a->shared;
	u64 clocks = MK_CLOCK_OF_THREAD | MK_CLOCK_OF_PROCESS;

	BUILD_BUG_ON(offsetof(struct rusage, ru_stime) + sizeof(shared->usage) !=
		     sizeof(struct rusage));
	/* With a timer Linux answers from a sum of its own. */
	if (decouple_has_cpu_timer(current))
		return;
	/* A peer may have run between the call and this offer, unless it was watched already. */
	if (usage && READ_ONCE(a->peers) &&
	    !copy_from_user(shared->usage, usage + offsetof(struct rusage, ru_stime),
			    sizeof(shared->usage)))
		clocks |= MK_CLOCK_OF_USAGE;
	decouple_watch_peers(a);

	spin_lock_irq(&a->lock);
	if (a->peers & DECOUPLE_PEERS_KEEP_TIME)
		shared->process_ns = process_ns();
	else
		clocks = MK_CLOCK_OF_THREAD;
	a->peak_pages = clocks & MK_CLOCK_OF_USAGE ? get_mm_hiwater_rss(current->mm) + 1 : 0;
	/* A tick since the call has added to the clocks, and the usage must not fall behind them. */
	shared->user_ns = max_t(s64, READ_ONCE(last->utime),
				shared->process_ns - READ_ONCE(last->stime));
	shared->thread_ns = current->se.sum_exec_runtime;
	shared->clock_rate = mk_ticks_to_ns(BIT_ULL(32));
	shared->clock_tsc = rdtsc_ordered();
	WRITE_ONCE(shared->clocks, clocks);
	a->has_clocks = true;
	spin_unlock_irq(&a->lock);
}

/* current has trapped at @tsc. */
void decouple_stop_clocks(struct decouple_answers *a, u64 tsc)
{
	struct prev_cputime *last = &current->signal->prev_cputime;
	struct mk_answers *shared = a->shared;
	u64 ns = mul_u64_u64_shr(mk_ticks_between(shared->clock_tsc, tsc), shared->clock_rate, 32);

	spin_lock_irq(&a->lock);
	WRITE_ONCE(shared->clocks, 0);
	a->has_clocks = false;
	a->least_ns = shared->thread_ns + ns;
	if (a->peak_pages) {
		/* Linux divides the time anew for each answer, but never goes below this value. */
		raw_spin_lock(&last->lock);
		last->utime = max(last->utime, shared->user_ns + ns);
		raw_spin_unlock(&last->lock);
	}
	spin_unlock_irq(&a->lock);
}

/* A peer runs, and may compare the process's clock with the core's answers. a->lock is held. */
void decouple_drop_process_clocks(struct decouple_answers *a)
{
	if (a->has_clocks &&
	    atomic64_fetch_and(MK_CLOCK_OF_THREAD, (atomic64_t *)&a->shared->clocks) &
	    MK_CLOCK_OF_PROCESS)
		decouple_charge_sleeper(a->seat);
}

/* Another process can bring pages into this one, and so raise its peak. */
void decouple_review_usage(struct decouple_answers *a)
{
	spin_lock_irq(&a->lock);
	if (a->has_clocks && a->peak_pages && get_mm_hiwater_rss(a->seat->mm) >= a->peak_pages)
		atomic64_andnot(MK_CLOCK_OF_USAGE, (atomic64_t *)&a->shared->clocks);
	spin_unlock_irq(&a->lock);
}
