// SPDX-License-Identifier: GPL-2.0
/* Leaves Linux without a rate of the TSC, as a failed calibration does in a slow virtual machine. */
#include <linux/module.h>
#include <asm/tsc.h>

static unsigned int hidden_khz;

static int __init hide(void)
{
	swap(hidden_khz, tsc_khz);
	return 0;
}
module_init(hide);

static void __exit restore(void)
{
	tsc_khz = hidden_khz;
}
module_exit(restore);

MODULE_DESCRIPTION("Hides the rate of the TSC");
MODULE_LICENSE("GPL");
