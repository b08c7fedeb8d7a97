// SPDX-License-Identifier: GPL-2.0
/* The main loop of every user thread: run user code, handle its trap, repeat. */

#include <linux/export.h>
#include <linux/mm.h>
#include <linux/nospec.h>
#include <linux/resume_user_mode.h>
#include <linux/sched.h>
#include <linux/sched/signal.h>
#include <asm/mk.h>
#include <asm/syscall.h>
#include <asm/unistd.h>
#ifdef CONFIG_DECOUPLE
#include <asm/decouple.h>
#endif
#include "os-mk.h"

#define EFLAGS_TF	0x100
/* The selectors of the user's flat segments, with the values of x86-64 Linux. */
#define USER_CS		0x33
#define USER_SS		0x2b

static_assert(sizeof(struct mk_trap_frame) == offsetof(struct uml_pt_regs, is_user));
static_assert(offsetof(struct mk_trap_frame, regs) == offsetof(struct uml_pt_regs, gp));

static struct mk_inflight vcpu_inflight[NR_CPUS];

/* Word MK_VCPU_HAS_REGS of the vCPU's page: its frame contains the registers of current. */
#define has_regs linux[3]

static int __init run_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu) {
		vcpu_inflight[cpu].item_count = &mk_vcpu_of(cpu)->item_count;
		mk_inflight_register(&vcpu_inflight[cpu], cpu);
	}
	return 0;
}
early_initcall(run_init);

struct mk_inflight *mk_this_inflight(void)
{
	return &vcpu_inflight[mk_cpu()];
}

/* Moves the registers of current from the vCPU's frame to thread.regs, if they are there. */
void mk_fetch_regs(void)
{
	struct mk_vcpu_state *vcpu = mk_this_vcpu();
	struct pt_regs *regs = &current->thread.regs;
	unsigned long flags;

	local_irq_save(flags);
	/* Check with interrupts off: an interrupt may just have moved them. */
	if (vcpu->has_regs) {
		memcpy(&regs->regs, &vcpu->frame, sizeof(vcpu->frame));
		regs->regs.is_user = 1;
		mk_user_segments(regs);
		/* This trap was no system call, so there is none to restart. */
		if (regs->regs.trapno != MK_TRAP_SYSCALL)
			PT_REGS_SYSCALL_NR(regs) = -1;
		if (test_thread_flag(TIF_SINGLESTEP))
			PT_REGS_EFLAGS(regs) &= ~EFLAGS_TF;
		vcpu->has_regs = 0;
	}
	local_irq_restore(flags);
}
EXPORT_SYMBOL_GPL(mk_fetch_regs);

/*
 * Runs the user context until its next trap. Afterwards the vCPU's frame contains the registers.
 * Interrupts are off before and after. This is the path of every system call, so rarely needed
 * work is only tested for here, and done in other functions.
 */
static void run_on_vcpu(struct task_struct *me, struct mk_vcpu_state *vcpu)
{
	struct thread_struct *thread = &me->thread;
	unsigned int cpu = mk_cpu();
	long task, status;

	/* No lock: only the thread itself changes fpu.where while it runs. */
	if (unlikely(!fpu_stays_on_vcpu(&thread->fpu.where, cpu,
					mk_fpu_owner[cpu] == me)))
		mk_fpu_load();
	if (!vcpu->has_regs)
		memcpy(&vcpu->frame.regs, thread->regs.regs.gp, sizeof(vcpu->frame.regs));
	if (unlikely(test_tsk_thread_flag(me, TIF_SINGLESTEP)))
		vcpu->frame.regs.rflags |= EFLAGS_TF;
	task = READ_ONCE(me->mm->context.task);
	if (unlikely(task <= 0))
		task = mk_space_until_sleep(me->mm);
	status = task;
	if (likely(task > 0)) {
		vcpu->user_task = task;
		if (thread->noted_count) {
			struct mk_inflight *fl = &vcpu_inflight[cpu];

			vcpu->item_count = mk_take_items(fl, me, vcpu->items);
			mk_inflight_publish(fl);
		}
		status = mk_resume_user();
	}

	vcpu->has_regs = 1;
	if (unlikely(status)) {
		vcpu->item_count = 0;
		vcpu->frame.trapno = MK_TRAP_REFUSED;
		vcpu->frame.error = -status;
		return;
	}
	if (unlikely(thread->grown))
		mk_items_applied(me);
}

/* Sets the selectors that the microkernel uses, too. Debuggers recognize 64-bit code by them. */
void mk_user_segments(struct pt_regs *regs)
{
	PT_REGS_REG(regs, CS) = USER_CS;
	PT_REGS_REG(regs, SS) = USER_SS;
}

/* Does all work that is pending for the thread. Returns with interrupts off. */
static void exit_work(struct task_struct *me)
{
	unsigned long work;

	local_irq_disable();
	while (unlikely((work = read_task_thread_flags(me)) & _TIF_WORK_MASK)) {
		local_irq_enable();
		if (work & _TIF_NEED_RESCHED)
			schedule();
		if (work & (_TIF_SIGPENDING | _TIF_NOTIFY_SIGNAL))
			mk_do_signal(current_pt_regs());
		if (work & _TIF_NOTIFY_RESUME)
			resume_user_mode_work(current_pt_regs());
		local_irq_disable();
	}
}

/*
 * Executes the system call that is in the vCPU's frame. The registers stay in the frame, unless
 * the call needs them or sleeps.
 */
static void short_syscall(struct task_struct *me, struct mk_vcpu_state *vcpu)
{
	struct mk_regs *regs = &vcpu->frame.regs;
	long nr = (int)regs->orig_rax, ret = -ENOSYS;

	/* The value that other threads see in /proc and ptrace during the call. */
	regs->rax = -ENOSYS;
	local_irq_enable();
	if (likely((unsigned long)nr < NR_syscalls)) {
		nr = array_index_nospec(nr, NR_syscalls);
		ret = sys_call_table[nr](regs->rdi, regs->rsi, regs->rdx,
					 regs->r10, regs->r8, regs->r9);
	}
	local_irq_disable();
	/* The thread may have moved to another vCPU during the call. */
	if (likely(mk_vcpu_has_regs()))
		mk_this_vcpu()->frame.regs.rax = ret;
	else
		PT_REGS_AX(&me->thread.regs) = ret;
	if (unlikely(read_task_thread_flags(me) & _TIF_SYSCALL_WORK)) {
		local_irq_enable();
		mk_syscall_ends(current_pt_regs());
	}
}

void mk_user_loop(void)
{
	struct task_struct *me = current;
	struct mk_vcpu_state *vcpu;
	struct pt_regs *regs;

	for (;;) {
		exit_work(me);
#ifdef CONFIG_DECOUPLE
		if (unlikely(decouple_active(me))) {
			local_irq_enable();
			regs = current_pt_regs();
			/* Sleeps until the thread's next trap on its core. */
			decouple_run(&regs->regs);
			mk_user_segments(regs);
			mk_user_trap(regs);
			continue;
		}
#endif
		vcpu = mk_this_vcpu();
		run_on_vcpu(me, vcpu);
		if (likely(vcpu->frame.trapno == MK_TRAP_SYSCALL &&
			   !(read_task_thread_flags(me) & _TIF_SYSCALL_WORK))) {
			short_syscall(me, vcpu);
			continue;
		}
		regs = current_pt_regs();
		if (regs->regs.trapno == MK_TRAP_IRQ) {
			mk_handle_pending(regs);
			continue;
		}
		local_irq_enable();
		mk_user_trap(regs);
	}
}
