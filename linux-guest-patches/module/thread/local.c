// SPDX-License-Identifier: GPL-2.0
/*
 * System calls that a compute core answers itself, because their results never change for a
 * thread. sched_yield() is one of them: no other thread waits for the core. While
 * getpid() is local, the core also uses the answers of answers.h.
 *
 * The context sets a bit for each such call when its thread comes to the core, and any CPU may
 * clear the bits. Invariant: no bit is set while a filter, a tracer or the audit observes the
 * thread. The context sets the bits before it looks for observers, and a new filter is in place
 * before its hook clears them, so one of the two sees the other. A new rule of the audit waits for
 * the monitor's next round. docs/local-calls.md has the rules of all local calls.
 */
#include <linux/module.h>
#include <asm/unistd.h>
#include "thread.h"

bool decouple_local_calls = true;
module_param_named(local_calls, decouple_local_calls, bool, 0444);
MODULE_PARM_DESC(local_calls, "0: a compute core answers only getpid() and gettid()");

static bool local_yields = true;
module_param(local_yields, bool, 0644);
MODULE_PARM_DESC(local_yields, "a compute core answers sched_yield()");

/* The module learns of each new filter of seccomp. */
bool decouple_sees_filters;

/* True if a filter, a tracer or the audit wants to see the calls of @task. */
static bool is_observed(struct task_struct *task)
{
	unsigned long observers = READ_ONCE(task_thread_info(task)->syscall_work);

	return observers == SYSCALL_WORK_SYSCALL_AUDIT ? decouple_audit_has_rules() : observers;
}

static void answer_on_core(struct decouple_seat *seat, unsigned int number, u32 result)
{
	seat->link->constants[number] = result;
	set_bit(number, (unsigned long *)seat->frame->local.numbers);
}

static void forward_all(struct decouple_seat *seat)
{
	memset(seat->frame->local.numbers, 0, sizeof(seat->frame->local.numbers));
}

/* To call when current comes to its core from Linux's own code. */
void decouple_choose_local_calls(struct decouple_thread *t)
{
	struct decouple_seat *seat = t->seat;
	struct mk_answers *answers = &seat->link->answers;
	unsigned int i;

	t->is_checked = READ_ONCE(decouple_checks_calls);
	t->noted = 0;
	answers->is_checked = t->is_checked;
	answers->noted = 0;
	for (i = 0; i < MK_IDLE_SETS; i++)
		WRITE_ONCE(answers->sets[i].is_idle, false);
	if (decouple_local_calls && READ_ONCE(local_yields))
		answer_on_core(seat, __NR_sched_yield, 0);
	else
		clear_bit(__NR_sched_yield, (unsigned long *)seat->frame->local.numbers);
	answer_on_core(seat, __NR_getpid, task_tgid_vnr(current));
	answer_on_core(seat, __NR_gettid, task_pid_vnr(current));
	/* The core answers only wakes of the addresses that futex.c will add. */
	memset(seat->link->idle_futexes, 0, sizeof(seat->link->idle_futexes));
	answer_on_core(seat, __NR_futex, 0);
	/* Either this thread sees a new filter, or the review after that filter sees the bits. */
	smp_mb__after_atomic();
	if ((seat->flags & DECOUPLE_ALL_CALLS) || is_observed(current) || !decouple_sees_filters)
		forward_all(seat);
}

/* The answers of current. NULL if the thread has an observer, or if memory is short. */
struct decouple_answers *decouple_answers_of(struct decouple_thread *t)
{
	if (!t->answers && decouple_local_calls &&
	    test_bit(__NR_getpid, (unsigned long *)t->seat->frame->local.numbers))
		t->answers = decouple_new_answers(t->seat, &t->seat->link->answers);
	return t->answers;
}

/* To call before current runs on its core, when no other thread can take that core away. */
void decouple_offer_answers(struct decouple_answers *a)
{
	if (a->idle_set >= 0)
		decouple_offer_poll(a);
	if (a->wants_clock)
		decouple_offer_clock(a);
}

/* To call when current has trapped at @tsc, before another thread can take its core. */
void decouple_recall_answers(struct decouple_answers *a, u64 tsc)
{
	/* Pairs with the last store of decouple_withdraw_clock(). */
	if (smp_load_acquire(&a->core_has_clock))
		decouple_stop_clock(a, tsc);
}

/* To call when current leaves decouple_run(). */
void decouple_end_answers(struct decouple_thread *t)
{
	struct decouple_answers *a = t->answers;

	if (!a)
		return;
	decouple_settle_clock(t);
	decouple_free_answers(a);
	t->answers = NULL;
}

/* Ends the local calls of all threads that have got an observer while they were on their cores. */
void decouple_review_local_calls(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core)
		if (seat->task && is_observed(seat->task))
			forward_all(seat);
	spin_unlock(&decouple_lock);
}
