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
#include <linux/kprobes.h>
#include <linux/mm.h>
#include <linux/rmap.h>
#include <linux/sched/signal.h>
#include "memory.h"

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
static int reclaim_passed(struct kprobe *probe, struct pt_regs *regs)
{
#ifdef VMPRESSURE_TAKES_ORDER
	unsigned long scanned = regs->r8, reclaimed = regs->r9;
#else
	unsigned long scanned = regs->cx, reclaimed = regs->r8;
#endif

	if (reclaimed * 2 < scanned)
		WRITE_ONCE(pressure_ends, get_jiffies_64() + HZ);
	return 0;
}

static struct kprobe pressure = { .symbol_name = "vmpressure", .pre_handler = reclaim_passed };

/* True if current reclaims or compacts for an allocation, and memory is short. */
static bool is_in_need(void)
{
	return current->flags & PF_MEMALLOC &&
	       (!pressure.addr || time_before64(get_jiffies_64(), READ_ONCE(pressure_ends)));
}

/*
 * True if the process itself asked for the change by a system call. Reclaim that runs in the
 * process because it needs memory (PF_MEMALLOC) does not count.
 */
static bool is_own_wish(struct mm_struct *mm)
{
	return current->mm == mm && !(current->flags & PF_MEMALLOC);
}

static unsigned long return_zero(void)
{
	return 0;
}

/* Skips the probed function, which is about to begin: it returns 0. */
static int refuse(struct pt_regs *regs)
{
	regs->ip = (unsigned long)return_zero;
	return 1;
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
static int page_wanted(struct pt_regs *regs, bool is_optional)
{
	struct mm_struct *mm = ((struct vm_area_struct *)regs->si)->vm_mm;
	struct decouple_seat *seat = live_seat(mm);

	if (!seat || is_own_wish(mm) || is_lost((struct folio *)regs->di))
		return 0;
	if (is_optional && !(regs->cx & TTU_RMAP_LOCKED) && !is_in_need())
		return refuse(regs);
	if (current->reclaim_state)
		decouple_count_interruption(seat, DECOUPLE_BY_RECLAIM);
	return 0;
}

/* Beside reclaim, khugepaged and DAMON can do without. Truncation, which cannot, sets TTU_SYNC. */
static int unmap_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	return page_wanted(regs, current->reclaim_state ||
				 (current->flags & PF_KTHREAD && !(regs->cx & TTU_SYNC)));
}

static int migration_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	/* Spare the pages of other processes the search among the compactors. */
	if (!live_seat(((struct vm_area_struct *)regs->si)->vm_mm))
		return 0;
	return page_wanted(regs, current->reclaim_state || is_compacting());
}

/* khugepaged's scan of one page table has the VMA second, and returns 0 if it fails. */
static int huge_page_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	struct mm_struct *mm = ((struct vm_area_struct *)regs->si)->vm_mm;

	return live_seat(mm) && !is_own_wish(mm) ? refuse(regs) : 0;
}

/* unsigned long change_prot_numa(struct vm_area_struct *, ...): returns the changed pages */
static int faults_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	return live_seat(((struct vm_area_struct *)regs->di)->vm_mm) ? refuse(regs) : 0;
}

static unsigned long return_one(void)
{
	return 1;
}

/*
 * int pmdp_clear_flush_young(struct vm_area_struct *, ...) tells reclaim whether a huge page was
 * used. Its flush takes no right away. A page that stays in any case may count as used.
 */
static int mark_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	if (!live_seat(((struct vm_area_struct *)regs->di)->vm_mm) || is_in_need())
		return 0;
	regs->ip = (unsigned long)return_one;
	return 1;
}

static struct kprobe probes[] = {
	{ .pre_handler = huge_page_wanted },
	{ .symbol_name = "try_to_unmap_one", .pre_handler = unmap_wanted },
	{ .symbol_name = "try_to_migrate_one", .pre_handler = migration_wanted },
	{ .symbol_name = "change_prot_numa", .pre_handler = faults_wanted },
	{ .symbol_name = "pmdp_clear_flush_young", .pre_handler = mark_wanted },
};

/* Installs the probes. Each works on its own, so the others help even if Linux lacks a function. */
void decouple_keep_pages(void)
{
	unsigned int i;

	probes[0].symbol_name = decouple_either("collapse_single_pmd", "hpage_collapse_scan_pmd");
	decouple_probe(&pressure, "reclaim interrupts compute cores even if it has other pages");
	for (i = 0; i < ARRAY_SIZE(probes); i++)
		decouple_divert(&probes[i], "Linux may interrupt compute cores for pages");
}

void decouple_keep_pages_no_more(void)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(probes); i++)
		if (probes[i].addr)
			unregister_kprobe(&probes[i]);
	if (pressure.addr)
		unregister_kprobe(&pressure);
}
