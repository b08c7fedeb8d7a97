// SPDX-License-Identifier: GPL-2.0
/*
 * mlock(), MAP_POPULATE and MADV_POPULATE_* promise that a range causes no fault. Linux keeps that
 * promise in its own page tables. This file copies the entries to the Task before the call returns.
 */

#include <linux/mm.h>
#include <linux/sched/signal.h>
#include <asm/mk.h>
#include "os-mk.h"
#include "populate.h"

/*
 * Maps the first entries of [@start, @end), which lie in one page table. Returns the address from
 * which to go on, or 0 if the Task gets no more tables.
 */
static unsigned long map_some(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	struct mk_map_item items[MK_MAP_ITEMS], *item;
	unsigned long next = end;
	unsigned int n;
	long task;

	guard(irqsave)();
	task = mk_space_until_sleep(mm);
	if (task < 0)
		return 0;
	/* A flush takes this lock after the entries have gone, so it comes after this mapping. */
	guard(spinlock)(&mm->context.lock);
	n = mk_add_items(mm, start, end, items, 0);
	for (item = items; item < items + n; item++) {
		if (mk_invoke5(task, MK_TASK_MAP, MK_LINUX_CAP_MEMORY, item->offset, item->address,
			       item->size, item->flags))
			break;
		next = item->address + item->size;
	}
	mk_shadow_map(mm, items, item - items);
	mk_items_taken(current, start);
	mk_items_applied(current);
	if (item < items + n)
		return 0;
	return n == MK_MAP_ITEMS ? next : max(next, end);
}

/* The mmap lock is held. */
static void map_range(struct mm_struct *mm, unsigned long start, unsigned long end)
{
	VMA_ITERATOR(vmi, mm, start);
	struct vm_area_struct *vma;

	for_each_vma_range(vmi, vma, end) {
		unsigned long address = max(start, vma->vm_start), stop = min(end, vma->vm_end);

		/* Linux has passed over these, and they can be vast. */
		if (!vma_is_accessible(vma) || vma->vm_flags & VM_LOCKONFAULT)
			continue;
		while (address < stop) {
			address = map_some(mm, address, pmd_addr_end(address, stop));
			if (!address || fatal_signal_pending(current))
				return;
			cond_resched();
		}
	}
}

int __wrap___mm_populate(unsigned long start, unsigned long size, int ignore_errors)
{
	int err = __real___mm_populate(start, size, ignore_errors);

	if (!err && !mmap_read_lock_killable(current->mm)) {
		map_range(current->mm, start, start + size);
		mmap_read_unlock(current->mm);
	}
	return err;
}

long __wrap_faultin_page_range(struct mm_struct *mm, unsigned long start, unsigned long end,
			       bool write, int *locked)
{
	long pages = __real_faultin_page_range(mm, start, end, write, locked);

	if (pages <= 0 || mm != current->mm)
		return pages;
	/* Linux drops the lock to wait for a file. */
	if (!*locked)
		mmap_read_lock(mm);
	*locked = 1;
	map_range(mm, start, start + pages * PAGE_SIZE);
	return pages;
}
