// SPDX-License-Identifier: GPL-2.0
/*
 * The checking mode for the local calls that only the module has. checking.c explains that mode.
 */
#include <linux/uaccess.h>
#include <asm/unistd.h>
#include "thread.h"

/* -1 if the memory has gone. */
static s64 read_ns(unsigned long address)
{
	struct __kernel_timespec time;

	if (copy_from_user(&time, (void __user *)address, sizeof(time)))
		return -1;
	return time.tv_sec * NSEC_PER_SEC + time.tv_nsec;
}

/* The core has written its answer to the program's memory. */
static long check_clock(struct decouple_thread *t, struct pt_regs *regs)
{
	bool has_missed_time = decouple_has_missed_time(t->answers);
	s64 core = read_ns(regs->si), own;
	long result = decouple_read_time(t, regs);

	own = read_ns(regs->si);
	if (core >= 0 && own >= 0)
		decouple_count_check(DECOUPLE_CHECKED_CLOCK, result || own < core || has_missed_time,
				     regs, core, own);
	return result;
}

/* Executes a call of current for which the core has noted a result. */
long decouple_check_call(struct decouple_thread *t, struct pt_regs *regs)
{
	long result;

	if (decouple_is_poll(regs->orig_ax))
		return decouple_check_poll(t->answers, regs);
	if (regs->orig_ax == __NR_clock_gettime)
		return check_clock(t, regs);
	result = decouple_execute_call(regs);
	if (regs->orig_ax == __NR_futex)
		/* A thread that has begun to wait since has first taken the address from the core. */
		decouple_count_check(DECOUPLE_CHECKED_WAKE,
				     result && decouple_is_idle_futex(t, regs->di), regs, 0, result);
	else
		decouple_count_check(DECOUPLE_CHECKED_CONSTANT, result != (u32)t->noted, regs,
				     (u32)t->noted, result);
	return result;
}
