// SPDX-License-Identifier: GPL-2.0
/*
 * The memory of the microkernel and of the guard. It comes in large chunks, so that the
 * microkernel maps it, and the guard hides it, with few page tables. It is freed only when the
 * module ends.
 */
#include <linux/gfp.h>
#include <linux/list.h>
#include <linux/mm.h>
#include "own.h"

#define ORDER	get_order(DECOUPLE_CHUNK_BYTES)

LIST_HEAD(decouple_chunks);
/* The part of the last chunk that is still free. */
static void *next, *end;

/**
 * decouple_own_pages() - allocate zeroed pages that Linux has no business with
 * @bytes: the size; it is rounded up to pages
 *
 * Only the start of the module calls this, so there is no lock.
 *
 * Return: the first page, or NULL.
 */
void *decouple_own_pages(size_t bytes)
{
	struct decouple_chunk *chunk;

	bytes = PAGE_ALIGN(bytes);
	if (WARN_ON(bytes > DECOUPLE_CHUNK_BYTES - PAGE_SIZE))
		return NULL;
	if (end - next < bytes) {
		/* A core loads its first page table while it is still in 32-bit mode. */
		chunk = (void *)__get_free_pages(GFP_KERNEL | GFP_DMA32 | __GFP_ZERO |
						 __GFP_RETRY_MAYFAIL | __GFP_NOWARN, ORDER);
		if (!chunk) {
			pr_err("decouple: not started: Linux has no free 2 MiB in one piece below 4 GiB: end programs, or run tacet on after a boot\n");
			return NULL;
		}
		next = (void *)chunk + PAGE_SIZE;
		end = (void *)chunk + DECOUPLE_CHUNK_BYTES;
		chunk->first = __pa(next);
		chunk->end = __pa(chunk) + DECOUPLE_CHUNK_BYTES;
		list_add_tail(&chunk->list, &decouple_chunks);
	}
	next += bytes;
	return next - bytes;
}

/**
 * decouple_own_table() - make a top-level page table with Linux's kernel half and nothing else
 *
 * Return: its physical address, or 0.
 */
u64 decouple_own_table(void)
{
	u64 *table = decouple_own_pages(PAGE_SIZE);

	if (!table)
		return 0;
	/* Linux never changes the upper half of a top-level page table after its boot. */
	memcpy(table + 256, (u64 *)__va(read_cr3_pa()) + 256, PAGE_SIZE / 2);
	return __pa(table);
}

void decouple_own_exit(void)
{
	struct decouple_chunk *chunk, *following;

	list_for_each_entry_safe(chunk, following, &decouple_chunks, list)
		free_pages((unsigned long)chunk, ORDER);
}
