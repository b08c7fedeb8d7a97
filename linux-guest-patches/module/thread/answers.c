// SPDX-License-Identifier: GPL-2.0
/*
 * Executes the calls of waiting and timing, and offers the core their answers. See answers.h.
 */
#include <linux/resource.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <asm/unistd.h>
#include "answers.h"

static struct decouple_answers *answers_of(struct decouple_thread *t)
{
	struct decouple_answers *a = t->answers;

	/* A thread without local calls has an observer. */
	if (a || !test_bit(__NR_getpid, (unsigned long *)t->seat->frame->local.numbers))
		return a;
	a = kzalloc(sizeof(*a), GFP_KERNEL_ACCOUNT);
	if (!a)
		return NULL;
	a->task = current;
	a->process = current->signal;
	a->seat = t->seat;
	a->shared = &t->seat->link->answers;
	a->last_call = -1;
	spin_lock_init(&a->lock);
	raw_spin_lock_init(&a->mask_lock);
	decouple_join_peers(a);
	t->answers = a;
	return a;
}

static bool is_zero(const struct __kernel_timespec __user *user)
{
	struct __kernel_timespec time;

	return user && !copy_from_user(&time, user, sizeof(time)) && !time.tv_sec && !time.tv_nsec;
}

/* True if the core could answer the call in @regs. */
static bool is_for_core(const struct pt_regs *regs)
{
	switch (regs->orig_ax) {
	case __NR_poll:
		return !(int)regs->dx;
	case __NR_ppoll:
		return !regs->r10 && is_zero((void __user *)regs->dx);
	case __NR_epoll_wait:
		return !(int)regs->r10;
	case __NR_epoll_pwait:
		return !(int)regs->r10 && !regs->r8;
	case __NR_clock_gettime:
		return (int)regs->di == CLOCK_PROCESS_CPUTIME_ID ||
		       (int)regs->di == CLOCK_THREAD_CPUTIME_ID;
	case __NR_getrusage:
		return (int)regs->di == RUSAGE_SELF;
	default:
		return true;
	}
}

/* Executes current's call of waiting or timing. */
long decouple_wait_or_time(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_answers *a = is_for_core(regs) ? answers_of(t) : NULL;
	long number = regs->orig_ax, ready = -1;

	if (!a)
		return call_hidden(x64_sys_call)(regs, number);
	a->last_call = number;
	if (number == __NR_clock_gettime || number == __NR_getrusage)
		return decouple_read_clock(t, regs);
	if (number == __NR_epoll_wait || number == __NR_epoll_pwait)
		decouple_before_epoll(a, regs->di);
	else if (number == __NR_poll || number == __NR_ppoll)
		ready = decouple_poll_news(a, (void __user *)regs->di, regs->si);
	return ready < 0 ? call_hidden(x64_sys_call)(regs, number) : ready;
}

/* To call before current runs on its core, with the result of its last call in @regs. */
void decouple_offer_answers(struct decouple_answers *a, const struct pt_regs *regs)
{
	long call = regs->ax ? -1 : a->last_call;

	a->last_call = -1;
	WRITE_ONCE(a->shared->mask, current->blocked.sig[0] | MK_MASK_IS_KNOWN);
	switch (call) {
	case __NR_poll:
	case __NR_ppoll:
		return decouple_offer_poll(a, (void __user *)regs->di, regs->si);
	case __NR_epoll_wait:
	case __NR_epoll_pwait:
		return decouple_offer_epoll(a, regs->di);
	case __NR_clock_gettime:
		return decouple_offer_clocks(a, NULL);
	case __NR_getrusage:
		return decouple_offer_clocks(a, (void __user *)regs->si);
	case __NR_rt_sigprocmask:
		return decouple_offer_mask(a);
	}
	switch (regs->orig_ax) {
	case __NR_read:
	case __NR_readv:
	case __NR_recvfrom:
	case __NR_recvmsg:
		decouple_renew_polls(a);
	}
}

/* To call when current has trapped at @tsc, before another thread can take its core. */
void decouple_recall_answers(struct decouple_answers *a, u64 tsc)
{
	if (a->hears_signals)
		decouple_take_mask(a);
	if (a->has_clocks)
		decouple_stop_clocks(a, tsc);
}

/* To call when current leaves decouple_run(). */
void decouple_end_answers(struct decouple_thread *t)
{
	struct decouple_answers *a = t->answers;

	if (!a)
		return;
	decouple_settle_clocks(t);
	decouple_leave_peers(a);
	kfree_rcu(a, rcu);
	t->answers = NULL;
}
