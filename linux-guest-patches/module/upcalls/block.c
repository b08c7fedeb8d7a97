// SPDX-License-Identifier: GPL-2.0
/*
 * Blocks: a compute core hands chosen system calls of a process to a library of that process.
 */
#include <linux/anon_inodes.h>
#include <linux/module.h>
#include <linux/slab.h>
#include <asm/unistd.h>
#include "upcalls.h"

struct block {
	struct list_head list;
	struct mm_struct *mm;
	struct decouple_block_calls calls;
};

/* The newest comes first. decouple_lock guards the list. */
static LIST_HEAD(blocks);

/* The core answers the first five itself. The others depend on the caller's stack pointer. */
static const u8 forbidden[] = {
	__NR_getpid, __NR_gettid, __NR_sched_yield, __NR_futex, __NR_ioctl,
	__NR_clone, __NR_vfork, __NR_rt_sigreturn,
};

/* The seat's thread may run. decouple_lock keeps an observer from ending local calls meanwhile. */
static void install(struct decouple_seat *seat, const struct decouple_block_calls *calls)
{
	unsigned long *local = (unsigned long *)seat->frame->local.numbers;
	unsigned int number;

	if (!test_bit(__NR_getpid, local))
		return;
	WRITE_ONCE(seat->link->upcalls.block_entry, calls->entry);
	WRITE_ONCE(seat->link->upcalls.block_exit, calls->exit);
	for_each_set_bit(number, (unsigned long *)calls->numbers, BITS_PER_TYPE(calls->numbers)) {
		WRITE_ONCE(seat->link->constants[number], MK_LINK_FOR_BLOCK);
		set_bit(number, local);
	}
}

/* To call when current comes to its core from Linux's own code. */
void decouple_connect_block(struct decouple_seat *seat)
{
	struct block *block;

	if (list_empty(&blocks))
		return;
	spin_lock(&decouple_lock);
	list_for_each_entry(block, &blocks, list) {
		if (block->mm == current->mm) {
			install(seat, &block->calls);
			break;
		}
	}
	spin_unlock(&decouple_lock);
}

static void free_block(struct block *block)
{
	spin_lock(&decouple_lock);
	list_del(&block->list);
	spin_unlock(&decouple_lock);
	mmdrop(block->mm);
	kfree(block);
}

static int release(struct inode *inode, struct file *file)
{
	free_block(file->private_data);
	return 0;
}

/* A mapping keeps the file open, so that an unmodified program sees no descriptor. */
static int map(struct file *file, struct vm_area_struct *vma)
{
	static const struct vm_operations_struct no_pages;

	vma->vm_ops = &no_pages;
	vm_flags_set(vma, VM_DONTCOPY | VM_DONTDUMP);
	return 0;
}

static const struct file_operations operations = {
	.owner		= THIS_MODULE,
	.mmap		= map,
	.release	= release,
};

/* DECOUPLE_BLOCK */
long decouple_add_block(struct decouple_block_calls __user *user)
{
	struct decouple_block_calls calls;
	struct decouple_core *core;
	struct decouple_seat *seat;
	struct block *block;
	int result, i;

	if (copy_from_user(&calls, user, sizeof(calls)))
		return -EFAULT;
	for (i = 0; i < ARRAY_SIZE(forbidden); i++)
		if (test_bit(forbidden[i], (unsigned long *)calls.numbers))
			return -EINVAL;
	block = kmalloc(sizeof(*block), GFP_KERNEL_ACCOUNT);
	if (!block)
		return -ENOMEM;
	*block = (struct block) { .mm = current->mm, .calls = calls };
	mmgrab(block->mm);
	spin_lock(&decouple_lock);
	list_add(&block->list, &blocks);
	spin_unlock(&decouple_lock);
	result = anon_inode_getfd("[decouple-block]", &operations, block, O_CLOEXEC);
	if (result < 0) {
		free_block(block);
		return result;
	}
	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core)
		if (seat->lent == current->mm)
			install(seat, &calls);
	spin_unlock(&decouple_lock);
	return result;
}
