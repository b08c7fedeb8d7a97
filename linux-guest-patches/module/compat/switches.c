// SPDX-License-Identifier: GPL-2.0
/*
 * Linux has two switches that would silence hooks without telling their owners:
 * kernel.ftrace_enabled, and kprobes/enabled in debugfs. Futex wakes and barriers would then be
 * lost. So the module keeps the switch on that its hooks depend on.
 */
#include <linux/kstrtox.h>
#include "warnings.h"
#include "wrapper.h"

typedef ssize_t file_writer(struct file *file, const char __user *text, size_t size, loff_t *at);

DEFINE_WRAPPER(switch_kprobes, file_writer, "write_enabled_file_bool");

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

/* To call before the first hook. */
void decouple_hold_switches(void)
{
	if (decouple_prepare_hooks())
		return;
	if (!IS_ENABLED(CONFIG_DEBUG_FS) || wrap(switch_kprobes))
		decouple_warn("ftrace is off, so the module's probes are breakpoints, which are slower: set kernel.ftrace_enabled=1 before tacet on\n");
}
