// SPDX-License-Identifier: GPL-2.0
/*
 * The memory of compute cores and of the guard. It comes in a few large chunks, so that the guard
 * can hide it from Linux with few page tables. It is freed only when the module ends.
 */
#include <linux/gfp.h>
#include <linux/list.h>
#include <linux/mm.h>
#include "own.h"

LIST_HEAD(decouple_chunks);
static unsigned int order = PAGE_ALLOC_COSTLY_ORDER;
/* The part of the last chunk that is still free. */
static void *next, *end;

/* Makes each chunk as large as a huge page. To call before the first allocation. */
void decouple_own_huge_chunks(void)
{
	order = PMD_SHIFT - PAGE_SHIFT;
}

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
	if (WARN_ON(bytes > (PAGE_SIZE << order) - PAGE_SIZE))
		return NULL;
	if (end - next < bytes) {
		chunk = (void *)__get_free_pages(GFP_KERNEL | __GFP_ZERO | __GFP_RETRY_MAYFAIL |
						 __GFP_NOWARN, order);
		if (!chunk) {
			pr_err("decouple: Linux has no %lu KiB of free memory in one piece\n",
			       (PAGE_SIZE << order) / 1024);
			return NULL;
		}
		next = (void *)chunk + PAGE_SIZE;
		end = (void *)chunk + (PAGE_SIZE << order);
		chunk->first = __pa(next);
		chunk->end = __pa(chunk) + (PAGE_SIZE << order);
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
	decouple_copy_kernel_half(table);
	return __pa(table);
}

void decouple_own_exit(void)
{
	struct decouple_chunk *chunk, *following;

	list_for_each_entry_safe(chunk, following, &decouple_chunks, list)
		free_pages((unsigned long)chunk, order);
}
