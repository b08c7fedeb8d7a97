// SPDX-License-Identifier: GPL-2.0
/*
 * The port's side of idle polls. The common poll.c decides when a core may answer a poll, as it
 * does under the module. Here the thread's own code reads that offer (local-page.S), from the page
 * that also has its signal mask.
 *
 * Invariant: a thread that has answers makes each system call through decouple_system_call(), so
 * that poll.c can end its sets first. decouple_active() is true for such a thread, and it loses its
 * answers before it runs on Linux's CPUs again, and before it leaves its address space. A tracer or
 * a filter can replace a call, and close a descriptor in its place. So an observed thread loses its
 * answers, too.
 *
 * The program can write to the page, and so misleads only its own polls.
 */
#include <linux/mm.h>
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

static struct mk_answers *answers_behind(struct decouple_mask *mask)
{
	return (void *)mask + LOCAL_ANSWERS;
}

/*
 * A thread comes to the core that has the page of @mask. An earlier thread of the address space may
 * have left offers there, and sleep: a process that only shares the memory is no peer.
 */
void decouple_clear_offers(struct decouple_mask *mask)
{
	struct mk_answers *shared = answers_behind(mask);
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		WRITE_ONCE(shared->sets[i].is_idle, false);
	shared->noted = 0;
}

void decouple_put_shared_answers(struct mk_answers *shared)
{
	decouple_unpin_mask((void *)shared - LOCAL_ANSWERS);
}

/* NULL if current has no local calls now, or if memory is short. */
static struct decouple_answers *make_answers(void)
{
	struct mk_answers *shared = NULL;
	struct decouple_answers *a;
	struct decouple_seat *seat;
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	seat = current->thread.decoupled;
	if (seat && seat->entered && seat->local_on && seat->mask) {
		/* The answers need a pin of their own: another thread may take the seat away. */
		folio_add_pin(virt_to_folio(seat->mask));
		shared = answers_behind(seat->mask);
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
	if (!shared)
		return NULL;
	shared->is_checked = READ_ONCE(decouple_checks_calls);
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
	long result;

	BUILD_BUG_ON(NR_syscalls > DECOUPLE_SYSCALLS);
	if (a)
		decouple_before_call(a, array_index_nospec(number, NR_syscalls));
	else if (number == __NR_poll && !(int)PT_REGS_REG(regs, DX))
		a = current->thread.answers = make_answers();
	if (!a || (number != __NR_poll && number != __NR_ppoll)) {
		result = mk_execute_call(regs);
		/* The call may have ended the answers. */
		if (current->thread.answers)
			decouple_after_call(current->thread.answers, number, result);
		return result;
	}
	if (READ_ONCE(decouple_checks_calls) && xchg(&a->shared->noted, 0))
		return decouple_check_poll(a, regs);
	return decouple_poll(a, regs);
}

/* current has lost its core or its local calls, or is about to get another core. */
void decouple_end_answers(void)
{
	struct decouple_answers *a = current->thread.answers;

	current->thread.answers = NULL;
	if (a)
		decouple_free_answers(a);
}
