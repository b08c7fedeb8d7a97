// SPDX-License-Identifier: GPL-2.0
/*
 * Huge pages for decoupled processes. khugepaged would interrupt a thread that computes, so keep.c
 * turns it away. The thread merges those pages itself when it next opens a file: a thread that does
 * so waits for Linux anyway, and is outside of its inner loop.
 *
 * khugepaged still sets the pace: it notes each address that it would have merged in the thread's
 * seat. The thread's context takes the note, and calls MADV_COLLAPSE as the program could.
 *
 * Invariant: a merge changes nothing that a program can see, but for a few more resident pages. A
 * note is only a hint, since the program may have given the memory back meanwhile. So the context
 * checks the range again, and Linux's own code does the merge under its own locks. No merge begins
 * while another thread of the process computes on a core.
 */
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/module.h>
#include <asm/unistd.h>
#include "memory.h"

static bool merging = true;
module_param(merging, bool, 0644);
MODULE_PARM_DESC(merging, "a decoupled thread merges small pages in the place of khugepaged");

/* Linux 6.1 has added this advice. Earlier kernels refuse it. */
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE	25
#endif

/* MADV_COLLAPSE ignores the site's max_ptes_none. So a merge may add only so many pages. */
#define MOST_MISSING	(PTRS_PER_PTE / 8)

/* True for small pages that nearly fill a huge one. The caller holds mmap_lock. */
static bool is_dense(struct mm_struct *mm, unsigned long address)
{
	pgd_t *pgd = pgd_offset(mm, address);
	p4d_t *p4d = pgd_none(*pgd) ? NULL : p4d_offset(pgd, address);
	pud_t *pud = !p4d || p4d_none(*p4d) ? NULL : pud_offset(p4d, address);
	unsigned int i, missing = 0;
	pte_t *table;
	pmd_t pmd;

	if (!pud || !pud_present(*pud) || pud_leaf(*pud))
		return false;
	pmd = READ_ONCE(*pmd_offset(pud, address));
	if (!pmd_present(pmd) || pmd_leaf(pmd))
		return false;
	/* Linux frees a page table only under the write lock, or after a grace period. */
	table = (pte_t *)pmd_page_vaddr(pmd);
	for (i = 0; i < PTRS_PER_PTE; i++)
		missing += !pte_write(READ_ONCE(table[i]));
	return missing <= MOST_MISSING;
}

/* khugepaged has come to @address, in the process of the thread of @seat. Preemption is off. */
void decouple_merge_later(struct decouple_seat *seat, struct vm_area_struct *vma,
			  unsigned long address)
{
	if (READ_ONCE(merging) && vma_is_anonymous(vma) && is_dense(vma->vm_mm, address))
		WRITE_ONCE(seat->to_merge[address / PMD_SIZE % ARRAY_SIZE(seat->to_merge)], address);
}

/* The thread may have given the memory back since khugepaged came. */
static bool is_still_dense(unsigned long address)
{
	struct vm_area_struct *vma;
	bool result;

	mmap_read_lock(current->mm);
	vma = vma_lookup(current->mm, address);
	/* Under this lock only an empty page table can go, and only after a grace period. */
	local_irq_disable();
	result = vma && vma_is_anonymous(vma) && is_dense(current->mm, address);
	local_irq_enable();
	mmap_read_unlock(current->mm);
	return result;
}

static bool would_interrupt(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (READ_ONCE(seat->mm) == current->mm && decouple_has_core(seat))
			return true;
	return false;
}

/* current is in Linux for a call that it has made on @seat. */
void decouple_merge_now(struct decouple_seat *seat)
{
	struct pt_regs call = { .si = PMD_SIZE, .dx = MADV_COLLAPSE };
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(seat->to_merge); i++) {
		call.di = READ_ONCE(seat->to_merge[i]);
		if (!call.di)
			continue;
		if (READ_ONCE(seat->task) != current || !has_hidden(x64_sys_call) || would_interrupt())
			return;
		WRITE_ONCE(seat->to_merge[i], 0);
		/* After a failure khugepaged comes again. */
		if (is_still_dense(call.di))
			call_hidden(x64_sys_call)(&call, __NR_madvise);
	}
}
