// SPDX-License-Identifier: GPL-2.0
/*
 * Claims the microcode of Skylake whose transactions overwrite the fourth counter. No emulator has it.
 */
#include <linux/module.h>
#include <asm/cpufeature.h>

static int __init start(void)
{
	set_cpu_cap(&boot_cpu_data, X86_FEATURE_TSX_FORCE_ABORT);
	return 0;
}
module_init(start);

MODULE_DESCRIPTION("A feature of the processor for the tests of Tacet's module");
MODULE_LICENSE("GPL");
