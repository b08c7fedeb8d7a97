// SPDX-License-Identifier: GPL-2.0
/*
 * Answers the traps of a decoupled thread in its Linux context, except for page faults (fault.c).
 * All but plain system calls is left to Linux's own code, for which the thread runs natively.
 */
#include <linux/mman.h>
#include <linux/nospec.h>
#include <linux/sched/signal.h>
#include <linux/uaccess.h>
#include <asm/debugreg.h>
#include <asm/trapnr.h>
#include <asm/unistd.h>
#include "thread.h"

#define SYSCALL_BYTES	2

/* getcpu() with the core's number: Linux would return the CPU that executes the call. */
static long get_cpu_number(struct pt_regs *regs, unsigned int core)
{
	return (regs->di && put_user(core, (u32 __user *)regs->di)) ||
	       (regs->si && put_user(cpu_to_node(core), (u32 __user *)regs->si)) ? -EFAULT : 0;
}

static bool names_current(pid_t tid)
{
	return !tid || tid == task_pid_vnr(current);
}

static bool names_compute_cores_only(const struct cpumask *mask)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, mask, cpu_present_mask)
		if (!decouple_cores[cpu].present || READ_ONCE(decouple_cores[cpu].service))
			return false;
	return true;
}

/*
 * As on the port, a decoupled thread sees only its own core, unless it asked for compute cores
 * only, with this one among them. Linux checks the arguments.
 */
static long get_affinity(struct decouple_thread *t, struct pt_regs *regs, unsigned int core)
{
	long size = call_hidden(x64_sys_call)(regs, __NR_sched_getaffinity);
	const struct cpumask *shown = cpumask_of(core);

	if (size < 0 || !names_current(regs->di))
		return size;
	if (cpumask_test_cpu(core, &t->asked) && names_compute_cores_only(&t->asked))
		shown = &t->asked;
	return copy_to_user((void __user *)regs->dx, shown, size) ? -EFAULT : size;
}

/*
 * Linux refuses a mask that has offline CPUs only. Run-times pass such masks when they bind a
 * thread to the core that getcpu() or sched_getaffinity() has told them.
 */
static long set_affinity(struct decouple_thread *t, struct pt_regs *regs)
{
	long err = call_hidden(x64_sys_call)(regs, __NR_sched_setaffinity);
	size_t size = min_t(size_t, (u32)regs->si, cpumask_size());
	struct decouple_core *core;
	cpumask_var_t mask;

	if (err && err != -EINVAL)
		return err;
	if (!zalloc_cpumask_var(&mask, GFP_KERNEL))
		return -ENOMEM;
	if (copy_from_user(mask, (void __user *)regs->dx, size))
		err = -EFAULT;
	for_each_decouple_core(core)
		if (err == -EINVAL && !READ_ONCE(core->service) && !cpu_online(core->number) &&
		    cpumask_test_cpu(core->number, mask))
			err = 0;
	if (!err && names_current(regs->di))
		cpumask_and(&t->asked, mask, cpu_present_mask);
	free_cpumask_var(mask);
	return err;
}

/* The calls that Linux's function for system calls cannot simply execute. */
enum way { PLAIN, NATIVE, PROTECT, CPU_NUMBER, GET_AFFINITY, SET_AFFINITY };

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
	/* Linux fills a new area on the way to user mode. */
	[__NR_rseq]		= NATIVE,
	/* These must see the thread's own memory policy (node.c). */
	[__NR_get_mempolicy]	= NATIVE,
	[__NR_set_mempolicy]	= NATIVE,
	/* For pages that can only be executed, these change PKRU. */
	[__NR_mmap]		= PROTECT,
	[__NR_mprotect]		= PROTECT,
	[__NR_pkey_mprotect]	= PROTECT,
	/* These name CPUs. */
	[__NR_getcpu]		= CPU_NUMBER,
	[__NR_sched_getaffinity] = GET_AFFINITY,
	[__NR_sched_setaffinity] = SET_AFFINITY,
};

static bool system_call(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_core *core = t->seat->core;
	struct decouple_stats *stats = &core->stats;
	unsigned long number = regs->ax;
	enum way way;
	u64 ticks;

	stats->syscalls++;
	BUILD_BUG_ON(NR_syscalls > DECOUPLE_SYSCALLS);
	if (number >= NR_syscalls)
		return false;
	number = array_index_nospec(number, NR_syscalls);
	way = ways[number];
	if (way == PROTECT)
		way = regs->dx == PROT_EXEC ? NATIVE : PLAIN;
	if (way == NATIVE || !has_hidden(x64_sys_call) ||
	    READ_ONCE(current_thread_info()->syscall_work) || regs->flags & X86_EFLAGS_TF)
		return false;
	regs->orig_ax = number;
	regs->ax = -ENOSYS;
	if (likely(way == PLAIN))
		regs->ax = call_hidden(x64_sys_call)(regs, number);
	else if (way == CPU_NUMBER)
		regs->ax = get_cpu_number(regs, core->number);
	else if (way == GET_AFFINITY)
		regs->ax = get_affinity(t, regs, core->number);
	else
		regs->ax = set_affinity(t, regs);
	ticks = rdtsc() - t->trap.tsc;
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
