// SPDX-License-Identifier: GPL-2.0
/*
 * Competes with the module for a function of Linux. The addresses come from /proc/kallsyms.
 *
 *   insmod rival.ko function=0x...		claims the function, as a live patch does
 *   insmod rival.ko function=0x... owner=0x...	takes the function from that ftrace_ops
 */
#include <linux/ftrace.h>
#include <linux/module.h>

static unsigned long function, owner;
module_param(function, ulong, 0);
module_param(owner, ulong, 0);

static notrace void do_nothing(unsigned long site, unsigned long caller, struct ftrace_ops *ops,
			       struct ftrace_regs *regs)
{
}

static struct ftrace_ops patch = {
	.func = do_nothing, .flags = FTRACE_OPS_FL_SAVE_REGS | FTRACE_OPS_FL_IPMODIFY
};

static int __init claim(void)
{
	int err;

	if (owner)
		return ftrace_set_filter_ip((struct ftrace_ops *)owner, function, 1, 0);
	err = ftrace_set_filter_ip(&patch, function, 0, 0) ?: register_ftrace_function(&patch);
	if (err)
		ftrace_free_filter(&patch);
	return err;
}
module_init(claim);

static void __exit release(void)
{
	if (!owner)
		unregister_ftrace_function(&patch);
	ftrace_free_filter(&patch);
}
module_exit(release);

MODULE_DESCRIPTION("Takes a function that Tacet's module hooks");
MODULE_LICENSE("GPL");
