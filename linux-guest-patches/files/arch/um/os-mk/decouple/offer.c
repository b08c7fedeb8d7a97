// SPDX-License-Identifier: GPL-2.0
/*
 * The port's side of idle polls. The common poll.c decides when a core may answer a poll, as it
 * does under the module. Here the thread's own code reads that offer (local-page.S), from the page
 * that also has its signal mask.
 *
 * Invariant: a thread that has answers makes each system call through decouple_system_call(), so
 * that poll.c can end its sets first. decouple_active() is true for such a thread, and it loses its
 * answers before it runs on Linux's CPUs again, and before it leaves its address space.
 *
 * The program can write to the page, and so misleads only its own polls.
 */
#include <asm/decouple.h>
#include "answers.h"
#include "local-page.h"

static_assert(sizeof(struct decouple_mask) <= LOCAL_ANSWERS);
static_assert(LOCAL_ANSWERS + sizeof(struct mk_answers) <= PAGE_SIZE);
static_assert(offsetof(struct mk_answers, is_checked) == ANSWERS_IS_CHECKED);
static_assert(offsetof(struct mk_answers, noted) == ANSWERS_NOTED);
static_assert(offsetof(struct mk_answers, sets) == ANSWERS_SETS);
static_assert(offsetof(struct mk_idle_set, is_idle) == SET_IS_IDLE);
static_assert(offsetof(struct mk_idle_set, count) == SET_COUNT);
static_assert(offsetof(struct mk_idle_set, entries) == SET_ENTRIES);
static_assert(sizeof(struct mk_idle_set) == SET_BYTES);
static_assert(MK_IDLE_SETS == SETS);

/* The answers have a pin of their own, because another thread may take the seat and its pin away. */
void decouple_put_shared_answers(struct mk_answers *shared)
{
	decouple_unpin_mask((void *)shared - LOCAL_ANSWERS);
}

/* NULL if current has no local calls now, or if memory is short. */
static struct decouple_answers *make_answers(void)
{
	struct decouple_answers *a;
	struct decouple_seat *seat;
	struct mk_answers *shared;
	unsigned long flags, at;
	void *page;

	spin_lock_irqsave(&decouple_lock, flags);
	seat = current->thread.decoupled;
	at = seat && seat->entered && seat->local_on ? decouple_writable_page(seat) : 0;
	spin_unlock_irqrestore(&decouple_lock, flags);
	page = at ? decouple_pin_mask(at) : NULL;
	if (!page)
		return NULL;
	shared = page + LOCAL_ANSWERS;
	shared->is_checked = READ_ONCE(decouple_checks_calls);
	shared->noted = 0;
	a = decouple_new_answers(seat, shared);
	if (!a)
		decouple_put_shared_answers(shared);
	return a;
}

/* Executes a system call of current, for which decouple_active() is true. */
long decouple_system_call(struct pt_regs *regs)
{
	struct decouple_answers *a = current->thread.answers;
	unsigned int number = syscall_get_nr(current, regs);

	BUILD_BUG_ON(NR_syscalls > DECOUPLE_SYSCALLS);
	if (a)
		decouple_before_call(a, number);
	else if (number == __NR_poll && !(int)PT_REGS_REG(regs, DX))
		a = current->thread.answers = make_answers();
	if (!a || (number != __NR_poll && number != __NR_ppoll))
		return mk_execute_call(regs);
	if (READ_ONCE(decouple_checks_calls) && xchg(&a->shared->noted, 0))
		return decouple_check_poll(a, regs);
	return decouple_poll(a, regs);
}

/* current has lost its core, or is about to get another one. */
void decouple_end_answers(void)
{
	struct decouple_answers *a = current->thread.answers;

	current->thread.answers = NULL;
	if (a)
		decouple_free_answers(a);
}
