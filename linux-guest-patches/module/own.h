/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The memory of compute cores and of the guard; see own.c.
 */
#ifndef __DECOUPLE_OWN_H
#define __DECOUPLE_OWN_H

#include <linux/list.h>
#include <linux/string.h>
#include <asm/processor.h>

/*
 * The first page of a chunk, which the guard does not hide: Linux reads up to seven bytes beyond
 * a string that ends in the page before (load_unaligned_zeropad()).
 */
struct decouple_chunk {
	struct list_head list;
	phys_addr_t first, end;	/* the other pages */
};

extern struct list_head decouple_chunks;

void decouple_own_huge_chunks(void);
void *decouple_own_pages(size_t bytes);
u64 decouple_own_table(void);
void decouple_own_exit(void);

/* Linux never changes the upper half of a top-level page table after its boot. */
static inline void decouple_copy_kernel_half(u64 *table)
{
	const u64 *linux_table = __va(read_cr3_pa());

	memcpy(table + 256, linux_table + 256, PAGE_SIZE / 2);
}

#endif /* __DECOUPLE_OWN_H */
