/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_HUGETLB_H
#define __UM_HUGETLB_H

#include <asm/page.h>

/* The generic function would unmap only the first 4 KiB of the page in the mm's Task. */
#define __HAVE_ARCH_HUGE_PTEP_CLEAR_FLUSH
pte_t huge_ptep_clear_flush(struct vm_area_struct *vma, unsigned long address, pte_t *ptep);

/* Called when a page returns to hugetlb's pool, which the page allocator does not see. */
#define arch_clear_hugetlb_flags(folio) \
	mk_if_checking(__mk_check_freed(&(folio)->page, folio_nr_pages(folio)))

#include <asm-generic/hugetlb.h>

#endif
