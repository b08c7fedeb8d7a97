// SPDX-License-Identifier: GPL-2.0
/*
 * Linux frees unmapped pages as soon as its own CPUs have dropped the translations. Linux does
 * not know compute cores as CPUs, so this notifier has them drop the translations, too, and
 * waits until they have done so.
 */
#include <linux/mmu_notifier.h>
#include <linux/slab.h>
#include "decouple.h"

static bool uses(struct decouple_core *core, struct mm_struct *mm)
{
	return core->seats && READ_ONCE(core->seats->lent) == mm;
}

static void invalidate(struct mmu_notifier *notifier, struct mm_struct *mm,
		       unsigned long start, unsigned long end)
{
	struct decouple_core *core;

	/* Read `lent` after the change of the page tables: see decouple_lend(). */
	smp_mb();
	for_each_decouple_core(core)
		if (uses(core, mm))
			decouple_ask(core->seats, MK_LINK_FLUSH);
	for_each_decouple_core(core)
		if (uses(core, mm))
			decouple_await(core->seats);
}

/* Linux frees the page tables next, and does not call invalidate() for this address space any more. */
static void released(struct mmu_notifier *notifier, struct mm_struct *mm)
{
	invalidate(notifier, mm, 0, ULONG_MAX);
}

static struct mmu_notifier *make(struct mm_struct *mm)
{
	return kzalloc(sizeof(struct mmu_notifier), GFP_KERNEL) ?: ERR_PTR(-ENOMEM);
}

static void destroy(struct mmu_notifier *notifier)
{
	kfree(notifier);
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
