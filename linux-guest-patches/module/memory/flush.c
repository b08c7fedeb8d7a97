// SPDX-License-Identifier: GPL-2.0
/*
 * TLB shootdowns for compute cores. A core runs its thread on Linux's own page tables, and caches
 * their translations. Linux frees an unmapped page as soon as its own CPUs have dropped theirs, and
 * it does not know compute cores as CPUs. So this notifier joins each of Linux's flushes.
 *
 * Invariant: when the notifier returns, no core can use a translation that Linux has removed. A
 * core that computes is interrupted, and the notifier waits for its answer; with INVLPGB a
 * broadcast does the same without an interrupt. A core that is idle or halted has no translations,
 * and serves the request before its thread runs again.
 *
 * A thread may just be moving to its core. Its context announces the address space before the core
 * reads a table, and the notifier looks for announcements after Linux has changed the table. So
 * either the notifier sees the core, or the core sees the new table.
 */
#include <linux/idr.h>
#include <linux/mmu_notifier.h>
#include <linux/slab.h>
#include "core/broadcast.h"
#include "core/core.h"
#include "log.h"
#include "memory.h"

/* Linux counts its own PCIDs up from 1. A PCID that both use only costs needless flushes. */
#define LAST_PCID	4095

struct watch {
	struct mmu_notifier notifier;
	u32 pcid;	/* of the address space on compute cores; 0 without broadcasts */
};

static DEFINE_IDA(pcids);

u32 decouple_pcid(struct mmu_notifier *notifier)
{
	return container_of(notifier, struct watch, notifier)->pcid;
}

static bool uses(struct decouple_seat *seat, struct mm_struct *mm)
{
	return READ_ONCE(seat->lent) == mm;
}

/* True if the core has a copy of a top-level entry that Linux has removed. */
static bool has_stale_copy(struct decouple_seat *seat, struct mm_struct *mm)
{
	unsigned long bits, word, bit;

	for (word = 0; word < ARRAY_SIZE(seat->link->copied); word++) {
		bits = READ_ONCE(seat->link->copied[word]);
		for_each_set_bit(bit, &bits, BITS_PER_LONG)
			if (!(pgd_flags(READ_ONCE(mm->pgd[word * BITS_PER_LONG + bit])) &
			      _PAGE_PRESENT))
				return true;
	}
	return false;
}

/* A broadcast occupies the cores of other programs, too. So it is only for threads that compute. */
static bool wants_broadcast(struct mm_struct *mm)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	bool computes = false;

	for_each_decouple_seat(seat, core) {
		if (!uses(seat, mm))
			continue;
		if (has_stale_copy(seat, mm))
			return false;
		computes |= decouple_has_core(seat);
	}
	return computes;
}

static void interrupt_cores(struct mm_struct *mm)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned int first = nr_cpu_ids, last = 0;
	u64 begin = READ_ONCE(decouple_logs) ? rdtsc() : 0;

	for_each_decouple_seat(seat, core) {
		if (!uses(seat, mm))
			continue;
		/* keep.c counts the pages that reclaim takes. */
		if (decouple_has_core(seat) && !current->reclaim_state)
			decouple_count_interruption(seat, current->mm == mm ?
						    DECOUPLE_BY_OWN_THREAD : DECOUPLE_BY_OTHER_PROCESS);
		decouple_ask(seat, MK_LINK_FLUSH);
		first = min(first, core->number);
		last = core->number;
	}
	for (; first <= last; first++) {
		seat = decouple_cores[first].seats;
		if (!seat || !uses(seat, mm))
			continue;
		decouple_await(seat);
		if (begin && decouple_is_logged(seat))
			decouple_log_flush(seat, mm, begin);
	}
}

static void invalidate(struct mmu_notifier *notifier, struct mm_struct *mm,
		       unsigned long start, unsigned long end)
{
	u32 pcid = decouple_pcid(notifier);

	/* Read `lent` and `copied` after the change of the page tables: see decouple_lend(). */
	smp_mb();
	if (pcid && wants_broadcast(mm))
		decouple_broadcast(pcid, start, end);
	else
		interrupt_cores(mm);
}

/* Linux frees the page tables next, and does not call invalidate() for this address space any more. */
static void released(struct mmu_notifier *notifier, struct mm_struct *mm)
{
	/* As in invalidate(). */
	smp_mb();
	interrupt_cores(mm);
}

static struct mmu_notifier *make(struct mm_struct *mm)
{
	struct watch *watch = kzalloc(sizeof(*watch), GFP_KERNEL_ACCOUNT);
	int number;

	if (!watch)
		return ERR_PTR(-ENOMEM);
	if (decouple_broadcast_pages) {
		number = ida_alloc_max(&pcids, LAST_PCID - 1, GFP_KERNEL);
		if (number < 0) {
			kfree(watch);
			return ERR_PTR(-ENOMEM);
		}
		watch->pcid = LAST_PCID - number;
	}
	return &watch->notifier;
}

static void destroy(struct mmu_notifier *notifier)
{
	struct watch *watch = container_of(notifier, struct watch, notifier);

	if (watch->pcid)
		ida_free(&pcids, LAST_PCID - watch->pcid);
	kfree(watch);
}

static const struct mmu_notifier_ops operations = {
	.arch_invalidate_secondary_tlbs	= invalidate,
	.release			= released,
	.alloc_notifier			= make,
	.free_notifier			= destroy,
};

/**
 * decouple_watch() - have compute cores informed when an address space loses pages
 * @mm: the address space
 *
 * Return: a notifier, which the caller must release with mmu_notifier_put() when the thread is no
 * longer decoupled; or an error pointer.
 */
struct mmu_notifier *decouple_watch(struct mm_struct *mm)
{
	return mmu_notifier_get(&operations, mm);
}

void decouple_flush_exit(void)
{
	mmu_notifier_synchronize();
}
