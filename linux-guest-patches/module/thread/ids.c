// SPDX-License-Identifier: GPL-2.0
/*
 * The concurrency ids of rseq (mm_cid). No two threads of a process that run at once have the same
 * id, and allocators choose their caches by it. To Linux a decoupled thread sleeps, so Linux would
 * give its id away. A seat therefore has an id of its own, which Linux cannot give to any thread.
 *
 * decouple_lock is held in all functions but decouple_review_ids().
 */
#include <linux/mm_types.h>
#include "thread.h"

#if !defined(CONFIG_SCHED_MM_CID)

bool decouple_take_id(struct decouple_seat *seat)
{
	return true;
}

void decouple_return_id(struct decouple_seat *seat)
{
}

void decouple_review_ids(void)
{
}

#elif defined(HAS_MM_CID_SCAN)

/*
 * From 6.4 to 6.18 each CPU holds at most one id of a process, and a bitmap has the ids that are
 * held. The scheduler spins until it finds a free one, so there must be one for each CPU. The seat
 * takes the place of its offline CPU in that count: it empties the CPU's slot, and holds one bit.
 * Only the side that empties a slot owns that id's bit, so the exchange is safe against Linux's.
 */
bool decouple_take_id(struct decouple_seat *seat)
{
	struct cpumask *held = mm_cidmask(seat->mm);
	int id;

	lockdep_assert_held(&decouple_lock);
	if (seat->concurrency_id >= 0)
		return true;
#ifdef LIMITS_MM_CID_BY_MASKS
	/* These kernels give only as many ids as the process's masks have had CPUs. */
	local_irq_disable();
	mm_set_cpus_allowed(seat->mm, cpu_possible_mask);
	local_irq_enable();
#endif
	id = xchg(&per_cpu_ptr(seat->mm->pcpu_cid, seat->core->number)->cid, MM_CID_UNSET);
	if (!mm_cid_is_unset(id)) {
		seat->concurrency_id = mm_cid_clear_lazy_put(id);
		return true;
	}
	do {
		cpu_relax();
		id = cpumask_first_zero(held);
	} while (id >= nr_cpu_ids || cpumask_test_and_set_cpu(id, held));
	seat->concurrency_id = id;
	return true;
}

/* To call before the seat's CPU can come online. */
void decouple_return_id(struct decouple_seat *seat)
{
	if (seat->concurrency_id >= 0)
		cpumask_clear_cpu(seat->concurrency_id, mm_cidmask(seat->mm));
	seat->concurrency_id = -1;
}

void decouple_review_ids(void)
{
}

#else

/*
 * Other kernels may need each id for a thread, so none can be set aside. Since 6.19 a thread keeps
 * its id during a sleep, unless its process has more threads than CPUs. Otherwise the seat takes an
 * id above those that Linux gives. A new thread can end either guarantee.
 */
#ifdef HAS_RSEQ_DATA
#define kept_id(task)		READ_ONCE((task)->mm_cid.cid)
#define ids_of_linux(seat)	READ_ONCE((seat)->mm->mm_cid.max_cids)
#else
#define kept_id(task)		(get_nr_threads(task) == 1 ? 0 : UINT_MAX)
#define ids_of_linux(seat)	get_nr_threads((seat)->task)
#endif

static bool is_safe(struct decouple_seat *seat, unsigned int id)
{
	return id < nr_cpu_ids && (id == kept_id(seat->task) || id >= ids_of_linux(seat));
}

static bool try_id(struct decouple_seat *seat, unsigned int id)
{
	struct decouple_core *core;
	struct decouple_seat *other;

	if (!is_safe(seat, id))
		return false;
	for_each_decouple_seat(other, core)
		if (other != seat && other->mm == seat->mm && other->concurrency_id == id)
			return false;
	seat->concurrency_id = id;
	return true;
}

/* Returns false if no id is safe. */
bool decouple_take_id(struct decouple_seat *seat)
{
	unsigned int id = nr_cpu_ids;

	lockdep_assert_held(&decouple_lock);
	if (try_id(seat, seat->concurrency_id) || try_id(seat, kept_id(seat->task)))
		return true;
	while (id--)
		if (try_id(seat, id))
			return true;
	return false;
}

void decouple_return_id(struct decouple_seat *seat)
{
	seat->concurrency_id = -1;
}

static bool has_unsafe_id(struct mm_struct *mm)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (seat->mm == mm && seat->concurrency_id >= 0 &&
		    !is_safe(seat, seat->concurrency_id))
			return true;
	return false;
}

/* To call before a new thread runs, and in each round. A thread that restarts takes an id anew. */
void decouple_review_ids(void)
{
	decouple_restart_sequences(has_unsafe_id);
}

#endif
