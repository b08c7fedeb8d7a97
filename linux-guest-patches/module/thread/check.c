// SPDX-License-Identifier: GPL-2.0
/*
 * The checking mode of local calls. The core computes its answer as usual, but only notes it, and
 * forwards the call. Linux executes the call, and the program gets Linux's result. A result that
 * no event between the two answers explains is a difference: the module counts it, and logs it.
 *
 * So a kernel that breaks an assumption of the local calls shows in any test, and in `tacet trial`.
 */
#include <linux/module.h>
#include <linux/sched/signal.h>
#include <linux/sysfs.h>
#include <linux/uaccess.h>
#include <asm/unistd.h>
#include "answers.h"

bool decouple_checks_calls;
module_param_named(check_local, decouple_checks_calls, bool, 0644);
MODULE_PARM_DESC(check_local, "forward each local call, too, and report a different result");

enum kind { CONSTANT, WAKE, POLL, CLOCK, KINDS };

static const char *const names[KINDS] = { "constant", "wake", "poll", "clock" };
static atomic64_t checks[KINDS], differences[KINDS];

static void count(enum kind kind, bool differs, const struct pt_regs *regs, s64 core, s64 own)
{
	atomic64_inc(&checks[kind]);
	if (!differs)
		return;
	atomic64_inc(&differences[kind]);
	pr_warn_ratelimited("decouple: WARNING: call %lu of %s[%d]: the core's answer is %lld, and Linux's is %lld; use decouple --local off, and report this\n",
			    regs->orig_ax, current->comm, task_pid_nr(current), core, own);
}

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
		count(CLOCK, result || own < core || has_missed_time, regs, core, own);
	return result;
}

static long check_poll(struct decouple_thread *t, struct pt_regs *regs)
{
	long ready = call_hidden(x64_sys_call)(regs, regs->orig_ax);

	/* An error comes from a later event, too: a signal, an unmapped array, or a lower limit. */
	if (ready >= 0)
		count(POLL, ready && decouple_has_missed_wake(t->answers, regs), regs, 0, ready);
	if (ready)
		decouple_withdraw_polls(t->answers);
	return ready;
}

/* Executes a call of current for which the core has noted a result. */
long decouple_check_call(struct decouple_thread *t, struct pt_regs *regs)
{
	long result;

	switch (regs->orig_ax) {
	case __NR_poll:
	case __NR_ppoll:
		return check_poll(t, regs);
	case __NR_clock_gettime:
		return check_clock(t, regs);
	}
	result = call_hidden(x64_sys_call)(regs, regs->orig_ax);
	if (regs->orig_ax == __NR_futex)
		/* A thread that has begun to wait since has first taken the address from the core. */
		count(WAKE, result && decouple_is_idle_futex(t, regs->di), regs, 0, result);
	else
		count(CONSTANT, result != (u32)t->noted, regs, (u32)t->noted, result);
	return result;
}

/* The file "local_checks": a line for each kind of call, with its checks and its differences. */
ssize_t decouple_show_checks(char *buf)
{
	ssize_t len = 0;
	enum kind kind;

	for (kind = 0; kind < KINDS; kind++)
		len += sysfs_emit_at(buf, len, "%s %lld %lld\n", names[kind],
				     atomic64_read(&checks[kind]), atomic64_read(&differences[kind]));
	return len;
}
