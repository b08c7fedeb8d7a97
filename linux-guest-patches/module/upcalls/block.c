// SPDX-License-Identifier: GPL-2.0
/*
 * Blocks: a compute core hands chosen system calls of a process to a library of that process.
 */
#include <linux/anon_inodes.h>
#include <linux/file.h>
#include <linux/hashtable.h>
#include <linux/module.h>
#include <linux/sched/mm.h>
#include <linux/slab.h>
#include <asm/unistd.h>
#include "upcalls.h"

/* The block of a process. */
struct block {
	struct hlist_node node;		/* unhashed after the block's end */
	struct signal_struct *process;	/* only for comparisons */
	struct mm_struct *mm;		/* the block ends with this program */
	bool has_file;			/* whose last close frees the block */
	struct decouple_block_calls calls;
};

/* At most one for each process, so that no user can lengthen another's search. Under decouple_lock. */
static DEFINE_HASHTABLE(blocks, 10);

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

/* Spares most processes the lock. */
static bool may_have_block(void)
{
	return !hlist_empty(&blocks[hash_min((unsigned long)current->signal, HASH_BITS(blocks))]);
}

static struct block *own_block(void)
{
	struct block *block;

	lockdep_assert_held(&decouple_lock);
	hash_for_each_possible(blocks, block, node, (unsigned long)current->signal)
		if (block->process == current->signal)
			return block;
	return NULL;
}

/* To call when current comes to its core from Linux's own code. */
void decouple_connect_block(struct decouple_seat *seat)
{
	struct block *block;

	if (!may_have_block())
		return;
	spin_lock(&decouple_lock);
	block = own_block();
	if (block && block->mm == current->mm)
		install(seat, &block->calls);
	spin_unlock(&decouple_lock);
}

/* @block may be NULL. */
static void end(struct block *block)
{
	lockdep_assert_held(&decouple_lock);
	if (!block)
		return;
	hash_del(&block->node);
	if (!block->has_file) {
		mmdrop(block->mm);
		kfree(block);
	}
}

/* current exits. */
void decouple_forget_block(void)
{
	if (atomic_read(&current->signal->live) || !may_have_block())
		return;
	spin_lock(&decouple_lock);
	end(own_block());
	spin_unlock(&decouple_lock);
}

/* The module ends. */
void decouple_end_blocks(void)
{
	struct hlist_node *next;
	struct block *block;
	unsigned int bucket;

	spin_lock(&decouple_lock);
	hash_for_each_safe(blocks, bucket, next, block, node)
		end(block);
	spin_unlock(&decouple_lock);
}

static int release(struct inode *inode, struct file *file)
{
	struct block *block = file->private_data;

	spin_lock(&decouple_lock);
	block->has_file = false;
	end(block);
	spin_unlock(&decouple_lock);
	return 0;
}

/* A mapping keeps the file open. */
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

/* DECOUPLE_BLOCK, or without a file DECOUPLE_KEEP_BLOCK, which does not keep the module loaded */
long decouple_add_block(struct decouple_block_calls __user *user, bool has_file)
{
	struct decouple_block_calls calls;
	struct decouple_core *core;
	struct decouple_seat *seat;
	struct block *block;
	struct file *file = NULL;
	int result = 0, i;

	if (copy_from_user(&calls, user, sizeof(calls)))
		return -EFAULT;
	for (i = 0; i < ARRAY_SIZE(forbidden); i++)
		if (test_bit(forbidden[i], (unsigned long *)calls.numbers))
			return -EINVAL;
	block = kmalloc(sizeof(*block), GFP_KERNEL_ACCOUNT);
	if (!block)
		return -ENOMEM;
	*block = (struct block) {
		.process = current->signal, .mm = current->mm, .has_file = has_file, .calls = calls
	};
	if (has_file) {
		result = get_unused_fd_flags(O_CLOEXEC);
		file = result < 0 ? ERR_PTR(result) :
				    anon_inode_getfile("[decouple-block]", &operations, block, 0);
	}
	if (IS_ERR(file)) {
		if (result >= 0)
			put_unused_fd(result);
		kfree(block);
		return PTR_ERR(file);
	}
	mmgrab(block->mm);
	spin_lock(&decouple_lock);
	end(own_block());
	hash_add(blocks, &block->node, (unsigned long)current->signal);
	for_each_decouple_seat(seat, core)
		if (seat->lent == current->mm)
			install(seat, &calls);
	spin_unlock(&decouple_lock);
	if (file)
		fd_install(result, file);
	return result;
}
