// SPDX-License-Identifier: GPL-2.0
/*
 * Address spaces: each mm has a Task of the microkernel, with copies of the mm's entries.
 *
 * After a fault the thread notes the new entries, and its next resume takes them along as a map
 * item. A flush copies the entries of its range again, and removes the pages that have none. So
 * the Task loses only what Linux has taken away.
 *
 * No copy of an old entry reaches the Task after the flush of that entry. A resume's item is made
 * in a reading (os-mk.h), and the flush waits for the reading and for the item. All other items are
 * made and applied under the context's lock, which the flush takes.
 */

#include <linux/export.h>
#include <linux/mm.h>
#include <linux/sched.h>
#include <linux/spinlock.h>
#include <linux/swap.h>
#include <asm/mk.h>
#include <asm/mmu_context.h>
#include <asm/tlbflush.h>
#include "decouple/account.h"
#include "run.h"

/* A page that only the Task lacks is mapped with its neighbours, because a trap costs as much as they. */
#define NEIGHBOURHOOD	(64 * PAGE_SIZE)

static int __init space_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu) {
		struct page *page = alloc_pages_node(cpu_to_node(cpu), GFP_KERNEL | __GFP_NOFAIL, 0);

		mk_vcpu_of(cpu)->mk_words = page_to_phys(page);
	}
	return 0;
}
early_initcall(space_init);

unsigned int mk_pte_rights(pte_t pte)
{
	unsigned long val = pte_val(pte);
	unsigned int rights = MK_MAP_READ;

	if (!(val & _PAGE_PRESENT) || !(val & _PAGE_USER))
		return 0;
	/* The first write to a clean page must fault, so that Linux marks the page dirty. */
	if ((val & _PAGE_RW) && (val & _PAGE_DIRTY))
		rights |= MK_MAP_WRITE;
	if (val & _PAGE_EXEC)
		rights |= MK_MAP_EXEC;
	return rights | (val & _PAGE_KEY) >> (_PAGE_KEY_SHIFT - MK_MAP_KEY_SHIFT);
}

/* True if a flush leaves the page in the Task. The next access to an old page must fault and mark it. */
static bool stays(pte_t pte)
{
	return (pte_val(pte) & _PAGE_READ) == _PAGE_READ;
}

/* The MK_MAP_* flags for the entry @value at @place. trap.c maps the memory of devices. */
static unsigned int flags_of(pte_t *place, pte_t value, bool is_flush)
{
	unsigned int rights = mk_is_memory(pte_pfn(value)) ? mk_pte_rights(value) : 0;

	if (is_flush)
		return rights && stays(value) ? rights : MK_MAP_UNMAP;
	return rights && mk_mark_accessed(place, value) ? rights : 0;
}

/* Most entries differ from the one before only by their frames. */
static void copy_entries(u64 *word, pte_t *place, unsigned long pages, bool is_flush)
{
	unsigned long last = ~0UL, flags = 0, i;

	for (i = 0; i < pages; i++) {
		unsigned long value = READ_ONCE(place[i].pte), frame = value & PTE_PFN_MASK;

		if (unlikely(value - frame != last)) {
			flags = flags_of(place + i, __pte(value), is_flush);
			last = !value || (stays(__pte(value)) && !pte_special(__pte(value))) ?
				value - frame : ~0UL;
		}
		word[i] = frame | flags;
	}
}

/*
 * Makes @item for the entries from @start on: up to @end or the end of their page table, or for the
 * huge page there. Only a flush removes pages. Returns false if the item would do nothing.
 */
static __always_inline bool make_item(struct mm_struct *mm, unsigned long start, unsigned long end,
				      bool is_flush, struct mk_map_item *item)
{
	struct mk_entry entry = mk_find_entry(mm, start);

	end = pmd_addr_end(start, end);
	*item = (struct mk_map_item) { .address = start, .size = end - start };
	if (entry.size == PAGE_SIZE && item->size > PAGE_SIZE) {
		item->offset = mk_this_vcpu()->mk_words;
		item->flags = MK_MAP_EACH;
		copy_entries(__va(item->offset), entry.place, PHYS_PFN(item->size), is_flush);
		return true;
	}
	item->flags = flags_of(entry.place, entry.value, is_flush);
	if (item->flags & MK_MAP_READ) {
		item->address = start & -entry.size;
		item->size = entry.size;
		item->offset = pte_val(entry.value) & PTE_PFN_MASK;
	}
	return item->flags;
}

/*
 * Copies the first entries of [@start, @end) to the Task at once. Returns the address from which to
 * go on, or 0 if there is no Task or it gets no more page tables.
 */
static unsigned long copy_some(struct mm_struct *mm, unsigned long start, unsigned long end,
			       bool is_flush)
{
	struct mk_map_item *item;

	guard(spinlock_irqsave)(&mm->context.lock);
	item = mk_this_vcpu()->items;
	if (!mm->context.task)
		return 0;
	if (make_item(mm, start, end, is_flush, item)) {
		if (mk_apply_items(mm, 1))
			return 0;
		mk_shadow_map(mm, item);
	}
	return item->address + item->size;
}

/* The first page of [@start, @end) that a flush leaves in the Task, or @end. */
static unsigned long next_staying(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	while (start < end) {
		struct mk_entry entry;
		unsigned long pages, i;

		guard(irqsave)();
		entry = mk_find_entry(mm, start);
		if (stays(entry.value))
			return start;
		if (entry.size != PAGE_SIZE) {
			start = ALIGN(start + 1, entry.size);
			continue;
		}
		pages = PHYS_PFN(pmd_addr_end(start, end) - start);
#pragma GCC unroll 4
		for (i = 1; i < pages; i++)
			if (unlikely(pte_val(entry.place[i])) && stays(READ_ONCE(entry.place[i])))
				return start + PFN_PHYS(i);
		start += PFN_PHYS(pages);
	}
	return end;
}

void mk_fill_task(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	do
		start = copy_some(mm, start, end, false);
	while (start && start < end);
}

/* Makes room for another note. */
static void note_elsewhere(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	struct thread_struct *thread = &current->thread;

	/* More than a resume can take along */
	if ((start ^ (end - 1)) & PMD_MASK) {
		mk_fill_task(mm, start, end);
		return;
	}
	if (thread->noted_end)
		copy_some(mm, thread->noted_start, thread->noted_end, false);
	thread->noted_start = start;
	thread->noted_end = end;
}

void mk_note_fault(struct mm_struct *mm, unsigned long address, unsigned int pages)
{
	struct thread_struct *thread = &current->thread;
	unsigned long start = address & PAGE_MASK, end = start + PFN_PHYS(pages);
	unsigned long first = min(start, thread->noted_start), last = max(end, thread->noted_end);

	if (unlikely(mm != current->mm || current->reclaim_state || thread->compacts)) {
		/* The program has not asked for these pages, so old ones stay old. */
		copy_some(mm, start, end, true);
	} else if (thread->noted_end && !((first ^ (last - 1)) & PMD_MASK) &&
		   start < thread->noted_end + NEIGHBOURHOOD && thread->noted_start < end + NEIGHBOURHOOD) {
		/* A fault notes its own page again, and a file's pages can have gaps. */
		thread->noted_start = first;
		thread->noted_end = last;
	} else {
		note_elsewhere(mm, start, end);
	}
}

void mk_note_lack(unsigned long address)
{
	mk_note_fault(current->mm, ALIGN_DOWN(address, NEIGHBOURHOOD), PHYS_PFN(NEIGHBOURHOOD));
}

/*
 * x86 marks a clean entry as dirty at its first write, without a fault. For shared memory the mark
 * only decides whether a clean page goes to swap. Otherwise it is set at once. The table is locked.
 */
void mk_note_entries(struct vm_area_struct *vma, unsigned long address, pte_t *ptep,
		     unsigned int pages)
{
	struct thread_struct *thread = &current->thread;
	unsigned int i;

	if (unlikely(pte_write(*ptep) && !pte_dirty(*ptep)) && vma->vm_flags & VM_SHARED &&
	    vma_is_shmem(vma) && (!total_swap_pages || folio_test_dirty(page_folio(pte_page(*ptep)))))
		for (i = 0; i < pages; i++)
			set_pte(ptep + i, __pte(pte_val(ptep[i]) | _PAGE_DIRTY));
	/* The next pages of a file, in the same page table */
	if (address == thread->noted_end && address & ~PMD_MASK && vma->vm_mm == current->mm)
		thread->noted_end += PFN_PHYS(pages);
	else
		mk_note_fault(vma->vm_mm, address, pages);
}

static __always_inline void note_use(struct mm_struct *mm)
{
	/* The mm's other threads read this cache line. */
	if (READ_ONCE(mm->context.used) != jiffies)
		WRITE_ONCE(mm->context.used, jiffies);
}

void mk_take_item(struct task_struct *me, struct mk_vcpu_state *vcpu)
{
	struct thread_struct *thread = &me->thread;
	struct mm_struct *mm = me->mm;
	bool is_nested = mk_begin_reading();

	if (make_item(mm, thread->noted_start, thread->noted_end, false, vcpu->items)) {
		mk_shadow_map(mm, vcpu->items);
		WRITE_ONCE(vcpu->item_count, 1);
	}
	mk_end_reading(is_nested);
	thread->noted_end = 0;
	mk_expect_tables(me, thread->noted_start);
	note_use(mm);
}

/* A note that finds no Task or no page table stays for the resume, which can get both. */
void mk_apply_note(struct task_struct *me)
{
	struct thread_struct *thread = &me->thread;

	if (!thread->noted_end || !copy_some(me->mm, thread->noted_start, thread->noted_end, false))
		return;
	thread->noted_end = 0;
	note_use(me->mm);
}

/* Waits for the readings that may have met old entries, and for the items that they have made. */
static void wait_for_readings(struct mm_struct *mm)
{
	unsigned int cpu;

	for_each_cpu(cpu, mm_cpumask(mm)) {
		struct mk_vcpu_state *vcpu = mk_vcpu_of(cpu);
		u64 readings;

		/* A reading that begins later finds this flag. */
		smp_store_mb(per_cpu(mk_known_pages_are_stale, cpu), true);
		/* A reading ends after it has counted its item. */
		readings = smp_load_acquire(&vcpu->mk_readings);
		while (readings & 1 && smp_load_acquire(&vcpu->mk_readings) == readings)
			cpu_relax();
		while (READ_ONCE(vcpu->item_count))
			cpu_relax();
	}
}

void mk_flush_mm(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	u64 begin = 0;

	end = min(PAGE_ALIGN(end), MK_USER_END);
	start &= PAGE_MASK;
	/* The caller has changed the entries. Pairs with mk_begin_reading(). */
	smp_mb();
	wait_for_readings(mm);
	if (!READ_ONCE(mm->context.task))
		return;
	if (arch_keeps_pages(mm) && current->reclaim_state)
		decouple_count_reclaim(mm);
	if (unlikely(READ_ONCE(decouple_logs)) && arch_keeps_pages(mm))
		begin = mk_rdtsc();
	while (start < end) {
		unsigned long next = next_staying(mm, start, end);

		if (next == start) {
			start = copy_some(mm, start, end, true);
			if (start)
				continue;
			/* The pages that have found no table come back by faults. */
			start = next;
			next = end;
		}
		mk_space_unmap(mm, start, next);
		start = next;
	}
	if (unlikely(begin))
		decouple_log_flushes(mm, begin);
}
EXPORT_SYMBOL_GPL(mk_flush_mm);

/*
 * fork() write-protects the private memory of the parent, and then flushes the parent's whole
 * address space. That would copy the entries of all mapped files. So this function flushes only the
 * memory that fork() has changed, and the full flush that follows is skipped (flush_tlb_mm()).
 */
int arch_dup_mmap(struct mm_struct *oldmm, struct mm_struct *mm)
{
	VMA_ITERATOR(vmi, oldmm, 0);
	struct vm_area_struct *vma;

	for_each_vma(vmi, vma)
		if (vma->vm_flags & VM_WRITE && is_cow_mapping(vma->vm_flags))
			mk_flush_mm(oldmm, vma->vm_start, vma->vm_end);
	mm->context.keys = oldmm->context.keys;
	mm->context.execute_only_key = oldmm->context.execute_only_key;
	current->thread.forked = oldmm;
	return 0;
}

void flush_tlb_mm(struct mm_struct *mm)
{
	if (current->thread.forked == mm) {
		current->thread.forked = NULL;
		mk_check_forked(mm);
		return;
	}
	mk_flush_mm(mm, 0, MK_USER_END);
}

static bool keeps_marks(struct vm_area_struct *vma)
{
	return arch_keeps_pages(vma->vm_mm) && decouple_spares(vma->vm_mm);
}

/*
 * A page is marked as accessed only at a fault, and pages that the Task has do not fault. So
 * when the mark is cleared, the page is unmapped in the Task, and the next access faults and
 * sets the mark again. Pages of decoupled processes stay mapped and keep their mark, whatever
 * their age, until reclaim needs them.
 */
static bool test_and_clear_young(struct vm_area_struct *vma, unsigned long address,
				 pte_t *entry, unsigned long size)
{
	pte_t pte = ptep_get(entry);

	if (!pte_young(pte))
		return false;
	if (!keeps_marks(vma)) {
		set_pte(entry, pte_mkold(pte));
		mk_flush_mm(vma->vm_mm, address, address + size);
	}
	return true;
}

int ptep_test_and_clear_young(struct vm_area_struct *vma, unsigned long address,
			      pte_t *ptep)
{
	return test_and_clear_young(vma, address, ptep, PAGE_SIZE);
}

int ptep_clear_flush_young(struct vm_area_struct *vma, unsigned long address,
			   pte_t *ptep)
{
	return keeps_marks(vma) || ptep_test_and_clear_young(vma, address, ptep);
}

int pmdp_test_and_clear_young(struct vm_area_struct *vma, unsigned long address,
			      pmd_t *pmdp)
{
	return test_and_clear_young(vma, address, (pte_t *)pmdp, PMD_SIZE);
}

int pmdp_clear_flush_young(struct vm_area_struct *vma, unsigned long address,
			   pmd_t *pmdp)
{
	return keeps_marks(vma) || pmdp_test_and_clear_young(vma, address, pmdp);
}
