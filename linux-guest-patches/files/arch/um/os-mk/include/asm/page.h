/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_PAGE_H
#define __UM_PAGE_H

#include <linux/const.h>

#define PAGE_SHIFT	CONFIG_PAGE_SHIFT
#define PAGE_SIZE	(_AC(1, UL) << PAGE_SHIFT)
#define PAGE_MASK	(~(PAGE_SIZE - 1))

#define HPAGE_SHIFT	21
#define HPAGE_SIZE	(_AC(1, UL) << HPAGE_SHIFT)
#define HPAGE_MASK	(~(HPAGE_SIZE - 1))
#define HUGETLB_PAGE_ORDER	(HPAGE_SHIFT - PAGE_SHIFT)
/* Number of hugetlb's page sizes: 2 MiB and 1 GiB */
#define HUGE_MAX_HSTATE	2
/* Large memory of devices gets huge pages. */
#define IOREMAP_MAX_ORDER	HPAGE_SHIFT

#ifndef __ASSEMBLY__

#include <linux/pfn.h>
#include <linux/types.h>
#include <asm/shadow.h>
#include <asm/vm-flags.h>

struct page;

/*
 * Linux's memory is mapped at this address, which is random. A "physical" address is an offset into
 * it. vmlinux lies at offset 0, so the root task's move of vmlinux corrects this constant, too.
 */
extern char mk_linear_map[];
#define PAGE_OFFSET	((unsigned long)mk_linear_map)

#define clear_page(page)	memset((void *)(page), 0, PAGE_SIZE)
#define copy_page(to, from)	memcpy((void *)(to), (void *)(from), PAGE_SIZE)

#define clear_user_page(page, vaddr, pg)	clear_page(page)
#define copy_user_page(to, from, vaddr, pg)	copy_page(to, from)

/* The generic one would clear the page a second time after init_on_alloc. */
#define vma_alloc_zeroed_movable_folio(vma, vaddr) \
	vma_alloc_folio(GFP_HIGHUSER_MOVABLE | __GFP_ZERO, 0, vma, vaddr, false)

typedef struct { unsigned long pte; } pte_t;
typedef struct { unsigned long pmd; } pmd_t;
typedef struct { unsigned long pud; } pud_t;
typedef struct { unsigned long pgd; } pgd_t;
typedef struct { unsigned long pgprot; } pgprot_t;
typedef struct page *pgtable_t;

#define pte_val(x)	((x).pte)
#define pmd_val(x)	((x).pmd)
#define pud_val(x)	((x).pud)
#define pgd_val(x)	((x).pgd)
#define pgprot_val(x)	((x).pgprot)

#define __pte(x)	((pte_t) { (x) })
#define __pmd(x)	((pmd_t) { (x) })
#define __pud(x)	((pud_t) { (x) })
#define __pgd(x)	((pgd_t) { (x) })
#define __pgprot(x)	((pgprot_t) { (x) })

#define __pa(virt)	((unsigned long)(virt) - PAGE_OFFSET)
#define __va(phys)	((void *)((unsigned long)(phys) + PAGE_OFFSET))

#define phys_to_pfn(p)	((p) >> PAGE_SHIFT)
#define pfn_to_phys(pfn)	PFN_PHYS(pfn)
#define page_to_phys(page)	PFN_PHYS(page_to_pfn(page))
#define phys_to_page(phys)	pfn_to_page(PHYS_PFN(phys))
#define virt_to_page(addr)	pfn_to_page(PHYS_PFN(__pa(addr)))
#define virt_to_pfn(addr)	PHYS_PFN(__pa(addr))
extern unsigned long max_pfn;
/* Whether a frame that a page table names is RAM, and not a device's memory. */
#define mk_is_memory(pfn)	((pfn) < max_pfn)
#define virt_addr_valid(v)					\
	((unsigned long)(v) >= PAGE_OFFSET && mk_is_memory(virt_to_pfn(v)))

#include <asm-generic/memory_model.h>
#include <asm-generic/getorder.h>

#endif

#endif
