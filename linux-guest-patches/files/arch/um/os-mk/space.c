// SPDX-License-Identifier: GPL-2.0
/*
 * Address spaces: each mm has a Task of the microkernel. After a fault, the page's entry is
 * copied to the Task with the next resume of the faulting thread. A flush removes entries from
 * the Task before it returns.
 */

#include <linux/export.h>
#include <linux/mm.h>
#include <linux/sched.h>
#include <linux/spinlock.h>
#include <asm/mk.h>
#include <asm/mmu_context.h>
#include <asm/tlbflush.h>
#include "os-mk.h"

/*
 * A page that only the Task lacks is mapped with its present neighbours, because a trap costs far
 * more than an entry. The entries in the NEAR bytes around the fault always fit into the map items.
 * Entries in the FAR bytes are added while there is room.
 */
#define NEAR	(MK_MAP_ITEMS * PAGE_SIZE)
#define FAR	(4 * NEAR)

/* Out of line, so that mk_note_fault() is fast for successive pages of a file. */
static noinline void note_elsewhere(struct thread_struct *thread, unsigned long address,
				    unsigned int pages)
{
	if (thread->noted_count == MK_NOTED_FAULTS)
		memmove(thread->noted, thread->noted + 1,
			sizeof(thread->noted[0]) * (MK_NOTED_FAULTS - 1));
	else
		thread->noted_count++;
	thread->noted[thread->noted_count - 1] = (struct mk_noted) {
		.address = address,
		.pages = pages,
	};
}

void mk_note_fault(struct mm_struct *mm, unsigned long address, unsigned int pages)
{
	struct thread_struct *thread = &current->thread;

	/* Another process's memory: its own threads will fault there. */
	if (mm != current->mm)
		return;
	address &= PAGE_MASK;
	if (thread->noted_count) {
		/* A file's pages are noted one by one, then the faulting one again: merge them. */
		struct mk_noted *noted = &thread->noted[thread->noted_count - 1];
		unsigned long behind = (address - noted->address) >> PAGE_SHIFT;

		if (behind <= noted->pages && noted->pages) {
			noted->pages = max(noted->pages, behind + pages);
			return;
		}
	}
	note_elsewhere(thread, address, pages);
}

void mk_note_lack(unsigned long address)
{
	note_elsewhere(&current->thread, address, 0);
}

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

pud_t *mk_find_giant(struct mm_struct *mm, unsigned long address)
{
	p4d_t p4d = READ_ONCE(*p4d_offset(pgd_offset(mm, address), address));
	pud_t *pud;

	if (!p4d_present(p4d))
		return NULL;
	pud = pud_offset(&p4d, address);
	return pud_leaf(READ_ONCE(*pud)) ? pud : NULL;
}

pte_t *mk_find_pte(struct mm_struct *mm, unsigned long address)
{
	pmd_t *pmd = mk_find_pmd(mm, address), table;

	if (!pmd)
		return (pte_t *)mk_find_giant(mm, address);
	if (!pmd_present(table = READ_ONCE(*pmd)))
		return NULL;
	return mk_pte_of(pmd, table, address);
}

unsigned int mk_add_items(struct mm_struct *mm, unsigned long start, unsigned long end,
			  struct mk_map_item *items, unsigned int n)
{
	struct mk_map_item *last = n ? &items[n - 1] : NULL;
	pmd_t *pmd = mk_find_pmd(mm, start), table;
	unsigned long size = PAGE_SIZE;
	pte_t *pte;

	if (!pmd) {
		pte = (pte_t *)mk_find_giant(mm, start);
		size = PUD_SIZE;
	} else {
		table = READ_ONCE(*pmd);
		pte = pmd_present(table) ? mk_pte_of(pmd, table, start) : NULL;
		if (pmd_leaf(table))
			size = PMD_SIZE;
	}
	if (!pte)
		return n;
	if (size != PAGE_SIZE) {
		start &= ~(size - 1);
		/* Neighbouring addresses lie in the same huge page: add it only once. */
		if (last && start - last->address < last->size)
			return n;
	}
	for (; start < end; start += size, pte++) {
		pte_t entry = READ_ONCE(*pte);
		unsigned int rights = mk_pte_rights(entry);
		u64 offset = (u64)pte_pfn(entry) << PAGE_SHIFT;

		if (!rights || !mk_is_memory(pte_pfn(entry)))
			continue;
		/* Mark mapped pages as accessed, because Linux does not see accesses to them. */
		if (!pte_young(entry) &&
		    cmpxchg(&pte->pte, pte_val(entry), pte_val(pte_mkyoung(entry))) != pte_val(entry))
			continue;
		if (last && last->flags == rights &&
		    last->address + last->size == start &&
		    last->offset + last->size == offset) {
			last->size += size;
			continue;
		}
		if (n == MK_MAP_ITEMS)
			break;
		last = &items[n++];
		*last = (struct mk_map_item) {
			.address = start,
			.offset = offset,
			.size = size,
			.flags = rights,
		};
	}
	return n;
}

unsigned int mk_take_items(struct mk_inflight *fl, struct task_struct *task,
			   struct mk_map_item *items)
{
	struct thread_struct *thread = &task->thread;
	struct mm_struct *mm = task->mm;
	unsigned int n = 0;

	if (!thread->noted_count)
		return 0;

	if (unlikely(!test_bit(fl->core, mm->context.item_cores)))
		set_bit(fl->core, mm->context.item_cores);
	WRITE_ONCE(fl->busy, 1);
	WRITE_ONCE(fl->mm, mm);
	WRITE_ONCE(mm->context.used, jiffies);
	/*
	 * Set `busy` before reading the entries. So mk_flush_mm() either sees `busy` and waits, or
	 * this function sees that the entry is gone.
	 */
	mb();
	/* Begin with the last fault, which the thread needs in order to continue. */
	while (thread->noted_count) {
		struct mk_noted *noted = &thread->noted[--thread->noted_count];
		unsigned long start = noted->address & ~(NEAR - 1);
		unsigned long end = start + NEAR;

		mk_items_taken(task, start);
		if (noted->pages) {
			start = noted->address;
			end = min(start + noted->pages * PAGE_SIZE, (start | ~PMD_MASK) + 1);
			n = mk_add_items(mm, start, end, items, n);
			continue;
		}
		n = mk_add_items(mm, start, end, items, n);
		/* First the higher addresses, as most programs go upwards. */
		n = mk_add_items(mm, end, ALIGN(end, FAR), items, n);
		n = mk_add_items(mm, ALIGN_DOWN(start, FAR), start, items, n);
	}
	mk_shadow_map(mm, items, n);
	return n;
}

void mk_inflight_publish(struct mk_inflight *fl)
{
	smp_store_release(&fl->busy, 0);
}

/*
 * Waits until all items that were made from old entries have been applied. Every flush comes
 * here, so the cost must not grow with cores that the process has never used.
 */
static void wait_for_items(struct mm_struct *mm)
{
	struct mk_inflight *fl;
	unsigned int core;

	for_each_set_bit(core, mm->context.item_cores, nr_cpu_ids) {
		fl = &mk_inflights[core];
		while (READ_ONCE(fl->mm) == mm && (READ_ONCE(fl->busy) || READ_ONCE(*fl->item_count)))
			cpu_relax();
	}
}

void mk_flush_mm(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	end = min(PAGE_ALIGN(end), MK_USER_END);
	start &= PAGE_MASK;
	if (start >= end)
		return;
	/* The caller has cleared the entries. Order that before the search for items. */
	mb();
	if (!READ_ONCE(mm->context.task))
		return;
	if (arch_keeps_pages(mm) && current->reclaim_state)
		decouple_count_reclaim(mm);
	wait_for_items(mm);
	/*
	 * To unmap a part of a huge page, the microkernel needs memory for a page table. Without
	 * memory, unmap the whole huge page: the rest comes back by faults.
	 */
	if (mk_space_unmap(mm, start, end) &&
	    mk_space_unmap(mm, start & PMD_MASK, ALIGN(end, PMD_SIZE)))
		panic("cannot unmap %lx..%lx", start, end);
}
EXPORT_SYMBOL_GPL(mk_flush_mm);

/*
 * fork() write-protects the private memory of the parent, and then flushes the parent's whole
 * address space. The parent would fault again for every page. So this function flushes only the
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
