// SPDX-License-Identifier: GPL-2.0
/*
 * The system calls of a decoupled thread that the driver takes part in: an idle poll, which the
 * common poll.c offers to the microkernel, and a yield on a shared core.
 *
 * Invariant: a thread that has answers tells poll.c of each call first, here or in run.c. It loses
 * its answers before it runs without its seat, and before it leaves its address space. A tracer or
 * a filter can replace a call, and close a descriptor in its place. So an observed thread loses its
 * answers, too.
 */
#include <linux/nospec.h>
#include <asm/decouple.h>
#include "answers.h"

static_assert(NR_syscalls <= DECOUPLE_SYSCALLS);

/* The seat of current, held; or NULL. */
static struct decouple_seat *hold_own_seat(void)
{
	struct decouple_seat *seat;

	guard(rcu)();
	seat = decouple_seat_of(current);
	return seat && decouple_hold_seat(seat) ? seat : NULL;
}

/* NULL if current has no local calls now, or if memory is short. */
static struct decouple_answers *make_answers(void)
{
	struct decouple_seat *seat = hold_own_seat();
	struct mk_answers *shared;
	bool may_have;

	if (!seat)
		return NULL;
	shared = seat->answers;
	may_have = !(seat->flags & (DECOUPLE_ALL_CALLS | DECOUPLE_SHARE)) && !decouple_is_observed();
	if (may_have) {
		/* An earlier thread of the core may have left offers, and sleep. */
		memset(shared, 0, sizeof(*shared));
		shared->is_checked = READ_ONCE(decouple_checks_calls);
	}
	decouple_let_go(seat);
	return may_have ? decouple_new_answers(seat, shared) : NULL;
}

static long poll(struct decouple_answers *a, struct pt_regs *regs)
{
	struct decouple_seat *seat;
	long ready;

	if (a->shared->is_checked && xchg(&a->shared->noted, 0))
		return decouple_check_poll(a, regs);
	ready = decouple_poll(a, regs);
	seat = a->idle_set >= 0 ? hold_own_seat() : NULL;
	if (seat) {
		decouple_offer_poll(a);
		decouple_let_go(seat);
	}
	return ready;
}

/* True if current has let the waiting threads of its shared core run. */
static bool has_yielded(void)
{
	struct decouple_seat *seat = hold_own_seat();
	bool others_wait;

	if (!seat)
		return false;
	others_wait = seat->shares && decouple_others_wait(seat);
	if (others_wait)
		decouple_await_turn(seat);
	decouple_let_go(seat);
	return others_wait;
}

/* Executes a system call of current, for which decouple_active() is true. */
long decouple_system_call(struct pt_regs *regs)
{
	struct decouple_answers *a = current->thread.answers;
	unsigned int number = syscall_get_nr(current, regs);
	bool is_poll = decouple_is_poll(number);
	long result;

	if (number == __NR_sched_yield && has_yielded())
		return 0;
	if (a)
		decouple_before_call(a, array_index_nospec(number, NR_syscalls),
				     PT_REGS_REG(regs, DI), PT_REGS_REG(regs, SI));
	else if (is_poll && decouple_may_offer_poll(regs))
		a = current->thread.answers = make_answers();
	if (a && is_poll)
		return poll(a, regs);
	result = mk_execute_call(regs);
	/* The call may have ended the answers. */
	if (current->thread.answers)
		decouple_after_call(current->thread.answers, number, result);
	return result;
}

/* current has lost its core or its local calls, or is about to get another core. */
void decouple_end_answers(void)
{
	struct decouple_answers *a = current->thread.answers;

	current->thread.answers = NULL;
	if (a)
		decouple_free_answers(a);
}
