// SPDX-License-Identifier: GPL-2.0
/*
 * Reclaim, compaction, khugepaged and NUMA balancing unmap pages that no program asked them to
 * unmap, and each such page interrupts the cores that may use it. Probes prevent this for
 * processes with decoupled threads: to Linux it looks as if the pages could not be unmapped.
 * No page is locked or pinned.
 *
 * Survival comes before silence. Reclaim gets its pages as soon as it finds too few others, and
 * all other callers always do: the program's own calls, truncation, the unplugging of memory.
 */
#include <linux/mm.h>
#include <linux/rmap.h>
#include <linux/sched/signal.h>
#include "compat/hook.h"
#include "memory.h"

/* Linux's scans return so long after the last round of the monitor. */
#define SCAN_DELAY	(2 * HZ)

/*
 * The tasks that compact now. A task that finds no room here, or that began before the module's
 * start, gets its pages.
 */
static struct task_struct *compactors[MK_MAX_CORES];

static void replace_compactor(struct task_struct *old, struct task_struct *new)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(compactors); i++)
		if (READ_ONCE(compactors[i]) == old && cmpxchg(&compactors[i], old, new) == old)
			return;
}

void decouple_compaction_begins(void *data)
{
	replace_compactor(NULL, current);
}

void decouple_compaction_ends(void *data)
{
	replace_compactor(current, NULL);
}

static bool is_compacting(void)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(compactors); i++)
		if (READ_ONCE(compactors[i]) == current)
			return true;
	return false;
}

/* Until this time in jiffies, reclaim may take any page. */
static u64 pressure_ends;

/* The seat of a decoupled thread of @mm that is neither stopped nor frozen, or NULL. */
static struct decouple_seat *live_seat(struct mm_struct *mm)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	struct task_struct *task;

	for_each_decouple_seat(seat, core) {
		/* A thread gives its seat up before it ends, and probes are not preempted. */
		task = READ_ONCE(seat->mm) == mm ? READ_ONCE(seat->task) : NULL;
		if (task && !task_is_stopped_or_traced(task) && !cgroup_task_frozen(task))
			return seat;
	}
	return NULL;
}

/*
 * void vmpressure(gfp_t, struct mem_cgroup *, bool tree, unsigned long scanned, reclaimed) gets
 * the yield of each pass of reclaim, except of one that an administrator has asked for.
 */
static void *reclaim_passed(struct decouple_hook *hook, const struct pt_regs *regs)
{
#ifdef VMPRESSURE_TAKES_ORDER
	unsigned long scanned = regs->r8, reclaimed = regs->r9;
#else
	unsigned long scanned = regs->cx, reclaimed = regs->r8;
#endif

	if (reclaimed * 2 < scanned)
		WRITE_ONCE(pressure_ends, get_jiffies_64() + HZ);
	return NULL;
}

static struct decouple_hook pressure = { "vmpressure", reclaim_passed, .only_watches = true };

/* True if current reclaims or compacts for an allocation, and memory is short. */
static bool is_in_need(void)
{
	return current->flags & PF_MEMALLOC &&
	       (!pressure.is_enabled || time_before64(get_jiffies_64(), READ_ONCE(pressure_ends)));
}

/*
 * True if the process itself asked for the change by a system call. Reclaim that runs in the
 * process because it needs memory (PF_MEMALLOC) does not count.
 */
static bool is_own_request(struct mm_struct *mm)
{
	return current->mm == mm && !(current->flags & PF_MEMALLOC);
}

/* Runs in the place of a function that is refused. */
static unsigned long return_zero(void)
{
	return 0;
}

/*
 * True for a page with a hardware error. The flag TTU_HWPOISON does not tell: Linux omits it for
 * a page that it can read from a file again, and when it splits a huge page.
 */
static bool is_lost(struct folio *folio)
{
	return folio_test_hwpoison(folio) ||
	       (folio_test_large(folio) && folio_test_has_hwpoisoned(folio));
}

/*
 * bool try_to_..._one(struct folio *, struct vm_area_struct *, unsigned long address, void *flags)
 * @is_optional: the caller can do without the page. The split of a huge page (TTU_RMAP_LOCKED) is
 * never refused, because it frees the parts that the program has given back.
 */
static void *page_wanted(const struct pt_regs *regs, bool is_optional)
{
	struct mm_struct *mm = ((struct vm_area_struct *)regs->si)->vm_mm;
	struct decouple_seat *seat = live_seat(mm);

	if (!seat || is_own_request(mm) || is_lost((struct folio *)regs->di))
		return NULL;
	if (is_optional && !(regs->cx & TTU_RMAP_LOCKED) && !is_in_need())
		return return_zero;
	if (current->reclaim_state)
		decouple_count_interruption(seat, DECOUPLE_BY_RECLAIM);
	return NULL;
}

/* Beside reclaim, khugepaged and DAMON can do without. Truncation, which cannot, sets TTU_SYNC. */
static void *unmap_wanted(struct decouple_hook *hook, const struct pt_regs *regs)
{
	return page_wanted(regs, current->reclaim_state ||
				 (current->flags & PF_KTHREAD && !(regs->cx & TTU_SYNC)));
}

static void *migration_wanted(struct decouple_hook *hook, const struct pt_regs *regs)
{
	/* Spare the pages of other processes the search among the compactors. */
	if (!live_seat(((struct vm_area_struct *)regs->si)->vm_mm))
		return NULL;
	return page_wanted(regs, current->reclaim_state || is_compacting());
}

/*
 * khugepaged's scan of one page table has the VMA second, and returns 0 if it fails. The address
 * comes third, or first in the kernels that pass no mm.
 */
static void *huge_page_wanted(struct decouple_hook *hook, const struct pt_regs *regs)
{
	struct vm_area_struct *vma = (struct vm_area_struct *)regs->si;
	struct decouple_seat *seat = live_seat(vma->vm_mm);

	if (!seat || is_own_request(vma->vm_mm))
		return NULL;
	decouple_merge_later(seat, vma, regs->di == (unsigned long)vma->vm_mm ? regs->dx : regs->di);
	return return_zero;
}

static unsigned long return_one(void)
{
	return 1;
}

/*
 * int pmdp_clear_flush_young(struct vm_area_struct *, ...) tells reclaim whether a huge page was
 * used. Its flush takes no right away. A page that stays in any case may count as used.
 */
static void *mark_wanted(struct decouple_hook *hook, const struct pt_regs *regs)
{
	if (!live_seat(((struct vm_area_struct *)regs->di)->vm_mm) || is_in_need())
		return NULL;
	return return_one;
}

static struct decouple_hook hooks[] = {
	{ "collapse_single_pmd", huge_page_wanted },
	{ "try_to_unmap_one", unmap_wanted },
	{ "try_to_migrate_one", migration_wanted },
	{ "pmdp_clear_flush_young", mark_wanted },
};

/* Installs the hooks. Each works on its own, so the others help even if Linux lacks a function. */
void decouple_keep_pages(void)
{
	unsigned int i;

	if (decouple_add_hook(&pressure))
		decouple_enable_hook(&pressure);
	for (i = 0; i < ARRAY_SIZE(hooks); i++)
		if (decouple_add_hook(&hooks[i]))
			decouple_enable_hook(&hooks[i]);
}

static void __maybe_unused put_off(unsigned long *next_scan)
{
	unsigned long earliest = jiffies + SCAN_DELAY;

	if (time_before(READ_ONCE(*next_scan), earliest))
		WRITE_ONCE(*next_scan, earliest);
}

/* Keeps Linux's periodic scans off the address space of @seat for now. decouple_lock is held. */
void decouple_put_off_scans(struct decouple_seat *seat)
{
	if (!seat->mm)
		return;
#ifdef CONFIG_NUMA_BALANCING
	put_off(&seat->mm->numa_next_scan);
#endif
#if defined(CONFIG_SCHED_MM_CID) && defined(HAS_MM_CID_SCAN)
	/* This scan of all CPUs only compacts rseq's ids, and would delay the thread's next call. */
	put_off(&seat->mm->mm_cid_next_scan);
#endif
}
