// SPDX-License-Identifier: GPL-2.0
/*
 * munmap() while decoupled threads of the process compute. It does not interrupt them: a
 * compute core may use the old translations until its thread next traps. Until then the
 * unmapped pages are not freed, and their addresses are not used again.
 *
 * munmap() removes the page table entries at once, and returns. References keep the pages,
 * and mmap() looks for addresses below the unmapped ones. The unmapped areas wait in two
 * batches, an older and a younger one. When a batch becomes the older one, all threads that
 * compute are noted, because their cores may still use its pages. When each of these
 * threads has trapped, the batch is freed, and the younger one takes its place. If memory is
 * short, or a program maps something at these very addresses, the cores are interrupted
 * after all.
 *
 * Other changes (mprotect(), MADV_DONTNEED, mmap() over a mapping) are complete on all
 * cores when the call returns, as on any Linux.
 */
#include <linux/memcontrol.h>
#include <linux/mm.h>
#include <linux/page_counter.h>
#include <linux/shrinker.h>
#include <linux/slab.h>
#include <linux/smp.h>
#include <linux/vmstat.h>
#include <asm/tlb.h>
#include "decouple.h"

/* One page full of folios to which this file holds references. */
struct held {
	struct held *next;
	unsigned long count;
	struct folio *folios[PAGE_SIZE / sizeof(void *) - 2];
};

struct batch {
	unsigned long start, end;	/* the range that contains all its addresses */
	unsigned long pages;
	struct held *held;
};

/* The unmapped areas of one mm that wait to be freed. */
struct decouple_unmapped {
	struct list_head all;
	struct mm_struct *mm;
	struct mem_cgroup *group;	/* the cgroup that pays for the pages */
	/* Threads that may still use `older` have awaited_by set (struct decouple_seat). */
	struct batch younger, older;
};

/* Guards all data of this file and mm->context.unmaps_later. Taken before decouple_lock. */
static DEFINE_SPINLOCK(unmapped_lock);
static LIST_HEAD(all_unmapped);
/* Frees the waiting areas when memory is short. */
static struct shrinker *unmapped_shrinker;

static bool computes(struct decouple_seat *seat, struct mm_struct *mm)
{
	lockdep_assert_held(&decouple_lock);
	return seat->task && seat->away && seat->task->mm == mm;
}

/* True if a decoupled thread of @mm computes, not counting the caller. */
static bool others_compute(struct mm_struct *mm)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long flags;
	bool found = false;

	if (!atomic_read(&mm->context.decoupled))
		return false;
	spin_lock_irqsave(&decouple_lock, flags);
	for_each_decouple_seat(seat, core)
		found |= seat->task != current && computes(seat, mm);
	spin_unlock_irqrestore(&decouple_lock, flags);
	return found;
}

/*
 * Notes all threads that compute in @u->mm. (A seat that is still noted for another mm has
 * a new thread now, so its old thread has trapped, and the note can be replaced.)
 */
static void await_threads(struct decouple_unmapped *u)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	for_each_decouple_seat(seat, core) {
		if (!computes(seat, u->mm))
			continue;
		seat->awaited_by = u;
		seat->awaited = seat->returns;
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
}

/*
 * True if each noted thread has trapped since. Before such a thread continues, its core
 * drops the old translations.
 */
static bool all_trapped(struct decouple_unmapped *u)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (seat->awaited_by == u && seat->awaited == READ_ONCE(seat->returns))
			return false;
	return true;
}

static unsigned long lowest(struct decouple_unmapped *u)
{
	return min(u->older.start, u->younger.start);
}

static void begin(struct batch *batch)
{
	*batch = (struct batch) { .start = ULONG_MAX };
}

/* Empties @batch, and moves its folios to the list *@free. */
static void release(struct batch *batch, struct held **free)
{
	struct held **last = &batch->held;

	while (*last)
		last = &(*last)->next;
	*last = *free;
	*free = batch->held;
	begin(batch);
}

static void put_held(struct held *held)
{
	while (held) {
		struct held *next = held->next;

		while (held->count)
			folio_put(held->folios[--held->count]);
		free_page((unsigned long)held);
		held = next;
	}
}

static struct decouple_unmapped *find_unmapped(struct mm_struct *mm)
{
	struct decouple_unmapped *u;

	lockdep_assert_held(&unmapped_lock);
	list_for_each_entry(u, &all_unmapped, all)
		if (u->mm == mm)
			return u;
	return NULL;
}

static struct decouple_unmapped *make_unmapped(struct mm_struct *mm)
{
	struct decouple_unmapped *u;
	int node;

	u = kzalloc(sizeof(*u), GFP_NOWAIT | __GFP_NOWARN);
	if (!u)
		return NULL;
	u->mm = mm;
	begin(&u->older);
	begin(&u->younger);
	/* When a cgroup is short of memory, Linux calls only shrinkers with a bit set there. */
	u->group = get_mem_cgroup_from_mm(mm);
	for_each_online_node(node)
		set_shrinker_bit(u->group, node, unmapped_shrinker->id);
	list_add(&u->all, &all_unmapped);
	WRITE_ONCE(mm->context.unmaps_later, true);
	return u;
}

static void end_unmapped(struct decouple_unmapped *u)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (seat->awaited_by == u)
			seat->awaited_by = NULL;
	list_del(&u->all);
	WRITE_ONCE(u->mm->context.unmaps_later, false);
	mem_cgroup_put(u->group);
	kfree(u);
}

/*
 * Moves to *@free all folios that no core can use any more. Without @patience, interrupts
 * the cores that may still use some, and so frees everything.
 */
static void pass_on(struct decouple_unmapped *u, bool patience, struct held **free)
{
	lockdep_assert_held(&unmapped_lock);
	/* Any unmap without MK_UNMAP_LATER also completes all deferred ones, even of no pages. */
	if (!patience)
		mk_flush_mm(u->mm, lowest(u), lowest(u) + PAGE_SIZE);
	while (lowest(u) != ULONG_MAX && (!patience || all_trapped(u))) {
		release(&u->older, free);
		u->older = u->younger;
		begin(&u->younger);
		await_threads(u);
	}
	if (lowest(u) == ULONG_MAX)
		end_unmapped(u);
}

static bool hold(struct batch *batch, struct folio *folio)
{
	struct held *held = batch->held;

	if (!held || held->count == ARRAY_SIZE(held->folios)) {
		held = (void *)__get_free_page(GFP_NOWAIT | __GFP_NOWARN);
		if (!held)
			return false;
		held->next = batch->held;
		held->count = 0;
		batch->held = held;
	}
	folio_get(folio);
	held->folios[held->count++] = folio;
	batch->pages += folio_nr_pages(folio);
	return true;
}

/* Other processes may use a file's pages, so no old translation may write to them. */
static bool is_anonymous(struct batch *unused, struct folio *folio)
{
	return folio_test_anon(folio);
}

/* True if @holds is true for the folios of all pages that @tlb is about to free. */
static bool holds_of_all(struct mmu_gather *tlb, struct batch *batch,
			 bool (*holds)(struct batch *batch, struct folio *folio))
{
	struct mmu_gather_batch *some = &tlb->local;
	unsigned int i;

	for (;; some = some->next) {
		for (i = 0; i < some->nr; i++) {
			struct encoded_page *page = some->encoded_pages[i];

			if (!holds(batch, page_folio(encoded_page_ptr(page))))
				return false;
			if (encoded_page_flags(page) & ENCODED_PAGE_BIT_NR_PAGES_NEXT)
				i++;
		}
		if (some == tlb->active)
			return true;
	}
}

/* Most pages that may wait: a quarter of the memory that the process could still get. */
static unsigned long room(struct mm_struct *mm)
{
	unsigned long pages = global_zone_page_state(NR_FREE_PAGES);
	struct mem_cgroup *own = get_mem_cgroup_from_mm(mm), *group;

	for (group = own; group; group = parent_mem_cgroup(group)) {
		unsigned long most = READ_ONCE(group->memory.max);

		pages = min(pages, most - min(most, page_counter_read(&group->memory)));
	}
	mem_cgroup_put(own);
	return pages / 4;
}

static void nothing(void *unused)
{
}

/**
 * decouple_unmap() - complete an munmap() without interrupting compute cores
 * @tlb: the unmapped pages, which still have their references
 *
 * Return: false if the caller must flush and free the pages in the usual way.
 */
bool decouple_unmap(struct mmu_gather *tlb)
{
	struct mm_struct *mm = tlb->mm;
	struct decouple_unmapped *u;
	struct held *free = NULL;

	if (tlb->vma_pfn || tlb->vma_huge || !others_compute(mm) ||
	    !holds_of_all(tlb, NULL, is_anonymous))
		return false;
	mk_unmap_later(mm, tlb->start, tlb->end);
	/* Make threads on Linux's own CPUs leave user mode: they return with new translations. */
	preempt_disable();
	smp_call_function_many(mm_cpumask(mm), nothing, NULL, true);
	preempt_enable();

	spin_lock(&unmapped_lock);
	u = find_unmapped(mm) ?: make_unmapped(mm);
	if (u) {
		struct batch *batch = &u->younger;
		bool held;

		batch->start = min(batch->start, tlb->start);
		batch->end = max(batch->end, tlb->end);
		held = holds_of_all(tlb, batch, hold);
		pass_on(u, held && u->older.pages + batch->pages <= room(mm), &free);
	}
	spin_unlock(&unmapped_lock);
	put_held(free);
	return u;
}

/* A thread of @mm has trapped. If it was the last noted one, free the older batch. */
void __decouple_pass_on(struct mm_struct *mm)
{
	struct decouple_unmapped *u;
	struct held *free = NULL;

	spin_lock(&unmapped_lock);
	u = find_unmapped(mm);
	if (u)
		pass_on(u, true, &free);
	spin_unlock(&unmapped_lock);
	put_held(free);
}

/* Returns the address below which mmap() looks for free addresses, instead of @base. */
unsigned long __decouple_mmap_base(unsigned long base)
{
	struct decouple_unmapped *u;

	spin_lock(&unmapped_lock);
	u = find_unmapped(current->mm);
	if (u)
		base = min(base, lowest(u));
	spin_unlock(&unmapped_lock);
	return base;
}

/*
 * A program is about to map something at @start. If unmapped areas wait there, interrupt the
 * cores now, so that all threads see the new mapping and not the old pages.
 */
void __decouple_claim(struct mm_struct *mm, unsigned long start, unsigned long size)
{
	struct decouple_unmapped *u;
	struct held *free = NULL;

	spin_lock(&unmapped_lock);
	u = find_unmapped(mm);
	if (u && start < max(u->older.end, u->younger.end) && start + size > lowest(u))
		pass_on(u, false, &free);
	spin_unlock(&unmapped_lock);
	put_held(free);
}

/* To call when the last thread has left @mm for good. */
void __decouple_end_unmapped(struct mm_struct *mm)
{
	struct decouple_unmapped *u;
	struct held *free = NULL;

	spin_lock(&unmapped_lock);
	u = find_unmapped(mm);
	if (u) {
		release(&u->older, &free);
		release(&u->younger, &free);
		end_unmapped(u);
	}
	spin_unlock(&unmapped_lock);
	put_held(free);
}

/* True if freeing the pages of @u helps @group, which is short of memory. */
static bool pays(struct decouple_unmapped *u, struct mem_cgroup *group)
{
	return !group || mem_cgroup_is_root(group) || u->group == group;
}

static unsigned long count_unmapped(struct shrinker *shrinker, struct shrink_control *control)
{
	struct decouple_unmapped *u;
	unsigned long pages = 0;

	spin_lock(&unmapped_lock);
	list_for_each_entry(u, &all_unmapped, all)
		if (pays(u, control->memcg))
			pages += u->older.pages + u->younger.pages;
	spin_unlock(&unmapped_lock);
	return pages;
}

/* The shrinker's scan: interrupts the cores and frees all pages that @control->memcg pays for. */
static unsigned long free_unmapped(struct shrinker *shrinker, struct shrink_control *control)
{
	struct decouple_unmapped *u, *next;
	struct held *free = NULL;
	unsigned long pages = 0;

	spin_lock(&unmapped_lock);
	list_for_each_entry_safe(u, next, &all_unmapped, all) {
		if (!pays(u, control->memcg))
			continue;
		pages += u->older.pages + u->younger.pages;
		pass_on(u, false, &free);
	}
	spin_unlock(&unmapped_lock);
	put_held(free);
	return pages;
}

static int __init unmap_init(void)
{
	unmapped_shrinker = shrinker_alloc(SHRINKER_MEMCG_AWARE | SHRINKER_NONSLAB,
					   "decouple-unmapped");
	if (!unmapped_shrinker)
		return -ENOMEM;
	unmapped_shrinker->count_objects = count_unmapped;
	unmapped_shrinker->scan_objects = free_unmapped;
	shrinker_register(unmapped_shrinker);
	return 0;
}
core_initcall(unmap_init);
