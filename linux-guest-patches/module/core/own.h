/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The memory of the microkernel and of the guard; see own.c.
 */
#ifndef __DECOUPLE_OWN_H
#define __DECOUPLE_OWN_H

#include <linux/list.h>
#include <linux/sizes.h>
#include <linux/types.h>

#define DECOUPLE_CHUNK_BYTES	SZ_2M

/*
 * The first page of a chunk, which the guard does not hide: Linux reads up to seven bytes beyond
 * a string that ends in the page before (load_unaligned_zeropad()).
 */
struct decouple_chunk {
	struct list_head list;
	phys_addr_t first, end;	/* the other pages */
};

extern struct list_head decouple_chunks;

void *decouple_own_pages(size_t bytes);
u64 decouple_own_table(void);
void decouple_own_exit(void);

#endif /* __DECOUPLE_OWN_H */
