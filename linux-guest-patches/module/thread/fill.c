// SPDX-License-Identifier: GPL-2.0
/*
 * Maps the rest of a small block of fresh memory that a thread has begun to fill. Each page would
 * otherwise cost a message to Linux, and a switch of tasks if the service core has other work.
 *
 * The context remembers the last few blocks in which its thread had faults. After enough faults in
 * one block it asks Linux's own fault handler for the other pages, as if the thread had written to
 * them.
 *
 * Invariant: the program reads the same values as without this file. Only anonymous pages that were
 * never used are filled, and these hold zeros either way. A userfaultfd could tell the difference,
 * so a thread that may have one gets no such pages. mincore() and the resident size do show them.
 */
#include <linux/bitops.h>
#include <linux/fdtable.h>
#include <linux/hash.h>
#include <linux/mm.h>
#include <linux/pgtable.h>
#include <linux/userfaultfd_k.h>
#include "thread.h"

#define FILL_PAGES	16
#define FILL_BYTES	(FILL_PAGES * PAGE_SIZE)
/* So many pages of a block must fault first. That limits the waste of a sparse program. */
#define FILL_AFTER	4

static int is_userfaultfd(const void *data, struct file *file, unsigned int fd)
{
	return !strcmp(file->f_path.dentry->d_name.name, "[userfaultfd]");
}

/* False if current may register a range with userfaultfd, which must find untouched pages empty. */
bool decouple_may_fill_blocks(void)
{
	return !iterate_fd(current->files, 0, is_userfaultfd, NULL);
}

/* Notes the page of the fault. True if the thread has just faulted on enough pages of its block. */
static bool is_begun(struct decouple_thread *t, unsigned long start)
{
	struct decouple_block *block = &t->blocks[hash_long(start, DECOUPLE_BLOCK_BITS)];

	if (block->start != start)
		*block = (struct decouple_block) { .start = start };
	block->faulted |= BIT((t->trap.address - start) / PAGE_SIZE);
	if (hweight16(block->faulted) < FILL_AFTER)
		return false;
	block->faulted = 0;
	return true;
}

/*
 * A bit for each page of the block that has never been used. A write fault on another page could
 * read swap, or copy a shared page and so interrupt the cores of other threads.
 */
static unsigned long unused_pages(struct mm_struct *mm, unsigned long start)
{
	unsigned long unused = 0;
	unsigned int i;
	pmd_t pmd;

	/* Linux waits for this CPU before it frees a table. The VMA's lock keeps the upper ones. */
	local_irq_disable();
	pmd = READ_ONCE(*pmd_offset(pud_offset(p4d_offset(pgd_offset(mm, start), start), start),
				    start));
	if (pmd_present(pmd) && !pmd_leaf(pmd))
		for (i = 0; i < FILL_PAGES; i++)
			if (pte_none(ptep_get(pte_offset_kernel(&pmd, start) + i)))
				unused |= BIT(i);
	local_irq_enable();
	return unused;
}

/**
 * decouple_fill_block() - map the neighbours of a fresh page that current has written to
 * @t: the context of current, whose fault has been handled
 * @vma: the locked VMA of the fault
 * @flags: the flags of the fault
 * @regs: the registers of current
 *
 * Return: 0, or VM_FAULT_COMPLETED if Linux has released the lock. No error concerns the thread,
 * which has not asked for these pages.
 */
vm_fault_t decouple_fill_block(struct decouple_thread *t, struct vm_area_struct *vma,
			       unsigned int flags, struct pt_regs *regs)
{
	unsigned long start = ALIGN_DOWN(t->trap.address, FILL_BYTES), unused, address;
	vm_fault_t result = 0;
	unsigned int i;

	if (!t->fills_blocks || !vma_is_anonymous(vma) || userfaultfd_armed(vma) ||
	    !is_begun(t, start))
		return 0;
	unused = unused_pages(t->mm, start);
	for_each_set_bit(i, &unused, FILL_PAGES) {
		address = start + i * PAGE_SIZE;
		if (address >= vma->vm_start && address < vma->vm_end)
			result = handle_mm_fault(vma, address, flags, regs);
		if (result)
			break;
	}
	return result & DECOUPLE_UNLOCKED ? VM_FAULT_COMPLETED : 0;
}
