// SPDX-License-Identifier: GPL-2.0
/*
 * Interceptors: a compute core hands chosen system calls of a process to a library of that process.
 * The released interface calls an interceptor a "block".
 */
#include <linux/hashtable.h>
#include <linux/sched/mm.h>
#include <linux/slab.h>
#include <asm/unistd.h>
#include "upcalls.h"

/* The interceptor of a process. */
struct interceptor {
	struct hlist_node node;
	struct signal_struct *process;	/* only for comparisons */
	struct mm_struct *mm;		/* the interceptor ends with this program */
	struct decouple_block_calls calls;
};

/* At most one for each process, so that no user can lengthen another's search. Under decouple_lock. */
static DEFINE_HASHTABLE(interceptors, 10);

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

/* An empty bucket shows without the lock that current has none. */
static bool may_have_interceptor(void)
{
	return !hlist_empty(&interceptors[hash_min((unsigned long)current->signal, HASH_BITS(interceptors))]);
}

static struct interceptor *own_interceptor(void)
{
	struct interceptor *interceptor;

	lockdep_assert_held(&decouple_lock);
	hash_for_each_possible(interceptors, interceptor, node, (unsigned long)current->signal)
		if (interceptor->process == current->signal)
			return interceptor;
	return NULL;
}

/* To call when current comes to its core from Linux's own code. */
void decouple_connect_interceptor(struct decouple_seat *seat)
{
	struct interceptor *interceptor;

	if (!may_have_interceptor())
		return;
	spin_lock(&decouple_lock);
	interceptor = own_interceptor();
	if (interceptor && interceptor->mm == current->mm)
		install(seat, &interceptor->calls);
	spin_unlock(&decouple_lock);
}

/* @interceptor may be NULL. */
static void end(struct interceptor *interceptor)
{
	lockdep_assert_held(&decouple_lock);
	if (!interceptor)
		return;
	hash_del(&interceptor->node);
	mmdrop(interceptor->mm);
	kfree(interceptor);
}

/* current exits. */
void decouple_forget_interceptor(void)
{
	if (atomic_read(&current->signal->live) || !may_have_interceptor())
		return;
	spin_lock(&decouple_lock);
	end(own_interceptor());
	spin_unlock(&decouple_lock);
}

/* The module ends. */
void decouple_end_interceptors(void)
{
	struct hlist_node *next;
	struct interceptor *interceptor;
	unsigned int bucket;

	spin_lock(&decouple_lock);
	hash_for_each_safe(interceptors, bucket, next, interceptor, node)
		end(interceptor);
	spin_unlock(&decouple_lock);
}

/* DECOUPLE_KEEP_BLOCK. An interceptor does not keep the module loaded. */
long decouple_add_interceptor(struct decouple_block_calls __user *user)
{
	struct decouple_block_calls calls;
	struct decouple_core *core;
	struct decouple_seat *seat;
	struct interceptor *interceptor;
	int i;

	if (copy_from_user(&calls, user, sizeof(calls)))
		return -EFAULT;
	for (i = 0; i < ARRAY_SIZE(forbidden); i++)
		if (test_bit(forbidden[i], (unsigned long *)calls.numbers))
			return -EINVAL;
	interceptor = kmalloc(sizeof(*interceptor), GFP_KERNEL_ACCOUNT);
	if (!interceptor)
		return -ENOMEM;
	*interceptor = (struct interceptor) {
		.process = current->signal, .mm = current->mm, .calls = calls
	};
	mmgrab(interceptor->mm);
	spin_lock(&decouple_lock);
	end(own_interceptor());
	hash_add(interceptors, &interceptor->node, (unsigned long)current->signal);
	for_each_decouple_seat(seat, core)
		if (seat->lent == current->mm)
			install(seat, &calls);
	spin_unlock(&decouple_lock);
	return 0;
}
