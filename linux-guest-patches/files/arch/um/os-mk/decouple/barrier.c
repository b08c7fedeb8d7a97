// SPDX-License-Identifier: GPL-2.0
/*
 * membarrier() for decoupled threads. Linux's own interrupt would reach only the deputy, so the
 * deputy stops the program. The change of the address space serializes the core, which is enough
 * for every kind of membarrier.
 */
#include <linux/rseq.h>
#include <linux/sched/mm.h>
#include <linux/smp.h>
#include "decouple.h"

struct barrier {
	struct mm_struct *mm;
	bool restart;
	int cpu;
};

static bool concerns(struct barrier *barrier, struct mm_struct *mm)
{
	if (barrier->mm)
		return mm == barrier->mm;
	return atomic_read(&mm->membarrier_state) & MEMBARRIER_STATE_GLOBAL_EXPEDITED;
}

static bool is_concerned(int cpu, void *data)
{
	struct barrier *barrier = data;
	struct decouple_seat *seat;

	if (barrier->cpu >= 0 && barrier->cpu != cpu)
		return false;
	guard(spinlock)(&decouple_lock);
	for_each_decouple_seat_of(seat, &decouple_cores[cpu])
		if (seat->entered && concerns(barrier, seat->task->mm))
			return true;
	return false;
}

/*
 * A program that does not run beside this interrupt has entered Linux since the barrier began. It
 * may be back in its critical section before Linux's own interrupt comes.
 */
static void stop_program(void *data)
{
	struct task_struct *task = (void *)mk_this_vcpu()->mk_aside;
	struct barrier *barrier = data;

	if (task && concerns(barrier, task->mm))
		mk_come_home();
	task = task ?: current;
	if (barrier->restart && task->mm == barrier->mm)
		rseq_preempt(task);
}

/**
 * decouple_barrier() - a full memory barrier on compute cores
 * @mm: the threads of this address space, or NULL: of all address spaces that
 *	registered for global barriers
 * @restart: also restart the threads' critical sections (rseq)
 * @cpu: only the thread on this core, or -1: all threads
 */
void decouple_barrier(struct mm_struct *mm, bool restart, int cpu)
{
	struct barrier barrier = { mm, restart, cpu };

	/* Order the caller's earlier stores before the check which threads run. */
	smp_mb();
	if (!mm || atomic_read(&mm->context.decoupled))
		on_each_cpu_cond_mask(is_concerned, stop_program, &barrier, true, &decouple_occupied);
	/* Order the caller's later reads behind everything that the threads did. */
	smp_mb();
}
