// SPDX-License-Identifier: GPL-2.0
/*
 * The life of a thread's answers: from the first call, over each stay on the core, to their end.
 * See answers.h.
 */
#include <linux/slab.h>
#include <asm/unistd.h>
#include "answers.h"

/* The answers of current. NULL if the thread has an observer, or if memory is short. */
struct decouple_answers *decouple_answers_of(struct decouple_thread *t)
{
	struct decouple_answers *a = t->answers;

	if (a || !decouple_local_calls ||
	    !test_bit(__NR_getpid, (unsigned long *)t->seat->frame->local.numbers))
		return a;
	a = kzalloc(sizeof(*a), GFP_KERNEL_ACCOUNT);
	if (!a)
		return NULL;
	refcount_set(&a->users, 1);
	a->task = current;
	a->process = current->signal;
	a->seat = t->seat;
	a->shared = &t->seat->link->answers;
	a->idle_set = -1;
	spin_lock_init(&a->lock);
	decouple_join_peers(a);
	t->answers = a;
	return a;
}

static void put_answers(struct decouple_answers *a)
{
	if (refcount_dec_and_test(&a->users))
		kfree_rcu(a, rcu);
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
	decouple_end_polls(a);
	decouple_leave_peers(a);
	put_answers(a);
	t->answers = NULL;
}

/* The answers of the thread that runs on @seat, with a reference; or NULL. */
static struct decouple_answers *get_answers(struct decouple_seat *seat, bool *is_limited)
{
	struct decouple_answers *a = NULL;

	spin_lock(&decouple_lock);
	rcu_read_lock();
	if (seat->task) {
		*is_limited = task_rlimit(seat->task, RLIMIT_NOFILE) < MK_IDLE_ENTRIES;
		for_each_answers_of(a, seat->task->signal)
			if (a->task == seat->task && refcount_inc_not_zero(&a->users))
				break;
	}
	rcu_read_unlock();
	spin_unlock(&decouple_lock);
	return a;
}

/* One round of the monitor. No answer to a poll outlives a round in which it is wrong. */
void decouple_review_answers(void)
{
	struct decouple_answers *a;
	struct decouple_core *core;
	struct decouple_seat *seat;
	bool is_limited;

	for_each_decouple_seat(seat, core) {
		a = get_answers(seat, &is_limited);
		if (!a)
			continue;
		/* Another process has lowered the limit, and Linux may refuse the poll now. */
		if (is_limited)
			decouple_withdraw_polls(a);
		else
			decouple_poll_again(a);
		put_answers(a);
	}
}
