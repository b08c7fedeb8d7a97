// SPDX-License-Identifier: GPL-2.0
/*
 * Ends the windows of running programs, so that `tacet off --force` can remove the module.
 *
 * A window (window.c) is a mapping of one of the module's files, so it keeps the module loaded, and
 * its user may never close it. A plain munmap would crash a program that is in the middle of a
 * copy. So this file maps a harmless substitute over each brief window, the *blind* window. Its
 * first page holds a mark that says "ended", and all further pages are one scratch page. The
 * program sees the mark before its next copy, and lets Linux copy from then on.
 *
 * Invariant: a blind window needs no code of the module. Its pages are counted by Linux, and its
 * file has Linux's own operations. So Linux frees it with its last mapping, also after the module
 * has gone.
 */
#include <linux/anon_inodes.h>
#include <linux/file.h>
#include <linux/kthread.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/module.h>
#include <linux/sched/mm.h>
#include <linux/workqueue.h>
#include "memory.h"

struct blind {
	struct file *stand_in;	/* has Linux's own operations */
	struct page *mark, *scratch;
};

/*
 * Refuses the place unless it still has a window. Linux holds the mmap lock from this call until the
 * new mapping is complete, so no other mapping of the program is ever replaced.
 */
static unsigned long check_place(struct file *file, unsigned long address, unsigned long size,
				 unsigned long offset, unsigned long flags)
{
	struct vm_area_struct *vma = vma_lookup(current->mm, address);

	if (!vma || !decouple_is_brief_window(vma) || vma->vm_pgoff)
		return -ENOENT;
	return vma->vm_start == address && vma->vm_end == address + size ? address : -ENOENT;
}

static int map_blind(struct file *file, struct vm_area_struct *vma)
{
	struct blind *blind = file->private_data;
	int err = vm_insert_page(vma, vma->vm_start, blind->mark);
	unsigned long at;

	for (at = vma->vm_start + PAGE_SIZE; !err && at < vma->vm_end; at += PAGE_SIZE)
		err = vm_insert_page(vma, at, blind->scratch);
	vm_flags_set(vma, VM_DONTCOPY | VM_DONTEXPAND | VM_DONTDUMP);
	if (!err)
		vma_set_file(vma, blind->stand_in);
	return err;
}

static const struct file_operations operations = {
	.owner			= THIS_MODULE,
	.get_unmapped_area	= check_place,
	.mmap			= map_blind,
};

static void map_over(struct blind *blind, unsigned long address, unsigned long size)
{
	struct file *file = anon_inode_getfile(DECOUPLE_WINDOW_NAME, &operations, blind, O_RDWR);
	long err;

	if (IS_ERR(file))
		return;
	*(u32 *)page_address(blind->mark) = DECOUPLE_WINDOW_ENDED;
	err = vm_mmap(file, address, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, 0);
	if (IS_ERR_VALUE(err) && err != -ENOENT)
		pr_warn_ratelimited("decouple: cannot end a window: error %ld\n", -err);
	fput(file);
}

/* After a failure the window stays, and `tacet off` asks again. */
static void replace(struct mm_struct *mm, unsigned long address, unsigned long size)
{
	struct blind blind = {
		anon_inode_getfile(DECOUPLE_WINDOW_NAME, &simple_dir_operations, NULL, O_RDWR),
		alloc_page(GFP_KERNEL | __GFP_ZERO),
		alloc_page(GFP_KERNEL | __GFP_ZERO),
	};

	if (!IS_ERR(blind.stand_in) && blind.mark && blind.scratch && mmget_not_zero(mm)) {
		kthread_use_mm(mm);
		map_over(&blind, address, size);
		kthread_unuse_mm(mm);
		mmput(mm);
	}
	if (!IS_ERR(blind.stand_in))
		fput(blind.stand_in);
	if (blind.mark)
		put_page(blind.mark);
	if (blind.scratch)
		put_page(blind.scratch);
}

static void replace_all(struct work_struct *work)
{
	decouple_each_brief_window(replace);
}

/* Only a thread of the kernel can map a file into another address space. */
void decouple_blind_windows(void)
{
	static DECLARE_WORK(work, replace_all);

	queue_work(system_long_wq, &work);
	flush_work(&work);
}
