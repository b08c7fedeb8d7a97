// SPDX-License-Identifier: GPL-2.0
/*
 * The rights to Linux's own memory: code is not writable, data are not executable, and constants
 * are read-only.
 *
 * A read-only page of a module or of a BPF program is read-only in the linear mapping, too, and
 * PG_arch_1 marks it. The microkernel flushes nothing when a mapping gains a right, and a stale
 * translation in the linear mapping would be fatal. So such a page is unmapped before it becomes
 * writable again.
 */
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/set_memory.h>
#include <linux/vmalloc.h>
#include <asm/cacheflush.h>
#include <asm/sections.h>
#include "os-mk.h"

static void map_linear(const void *start, const void *end, unsigned int rights)
{
	if (mk_map_kernel((unsigned long)start, __pa(start), end - start, MK_MAP_READ | rights))
		panic("cannot change the rights to kernel memory at %p", start);
}

/* The code of the start is free by now, and has become data. */
void mark_rodata_ro(void)
{
	char *end = PTR_ALIGN(&_end[0], PMD_SIZE);

	map_linear(_text, _etext, MK_MAP_EXEC);
	map_linear(_etext, _sdata, 0);
	map_linear(_sdata, end, MK_MAP_WRITE);
	/* The allocator has some of these pages, and may have given one to a filter. */
	for (char *page = _sdata; page < end; page += PAGE_SIZE)
		if (test_bit(PG_arch_1, &virt_to_page(page)->flags))
			map_linear(page, page + PAGE_SIZE, 0);
}

int set_direct_map_invalid_noflush(struct page *page)
{
	unsigned long address = (unsigned long)page_address(page);

	if (test_bit(PG_arch_1, &page->flags))
		mk_unmap_kernel(address, address + PAGE_SIZE);
	return 0;
}

int set_direct_map_default_noflush(struct page *page)
{
	if (test_and_clear_bit(PG_arch_1, &page->flags))
		map_linear(page_address(page), page_address(page) + PAGE_SIZE, MK_MAP_WRITE);
	return 0;
}

static int change(unsigned long start, int pages, unsigned long set, unsigned long clear)
{
	unsigned long address, end = start + pages * PAGE_SIZE;
	struct page *page;
	pte_t *pte;

	if (WARN_ON_ONCE(!is_vmalloc_or_module_addr((void *)start)))
		return -EINVAL;
	/* vfree() unmaps late, so the pages can still be writable at an earlier owner's address. */
	if (clear & _PAGE_RW)
		vm_unmap_aliases();
	for (address = start; address < end; address += PAGE_SIZE) {
		pte = mk_find_entry(&init_mm, address).place;
		if (WARN_ON_ONCE(!pte_present(*pte)))
			return -EINVAL;
		set_pte(pte, __pte((pte_val(*pte) | set) & ~clear));
		page = pte_page(*pte);
		if (set & _PAGE_RW) {
			set_direct_map_invalid_noflush(page);
			set_direct_map_default_noflush(page);
		} else if (clear & _PAGE_RW && !test_and_set_bit(PG_arch_1, &page->flags)) {
			map_linear(page_address(page), page_address(page) + PAGE_SIZE, 0);
		}
	}
	mk_map_kernel_range(start, end);
	return 0;
}

int set_memory_ro(unsigned long address, int pages)
{
	return change(address, pages, 0, _PAGE_RW);
}

int set_memory_rw(unsigned long address, int pages)
{
	return change(address, pages, _PAGE_RW, 0);
}

int set_memory_x(unsigned long address, int pages)
{
	return change(address, pages, _PAGE_EXEC, 0);
}

int set_memory_nx(unsigned long address, int pages)
{
	return change(address, pages, 0, _PAGE_EXEC);
}
