// SPDX-License-Identifier: GPL-2.0
/*
 * Answers the traps of a decoupled thread in its Linux context, except for page faults (fault.c).
 * All but plain system calls is left to Linux's own code, for which the thread runs natively.
 */
#include <linux/mman.h>
#include <linux/nospec.h>
#include <linux/randomize_kstack.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include <asm/debugreg.h>
#include <asm/trapnr.h>
#include <asm/unistd.h>
#include "memory/memory.h"
#include "thread.h"

/*
 * Linux gives each system call a random offset of the kernel's stack, with six bits from the TSC.
 * This macro does the same until its caller returns.
 */
#ifdef CONFIG_RANDOMIZE_KSTACK_OFFSET
#define shift_stack(tsc)	barrier_data(__kstack_alloca((tsc) & GENMASK(9, 4)))
#else
#define shift_stack(tsc)	((void)(tsc))
#endif

/* The ways of a call. A call that the table lacks is PLAIN: Linux's own handler executes it. */
enum way { PLAIN, NATIVE, PRIORITY, USERFAULT, OPEN, PROTECT, FUTEX, POLL, TIME };

static const u8 ways[DECOUPLE_SYSCALLS] = {
	/* These replace or copy the whole context. */
	[__NR_fork]		= NATIVE,
	[__NR_vfork]		= NATIVE,
	[__NR_clone]		= NATIVE,
	[__NR_clone3]		= NATIVE,
	[__NR_execve]		= NATIVE,
	[__NR_execveat]		= NATIVE,
	[__NR_exit]		= NATIVE,
	[__NR_exit_group]	= NATIVE,
	[__NR_rt_sigreturn]	= NATIVE,
	[__NR_arch_prctl]	= NATIVE,
	[__NR_pkey_alloc]	= NATIVE,
	/* These change controls of the processor, or the calls that the core may answer. */
	[__NR_prctl]		= NATIVE,
	[__NR_seccomp]		= NATIVE,
	[__NR_modify_ldt]	= NATIVE,
	/* Linux fills a new area on the way to user mode. */
	[__NR_rseq]		= NATIVE,
	/* These must see the thread's own memory policy (node.c). */
	[__NR_get_mempolicy]	= NATIVE,
	[__NR_set_mempolicy]	= NATIVE,
	/* After these a thread may have to leave its core (priority.c). */
	[__NR_sched_setparam]	= PRIORITY,
	[__NR_sched_setscheduler] = PRIORITY,
	[__NR_sched_setattr]	= PRIORITY,
	/* For pages that can only be executed, these change PKRU. */
	[__NR_mmap]		= PROTECT,
	[__NR_mprotect]		= PROTECT,
	[__NR_pkey_mprotect]	= PROTECT,
	/* See decouple_may_fill_blocks(). */
	[__NR_userfaultfd]	= USERFAULT,
	/* See memory/merge.c. */
	[__NR_openat]		= OPEN,
	/* The core may answer the next such call. */
	[__NR_futex]		= FUTEX,
	[__NR_poll]		= POLL,
	[__NR_ppoll]		= POLL,
	[__NR_epoll_wait]	= POLL,
	[__NR_epoll_pwait]	= POLL,
	/* These read processor time, of which the context may not have charged all. */
	[__NR_clock_gettime]	= TIME,
	[__NR_getrusage]	= TIME,
	[__NR_times]		= TIME,
};

/* Ends the sleep of @task in a call, as a stop and a continuation do. Linux restarts most calls. */
void decouple_interrupt_call(struct task_struct *task)
{
	/* Such a thread has left its call already, and older kernels would spin in the freezer. */
	if (cgroup_task_frozen(task) || task_is_stopped_or_traced(task))
		return;
	set_tsk_thread_flag(task, TIF_NOTIFY_SIGNAL);
	wake_up_process(task);
}

/*
 * @task has lost its core, and may sleep in a call that began inside the module. If the program
 * cannot notice a restart of that call, Linux restarts it, and the module can be removed.
 */
void decouple_restart_wait(struct task_struct *task)
{
	switch (READ_ONCE(task_pt_regs(task)->orig_ax)) {
	case __NR_pause:
	case __NR_rt_sigsuspend:
	case __NR_nanosleep:
	case __NR_clock_nanosleep:
	case __NR_restart_syscall:
	case __NR_wait4:
	case __NR_waitid:
	case __NR_poll:
	case __NR_ppoll:
	case __NR_select:
	case __NR_pselect6:
		decouple_interrupt_call(task);
	}
}

/* A thread that was killed or stopped while it computed must not begin another call. */
static bool must_halt(void)
{
	return task_sigpending(current) &&
	       (__fatal_signal_pending(current) || current->jobctl & JOBCTL_PENDING_MASK ||
		sigismember(&current->pending.signal, SIGSTOP) ||
		sigismember(&current->signal->shared_pending.signal, SIGSTOP));
}

static __always_inline void execute(struct decouple_thread *t, struct pt_regs *regs,
				    unsigned long number)
{
	regs->orig_ax = number;
	regs->ax = DECOUPLE_NO_RESULT;
	if (unlikely(t->noted)) {
		regs->ax = decouple_check_call(t, regs);
		return;
	}
	switch (ways[number]) {
	case FUTEX:
		regs->ax = decouple_futex(t, regs);
		break;
	case POLL:
		if (t->answers || (decouple_may_offer_poll(regs) && decouple_answers_of(t)))
			regs->ax = decouple_poll(t->answers, regs);
		else
			regs->ax = decouple_execute_call(regs);
		break;
	case TIME:
		regs->ax = decouple_read_time(t, regs);
		break;
	default:
		regs->ax = call_hidden(x64_sys_call)(regs, number);
		if (t->answers)
			decouple_after_call(t->answers, number, regs->ax);
	}
}

/* Prepares a call that is not plain. False if only Linux's own code can execute it. */
static bool prepare(struct decouple_thread *t, struct pt_regs *regs, enum way way)
{
	switch (way) {
	case NATIVE:
		return false;
	case PRIORITY:
		t->sets_priority = true;
		return false;
	case PROTECT:
		return regs->dx != PROT_EXEC;
	case USERFAULT:
		t->fills_blocks = false;
		return true;
	case OPEN:
		decouple_merge_now(t->seat);
		return true;
	default:
		return true;
	}
}

/* False if an observer needs Linux's own code, as filters and tracers do. */
static noinline bool execute_observed(struct decouple_thread *t, struct pt_regs *regs,
				      unsigned long number)
{
	if (READ_ONCE(current_thread_info()->syscall_work) != SYSCALL_WORK_SYSCALL_AUDIT ||
	    !decouple_audit_entry(regs))
		return false;
	execute(t, regs, number);
	decouple_audit_exit(regs);
	return true;
}

static bool system_call(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_core *core = t->seat->core;
	struct decouple_stats *stats = &core->stats;
	/* Linux ignores the upper half, too. */
	unsigned long number = (u32)regs->ax;
	enum way way;
	u64 ticks;

	/* The counters leave out a call that only the checking mode has forwarded. */
	stats->syscalls += !t->noted;
	BUILD_BUG_ON(NR_syscalls > DECOUPLE_SYSCALLS);
	if (number >= NR_syscalls)
		return false;
	number = array_index_nospec(number, NR_syscalls);
	way = ways[number];
	if (t->answers && !t->noted) {
		decouple_before_call(t->answers, number, regs->di, regs->si);
		/* Any call may compare processor times, as a sleep until such a time does. */
		if (t->answers->owes_time)
			decouple_settle_clock(t);
	}
	if (unlikely(way != PLAIN) && !prepare(t, regs, way))
		return false;
	if (!has_hidden(x64_sys_call) || must_halt() || regs->flags & X86_EFLAGS_TF)
		return false;
	shift_stack(t->trap.tsc);
	if (likely(!READ_ONCE(current_thread_info()->syscall_work)))
		execute(t, regs, number);
	else if (!execute_observed(t, regs, number))
		return false;
	if (unlikely(t->noted))
		return true;
	ticks = mk_ticks_between(t->trap.tsc, rdtsc());
	stats->by_number[number].count++;
	stats->by_number[number].ticks += ticks;
	stats->answer_ticks += ticks;
	return true;
}

/*
 * The program has set the trap flag itself, or has executed INT1. The instruction is complete, so
 * Linux cannot raise the exception again.
 */
static void report_step(struct decouple_thread *t, struct pt_regs *regs)
{
	struct kernel_siginfo info;

	clear_siginfo(&info);
	info.si_signo = SIGTRAP;
	info.si_code = t->trap.address & DR_STEP ? TRAP_TRACE : TRAP_BRKPT;
	info.si_addr = (void __user *)regs->ip;
	current->thread.trap_nr = X86_TRAP_DB;
	current->thread.error_code = 0;
	/* As on Linux, a program that blocks or ignores the signal ends. */
	if (sigismember(&current->blocked, SIGTRAP) ||
	    current->sighand->action[SIGTRAP - 1].sa.sa_handler == SIG_IGN)
		force_sig(SIGTRAP);
	else
		send_sig_info(SIGTRAP, &info, current);
}

/**
 * decouple_answer() - handle a trap of current that is no page fault
 * @t: the context of current. Other threads may take its core away from here on.
 * @regs: the registers of current at the trap
 *
 * Return: false if Linux must execute the instruction at regs->ip natively.
 */
bool decouple_answer(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_core *core = t->seat->core;

	decouple_unlock_vma(t);
	if (t->trap.number == MK_TRAP_STOP) {
		core->stats.stops++;
		decouple_take_sample(t);
		return true;
	}
	t->last_fault = 0;
	if (t->trap.number == MK_TRAP_SYSCALL) {
		if (system_call(t, regs))
			return true;
		regs->ip -= SYSCALL_BYTES;
		return false;
	}
	core->stats.traps++;
	if (t->trap.number == X86_TRAP_DB)
		report_step(t, regs);
	else if (t->trap.number == X86_TRAP_MC)
		decouple_lost_page(t);
	return false;
}
