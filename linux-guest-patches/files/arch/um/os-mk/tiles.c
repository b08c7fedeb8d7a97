// SPDX-License-Identifier: GPL-2.0
/*
 * Tiles (AMX). As on x86, a process must ask for permission to use them. Then the first use by
 * each thread raises an exception, and the thread gets a larger area for its extended state,
 * with room for 8 KiB of tile data.
 */

#include <linux/gfp.h>
#include <linux/init.h>
#include <linux/sched.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/uaccess.h>
#include <asm/elf.h>
#include <asm/mk.h>
#include "os-mk.h"

/* For each vCPU: the microkernel's memory for its state with tiles, and whether it may use tiles */
static u8 *area[NR_CPUS];
static bool allowed[NR_CPUS];

u8 *mk_tiles_area(void)
{
	return mk_has_tiles() ? alloc_pages_exact(MK_TILES_AREA, GFP_KERNEL | __GFP_ZERO) : NULL;
}

static int __init tiles_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu) {
		area[cpu] = mk_tiles_area();
		if (mk_has_tiles() && !area[cpu])
			panic("no memory for the tiles of %u CPUs", num_possible_cpus());
	}
	return 0;
}
early_initcall(tiles_init);

/*
 * To call before another thread's state is loaded into this CPU's registers: allows tiles, or
 * forbids them. Interrupts are off.
 */
void mk_tiles_allow(bool allow)
{
	unsigned int cpu = mk_cpu();

	if (likely(allowed[cpu] == allow))
		return;
	allowed[cpu] = allow;
	mk_invoke_status(MK_LINUX_CAP_VCPU + cpu, MK_THREAD_TILES,
			 allow ? __pa(area[cpu]) : 0, 0, 0, 0);
}

static bool permitted(void)
{
	return READ_ONCE(current->group_leader->thread.fpu.tiles_permitted);
}

/* Handles the first use of tiles by current. False: the process has no permission. */
bool mk_tiles_begin(void)
{
	struct mk_fpu *fpu = &current->thread.fpu;
	unsigned long flags;
	u8 *large;

	if (fpu->large || !permitted())
		return false;
	large = mk_tiles_area();
	if (!large) {
		force_sig(SIGSEGV);
		return true;
	}
	mk_fpu_save(current);
	raw_spin_lock_irqsave(&fpu->lock, flags);
	memcpy(large, fpu->xsave, mk_xstate_size(fpu));
	fpu->large = large;
	fpu_written(&fpu->where);
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
	return true;
}

/* Frees the area with tiles. The caller must then write a new state, unless @task ends. */
void mk_tiles_end(struct task_struct *task)
{
	struct mk_fpu *fpu = &task->thread.fpu;
	unsigned long flags;
	u8 *large;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	large = fpu->large;
	fpu->large = NULL;
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
	if (large)
		free_pages_exact(large, MK_TILES_AREA);
}

void arch_release_task_struct(struct task_struct *task)
{
	mk_tiles_end(task);
}

/*
 * Permits tiles to the process, unless a thread has an alternate signal stack that is too small for
 * a signal frame with tiles.
 */
static long permit(void)
{
	struct task_struct *thread;
	long err = 0;

	spin_lock_irq(mk_own_siglock());
	for_each_thread(current, thread)
		if (thread->sas_ss_size && thread->sas_ss_size < mk_sigframe_size())
			err = -ENOSPC;
	if (!err)
		WRITE_ONCE(current->group_leader->thread.fpu.tiles_permitted, true);
	spin_unlock_irq(mk_own_siglock());
	return err;
}

long __real_sys_sigaltstack(const stack_t __user *new, stack_t __user *old);
long __wrap_sys_sigaltstack(const stack_t __user *new, stack_t __user *old);

/* Once a process may use tiles, it cannot set an alternate stack that is too small for them. */
long __wrap_sys_sigaltstack(const stack_t __user *new, stack_t __user *old)
{
	stack_t stack;

	if (permitted() && new) {
		if (copy_from_user(&stack, new, sizeof(stack)))
			return -EFAULT;
		if (!(stack.ss_flags & SS_DISABLE) && stack.ss_size < mk_sigframe_size())
			return -ENOMEM;
	}
	return __real_sys_sigaltstack(new, old);
}

long mk_tiles_prctl(int option, unsigned long arg)
{
	u64 features = mk_boot->xcr0;

	switch (option) {
	case ARCH_GET_XCOMP_PERM:
		if (!permitted())
			features &= ~BIT(ARCH_XCOMP_TILEDATA);
		fallthrough;
	case ARCH_GET_XCOMP_SUPP:
		return put_user(features, (u64 __user *)arg);
	default:
		if (arg > ARCH_XCOMP_TILEDATA && (arg >= BITS_PER_LONG || !(features & BIT(arg))))
			return -EINVAL;
		return arg == ARCH_XCOMP_TILEDATA && mk_has_tiles() ? permit() : -EOPNOTSUPP;
	}
}
