/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_TLBFLUSH_H
#define __UM_TLBFLUSH_H

#include <linux/mm_types.h>

/*
 * Unmaps the range in the mm's Task. On return no core can access the pages any more. Pages
 * that are still mapped in Linux's tables come back by faults.
 */
void mk_flush_mm(struct mm_struct *mm, unsigned long start, unsigned long end);

void flush_tlb_all(void);
void flush_tlb_mm(struct mm_struct *mm);
void flush_tlb_kernel_range(unsigned long start, unsigned long end);

/* x86's INVLPG drops a whole huge page. This drops 4 KiB, so asm/hugetlb.h has its own function. */
static inline void flush_tlb_page(struct vm_area_struct *vma,
				  unsigned long address)
{
	mk_flush_mm(vma->vm_mm, address & PAGE_MASK,
		    (address & PAGE_MASK) + PAGE_SIZE);
}

/* x86 flushes everything for more than 33 pages. Here each lost page would cost a fault. */
static inline void flush_tlb_range(struct vm_area_struct *vma,
				   unsigned long start, unsigned long end)
{
	mk_flush_mm(vma->vm_mm, start, end);
}

#endif
