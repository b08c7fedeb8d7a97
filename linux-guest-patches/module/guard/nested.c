// SPDX-License-Identifier: GPL-2.0
/*
 * The nested page tables under which Linux runs. AMD's and Intel's entries agree in the bits that
 * are used here, although they give them other names.
 */
#include <linux/mm.h>
#include <linux/sizes.h>
#include "decouple.h"
#include "core/own.h"
#include "guard.h"

#define ALL_RIGHTS	7
#define NO_WRITE	5
#define LARGE		BIT(7)
#define ADDRESS		GENMASK_ULL(51, 12)

/* Level 1 maps 4 KiB. The processor maps 1 GiB at level 3, and nothing larger. */
#define LARGEST_LEVEL	3
#define SPAN(level)	(PAGE_SIZE << (9 * ((level) - 1)))

/* Only the MTRRs say that this range is uncached, and Intel's nested tables replace the MTRRs. */
#define VGA_START	0xa0000
#define VGA_END		0xc0000

/* Makes a table that maps all addresses from @start on to themselves. Returns its entry, or 0. */
static u64 make_table(const struct guard_paging *paging, unsigned int level, u64 start)
{
	u64 *table = decouple_own_pages(PAGE_SIZE);
	unsigned int i;

	if (!table)
		return 0;
	for (i = 0; i < 512 && !(start >> boot_cpu_data.x86_phys_bits); i++) {
		if (level > LARGEST_LEVEL)
			table[i] = make_table(paging, level - 1, start);
		else
			table[i] = start | ALL_RIGHTS | paging->cached | (level > 1 ? LARGE : 0);
		if (!table[i])
			return 0;
		start += SPAN(level);
	}
	return __pa(table) | ALL_RIGHTS;
}

/* Gives the page at @address these bits, and splits the large pages around it. */
static bool set_page(const struct guard_paging *paging, u64 root, phys_addr_t address, u64 bits)
{
	u64 *entry = &root;
	unsigned int level;

	for (level = paging->levels; level; level--) {
		if (*entry & LARGE)
			*entry = make_table(paging, level, *entry & ADDRESS);
		if (!*entry)
			return false;
		entry = (u64 *)__va(*entry & ADDRESS) + address / SPAN(level) % 512;
	}
	*entry = bits ? address | bits : 0;
	return true;
}

/**
 * guard_make_nested_tables() - make tables that hide all of the module's own memory
 * @paging: their form
 *
 * To call after all other allocations of that memory.
 *
 * Return: the physical address of the top-level table, or 0 if there is not enough memory.
 */
u64 guard_make_nested_tables(const struct guard_paging *paging)
{
	u64 root = make_table(paging, paging->levels, 0);
	struct decouple_chunk *chunk;
	struct decouple_core *core;
	phys_addr_t address;
	const char *code;
	bool done = root;

	for (address = VGA_START; done && address < VGA_END; address += PAGE_SIZE)
		done = set_page(paging, root, address, ALL_RIGHTS);
	/* Linux executes a few instructions of this code, at a launch and at a withdrawal. */
	for (code = guard_code; done && code < guard_code_end; code += PAGE_SIZE)
		done = set_page(paging, root, PFN_PHYS(vmalloc_to_pfn(code)),
				NO_WRITE | paging->cached);
	/* A new table may add a chunk to the end of the list, which then is hidden, too. */
	list_for_each_entry(chunk, &decouple_chunks, list)
		for (address = chunk->first; done && address < chunk->end; address += PAGE_SIZE)
			done = set_page(paging, root, address, 0);
	for_each_decouple_core(core)
		for (address = 0; done && address < core->seats->shared_bytes; address += PAGE_SIZE)
			done = set_page(paging, root, __pa(core->seats->link) + address,
					ALL_RIGHTS | paging->cached);
	return done ? root & ADDRESS : 0;
}
