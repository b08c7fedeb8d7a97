// SPDX-License-Identifier: GPL-2.0
/*
 * The life of a thread's answers, and the monitor's look at them. See answers.h.
 */
#include <linux/sched/signal.h>
#include <linux/slab.h>
#include "answers.h"

/* Answers for current, whose core reads them in @shared. NULL if memory is short. */
struct decouple_answers *decouple_new_answers(struct decouple_seat *seat, struct mk_answers *shared)
{
	struct decouple_answers *a = kzalloc(sizeof(*a), GFP_KERNEL_ACCOUNT);

	if (!a)
		return NULL;
	refcount_set(&a->users, 1);
	a->task = current;
	a->process = current->signal;
	a->seat = seat;
	a->shared = shared;
	a->idle_set = -1;
	spin_lock_init(&a->lock);
	decouple_join_peers(a);
	return a;
}

static void put_answers(struct decouple_answers *a)
{
	if (refcount_dec_and_test(&a->users))
		kfree_rcu(a, rcu);
}

/* To call before current runs its program on Linux, or ends. */
void decouple_free_answers(struct decouple_answers *a)
{
	decouple_end_polls(a);
	decouple_leave_peers(a);
	put_answers(a);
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
	bool is_limited;

	/* Only a thread that has its core alone has answers, and it has the core's first seat. */
	for (core = decouple_occupied_from(0); core; core = decouple_occupied_from(core->number + 1)) {
		a = get_answers(core->seats, &is_limited);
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
