// SPDX-License-Identifier: GPL-2.0
/*
 * Linux has two switches that silence kprobes without telling their owners: kernel.ftrace_enabled,
 * and kprobes/enabled in debugfs. Futex wakes and barriers would then be lost. So the module keeps
 * both switches from being turned off, and proves that a probe runs before it relies on any.
 */
#include <linux/ftrace.h>
#include <linux/kstrtox.h>
#include "hidden.h"
#include "warnings.h"
#include "wrapper.h"

typedef ssize_t file_writer(struct file *file, const char __user *text, size_t size, loff_t *at);
typedef bool question(void);

DEFINE_WRAPPER(switch_kprobes, file_writer, "write_enabled_file_bool");
DEFINE_WRAPPER(invert_canary, question, "decouple_canary");

/* The function is weak, so that the compiler cannot know its result. */
__weak noinline bool decouple_canary(void)
{
	return false;
}

static bool invert_canary(void)
{
	return !call_wrapped(invert_canary)();
}

/* Kprobes are on while this wrapper runs, so Linux's function has nothing to do. */
static ssize_t switch_kprobes(struct file *file, const char __user *text, size_t size, loff_t *at)
{
	bool is_on;
	int err = kstrtobool_from_user(text, size, &is_on);

	if (err)
		return err;
	if (is_on)
		return size;
	pr_info("decouple: kprobes stay on, because the module needs them: run tacet off first\n");
	return -EBUSY;
}

#ifdef CONFIG_KPROBES_ON_FTRACE
static notrace void ignore(unsigned long ip, unsigned long caller, struct ftrace_ops *ops,
			   struct ftrace_regs *regs)
{
}

/* Linux refuses such a callback while ftrace is off, and refuses to switch ftrace off under one. */
static struct ftrace_ops anchor = { .func = ignore, .flags = FTRACE_OPS_FL_PERMANENT };

static bool hold_ftrace(void)
{
	/* Without a filter each function of Linux would call the callback. */
	return !ftrace_set_filter_ip(&anchor, (unsigned long)decouple_hold_probes, 0, 0) &&
	       !register_ftrace_function(&anchor);
}

static void release_ftrace(void)
{
	if (anchor.flags & FTRACE_OPS_FL_ENABLED)
		unregister_ftrace_function(&anchor);
	ftrace_free_filter(&anchor);
}
#else
static bool hold_ftrace(void) { return false; }
static void release_ftrace(void) { }
#endif

/* To call before the first probe. */
void decouple_hold_probes(void)
{
	decouple_probing = hold_ftrace() ? DECOUPLE_BY_FTRACE : DECOUPLE_BY_BREAKPOINTS;
	if (IS_ENABLED(CONFIG_DEBUG_FS))
		wrap(switch_kprobes, NULL);
	wrap(invert_canary, NULL);
	if (!decouple_canary() || (IS_ENABLED(CONFIG_DEBUG_FS) && !wrapper_switch_kprobes.probe.addr)) {
		decouple_probing = DECOUPLE_NO_PROBES;
		decouple_warn("kprobes do not run, so all calls go to Linux: see /sys/kernel/debug/kprobes/enabled\n");
	} else if (decouple_probing == DECOUPLE_BY_BREAKPOINTS) {
		decouple_warn("ftrace is off, so the module's probes are breakpoints, which are slower: set kernel.ftrace_enabled=1 before tacet on\n");
	}
}

/* Removes the remaining wrappers, and waits until the last thread has left the module's code. */
void decouple_release_probes(void)
{
	decouple_unwrap_all();
	release_ftrace();
	synchronize_rcu_tasks();
}
