// SPDX-License-Identifier: GPL-2.0
/*
 * The clock of a process's processor time, which clock() reads. While a thread computes on its core
 * and all its peers sleep, that clock runs with the TSC. So the core can read it, from a call that
 * Linux has answered until the thread's next trap, a peer's run (peers.c), or a reading by others.
 *
 * Linux charges a thread's time on the core late (account.c). A later reading by anybody must not
 * lie before the core's answer, all the same. Clocks, getrusage(), times(), /proc and the start of a
 * CPU timer all take their sum from thread_group_cputime(). The wrapper of that function ends the
 * offer, and adds to Linux's sum what the thread's own account still lacks.
 *
 * Invariant: no answer of an offer that has ended has counted more time of the thread than told_ns.
 * Before the answers end, the context charges whatever the thread's account lacks of that value.
 */
#include <linux/module.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include <asm/unistd.h>
#include "compat/wrapper.h"
#include "thread.h"

static bool local_clock = true;
module_param(local_clock, bool, 0644);
MODULE_PARM_DESC(local_clock, "a compute core answers clock()");

typedef void time_sum(struct task_struct *task, struct task_cputime *times);

DEFINE_WRAPPER(sum_times, time_sum, "thread_group_cputime");

/* A reader takes the sum again if a charge has come in between, but only so often. */
#define SUM_TRIES	8

/* The offer ends, and the core has given no answer after @tsc. */
static void end_offer(struct decouple_answers *a, u64 tsc)
{
	struct mk_answers *shared = a->shared;
	u64 ticks = mk_ticks_between(shared->clock_tsc, tsc);

	lockdep_assert_held(&a->lock);
	a->told_ns = a->offered_ns + mul_u64_u64_shr(ticks, shared->clock_rate, 32);
}

/* The time that the core has counted for the thread of @a, and Linux has not. */
static u64 debt_of(struct decouple_answers *a)
{
	return max_t(s64, a->told_ns - READ_ONCE(a->task->se.sum_exec_runtime), 0);
}

/* Ends the offers of @process, and returns its threads' debts. current has paid before its call. */
static u64 collect_debts(struct signal_struct *process)
{
	struct decouple_answers *a;
	unsigned long flags;
	u64 ns = 0;

	rcu_read_lock();
	for_each_answers_of(a, process) {
		if (a->task == current)
			continue;
		spin_lock_irqsave(&a->lock, flags);
		decouple_withdraw_clock(a);
		ns += debt_of(a);
		spin_unlock_irqrestore(&a->lock, flags);
	}
	rcu_read_unlock();
	return ns;
}

static void sum_times(struct task_struct *task, struct task_cputime *times)
{
	u64 before, debts = collect_debts(task->signal);
	int tries = SUM_TRIES;

	do {
		before = debts;
		call_wrapped(sum_times)(task, times);
		debts = before ? collect_debts(task->signal) : 0;
	} while (debts != before && --tries);
	times->sum_exec_runtime += before;
}

void decouple_clock_init(void)
{
	wrap_without_sleep(sum_times);
}

/*
 * Brings Linux's account of current up to date. That account can lack a little of the core's last
 * value, because Linux leaves interrupts and a host's work out of the time of a lingering context.
 */
void decouple_settle_clock(struct decouple_thread *t)
{
	struct decouple_answers *a = t->answers;
	struct task_cputime times;
	u64 ns;

	decouple_charge(t);
	if (!a || !a->owes_time)
		return;
	a->owes_time = false;
	/* This call has the scheduler add the time since its last tick. */
	call_wrapped(sum_times)(current, &times);
	/* The thread has trapped, so nobody changes told_ns. */
	ns = debt_of(a);
	if (ns) {
		t->uncharged += mk_ns_to_ticks(ns + 1) + 1;
		decouple_charge(t);
	}
}

/* Executes a call of current that may read its processor time. */
long decouple_read_time(struct decouple_thread *t, struct pt_regs *regs)
{
	long result;

	decouple_settle_clock(t);
	result = decouple_execute_call(regs);
	if (!result && regs->orig_ax == __NR_clock_gettime &&
	    (clockid_t)regs->di == CLOCK_PROCESS_CPUTIME_ID && READ_ONCE(local_clock) &&
	    is_wrapped(sum_times) && decouple_answers_of(t))
		t->answers->wants_clock = true;
	return result;
}

/* The processor time of all peers of current, with those that have ended. */
static u64 peers_ns(void)
{
	u64 ns = READ_ONCE(current->signal->sum_sched_runtime);
	struct task_struct *task;

	rcu_read_lock();
	for_each_thread(current, task)
		if (task != current)
			ns += READ_ONCE(task->se.sum_exec_runtime);
	rcu_read_unlock();
	return ns;
}

/* The last call of current has read the process's clock. */
void decouple_offer_clock(struct decouple_answers *a)
{
	struct mk_answers *shared = a->shared;
	struct task_cputime times;

	a->wants_clock = false;
	/* With a timer Linux answers from a sum of its own. */
	if (decouple_has_cpu_timer(current) || !(decouple_watch_peers(a) & DECOUPLE_PEERS_KEEP_TIME))
		return;
	if (shared->is_checked)
		a->peers_ns = peers_ns();
	sum_times(current, &times);
	/* The start of a timer holds siglock from its sum until Linux has marked the timer. */
	spin_lock_irq(&current->sighand->siglock);
	spin_lock(&a->lock);
	if (a->peers & DECOUPLE_PEERS_KEEP_TIME && !decouple_has_cpu_timer(current)) {
		a->offered_ns = READ_ONCE(current->se.sum_exec_runtime);
		shared->process_ns = times.sum_exec_runtime;
		shared->clock_rate = mk_ticks_to_ns(BIT_ULL(32));
		shared->clock_tsc = rdtsc_ordered();
		WRITE_ONCE(shared->has_clock, true);
		WRITE_ONCE(a->core_has_clock, true);
		a->owes_time = true;
	}
	spin_unlock(&a->lock);
	spin_unlock_irq(&current->sighand->siglock);
}

/* current has trapped at @tsc. */
void decouple_stop_clock(struct decouple_answers *a, u64 tsc)
{
	spin_lock_irq(&a->lock);
	if (a->core_has_clock)
		end_offer(a, tsc);
	WRITE_ONCE(a->shared->has_clock, false);
	WRITE_ONCE(a->core_has_clock, false);
	spin_unlock_irq(&a->lock);
}

/* A peer runs, or another process reads the time. a->lock is held. */
void decouple_withdraw_clock(struct decouple_answers *a)
{
	if (!a->core_has_clock)
		return;
	/* This comes first: once the next call has woken the context, no other CPU can charge it. */
	decouple_charge_sleeper(a->seat);
	/* The core reads the TSC before this flag, so it has used no later value than this CPU reads. */
	smp_store_mb(a->shared->has_clock, false);
	end_offer(a, rdtsc_ordered());
	/* The context keeps its seat until it has taken the lock, or has seen this store. */
	smp_store_release(&a->core_has_clock, false);
}

/* For check.c: true if a peer has used processor time since the offer, and the module missed it. */
bool decouple_has_missed_time(struct decouple_answers *a)
{
	bool has_changed = peers_ns() != a->peers_ns;

	/* A peer that has just begun is charged only after its interrupt has reached peers.c. */
	smp_rmb();
	return has_changed && READ_ONCE(a->peers);
}
