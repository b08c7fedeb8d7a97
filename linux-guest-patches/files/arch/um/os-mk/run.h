/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The steps between a program and its system call or fault. They are inline in the loops of ordinary threads
 * (run.c) and of decoupled ones (decouple/run.c). Interrupts are off when each step begins.
 */
#ifndef __MK_RUN_H
#define __MK_RUN_H

#include <linux/nospec.h>
#include <asm/syscall.h>
#include <asm/trapnr.h>
#include <asm/unistd.h>
#include "os-mk.h"

#define EFLAGS_TF	0x100

/* Maps the pages at once that the next resume of @me, which is current, would take along (space.c). */
void mk_apply_note(struct task_struct *me);

/*
 * Starts the user context of @me by @operation, and returns the status of mk_resume_user(). The
 * vCPU has its registers and its extended state.
 */
static __always_inline long mk_resume_frame(struct task_struct *me, struct mk_vcpu_state *vcpu,
					    u64 operation)
{
	long task = READ_ONCE(me->mm->context.task);

	if (unlikely(task <= 0)) {
		task = mk_space_until_sleep(me->mm);
		if (task < 0)
			return task;
	}
	vcpu->user_task = task;
	if (unlikely(me->thread.noted_end))
		mk_take_item(me, vcpu);
	return mk_resume_user(operation);
}

/* The same for any thread. */
static __always_inline long mk_enter_user(struct task_struct *me, struct mk_vcpu_state *vcpu,
					  u64 operation)
{
	struct thread_struct *thread = &me->thread;
	unsigned int cpu = mk_cpu();

	/* No lock: only the thread itself changes fpu.where while it runs. */
	if (unlikely(!fpu_stays_on_vcpu(&thread->fpu.where, cpu,
					mk_fpu_owner[cpu] == me))) {
		mk_fpu_load();
		mk_load_speculation();
	}
	if (!vcpu->mk_has_regs)
		memcpy(&vcpu->frame.regs, thread->regs.regs.gp, sizeof(vcpu->frame.regs));
	if (unlikely(test_tsk_thread_flag(me, TIF_SINGLESTEP)))
		vcpu->frame.regs.rflags |= EFLAGS_TF;
	return mk_resume_frame(me, vcpu, operation);
}

/* The user context has stopped with @status. Afterwards the vCPU's frame has its registers. */
static __always_inline void mk_user_stopped(struct task_struct *me, struct mk_vcpu_state *vcpu,
					    long status)
{
	vcpu->mk_has_regs = 1;
	if (unlikely(status)) {
		vcpu->item_count = 0;
		vcpu->frame.trapno = MK_TRAP_REFUSED;
		vcpu->frame.error = -status;
		return;
	}
	if (unlikely(me->thread.grown))
		mk_count_tables(me);
}

/*
 * Executes the short system call that is in the vCPU's frame; @number is that of mk_short_number().
 * The registers stay in the frame, unless the call needs them or sleeps. Returns true if they have
 * stayed, and @me has no work before its program goes on. Then interrupts are off.
 */
static __always_inline bool mk_short_syscall(struct task_struct *me, struct mk_vcpu_state *vcpu,
					     unsigned long number, long *result)
{
	struct mk_regs *regs = &vcpu->frame.regs;

	/* The value that other threads see in /proc and ptrace during the call. */
	regs->rax = -ENOSYS;
	local_irq_enable();
	*result = sys_call_table[number](regs->rdi, regs->rsi, regs->rdx, regs->r10, regs->r8,
					 regs->r9);
	local_irq_disable();
	/* A thread that has slept may be on another vCPU. */
	if (unlikely(!mk_vcpu_has_regs())) {
		PT_REGS_AX(&me->thread.regs) = *result;
	} else {
		regs->rax = *result;
		if (likely(!(read_task_thread_flags(me) & (_TIF_WORK_MASK | _TIF_SYSCALL_WORK))))
			return true;
	}
	if (unlikely(read_task_thread_flags(me) & _TIF_SYSCALL_WORK)) {
		local_irq_enable();
		mk_syscall_ends(current_pt_regs());
	}
	return false;
}

/* Handles the page fault in the vCPU's frame. The result is that of mk_short_syscall(). */
static __always_inline bool mk_short_fault(struct task_struct *me, struct mk_vcpu_state *vcpu)
{
	unsigned long address = vcpu->frame.address, error = vcpu->frame.error;

	local_irq_enable();
	mk_user_page_fault(address, error);
	local_irq_disable();
	return mk_vcpu_has_regs() && !(read_task_thread_flags(me) & (_TIF_WORK_MASK | _TIF_SYSCALL_WORK));
}

/* True if the trap in the vCPU's frame is a known system call that nobody observes. */
static __always_inline bool mk_is_short_syscall(struct task_struct *me, struct mk_vcpu_state *vcpu)
{
	return vcpu->frame.trapno == MK_TRAP_SYSCALL && vcpu->frame.regs.orig_rax < NR_syscalls &&
	       !(read_task_thread_flags(me) & _TIF_SYSCALL_WORK);
}

/* The number of that call; 0 for an unknown one, also under speculation. */
static __always_inline unsigned long mk_short_number(struct mk_vcpu_state *vcpu)
{
	unsigned long number = array_index_nospec(vcpu->frame.regs.orig_rax, NR_syscalls);

	/* Spares the callers' tests. */
	if (number >= NR_syscalls)
		__builtin_unreachable();
	return number;
}

#endif
