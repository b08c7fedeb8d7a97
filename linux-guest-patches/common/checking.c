// SPDX-License-Identifier: GPL-2.0
/*
 * The checking mode of local calls. The core computes its answer as usual, but only notes it, and
 * forwards the call. Linux executes the call, and the program gets Linux's result. A result that
 * no event between the two answers explains is a difference: the driver counts it, and logs it.
 *
 * So a kernel that breaks an assumption of the local calls shows in any test, and in `tacet trial`.
 * This file checks polls. The module's thread/check.c checks its other calls.
 */
#include <linux/module.h>
#include <linux/sysfs.h>
#include <asm/syscall.h>
#include "answers.h"

bool decouple_checks_calls;
module_param_named(check_local, decouple_checks_calls, bool, 0644);
MODULE_PARM_DESC(check_local, "forward each local call, too, and report a different result");

static const char *const names[DECOUPLE_CHECKED_CALLS] = { "constant", "wake", "poll", "clock" };
static atomic64_t checks[DECOUPLE_CHECKED_CALLS], differences[DECOUPLE_CHECKED_CALLS];

/* The core has answered @core to the call in @regs, and Linux @own. */
void decouple_count_check(enum decouple_checked_call call, bool differs, struct pt_regs *regs,
			  s64 core, s64 own)
{
	atomic64_inc(&checks[call]);
	if (!differs)
		return;
	atomic64_inc(&differences[call]);
	pr_warn_ratelimited("decouple: WARNING: call %d of %s[%d]: the core's answer is %lld, and Linux's is %lld; use decouple --local off, and report this\n",
			    (int)syscall_get_nr(current, regs), decouple_name_of(current),
			    task_pid_nr(current), core, own);
}

/* Executes a poll of current for which the core has found nothing. */
long decouple_check_poll(struct decouple_answers *a, struct pt_regs *regs)
{
	long ready = decouple_execute_call(regs);

	/* An error comes from a later event, too: a signal, an unmapped array, or a lower limit. */
	if (ready >= 0)
		decouple_count_check(DECOUPLE_CHECKED_POLL, ready && decouple_has_missed_wake(a, regs),
				     regs, 0, ready);
	if (ready)
		decouple_withdraw_polls(a);
	return ready;
}

/* The file "local_checks": a line for each kind of call, with its checks and its differences. */
ssize_t decouple_show_checks(char *buf)
{
	enum decouple_checked_call call;
	ssize_t len = 0;

	for (call = 0; call < DECOUPLE_CHECKED_CALLS; call++)
		len += sysfs_emit_at(buf, len, "%s %lld %lld\n", names[call],
				     atomic64_read(&checks[call]), atomic64_read(&differences[call]));
	return len;
}
