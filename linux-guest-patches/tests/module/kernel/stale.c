// SPDX-License-Identifier: GPL-2.0
/*
 * Works around a race in QEMU, for tests that make Linux patch its code thousands of times.
 *
 * Linux patches code by way of a breakpoint. QEMU drops its translations before it stores a byte,
 * so another core can translate the old byte in between. That core then meets a breakpoint that
 * is no longer in memory, and Linux panics. A breakpoint that is in memory is left to Linux.
 */
#include <linux/kdebug.h>
#include <linux/module.h>
#include <asm/text-patching.h>

static unsigned int met;
module_param(met, uint, 0444);
MODULE_PARM_DESC(met, "the number of stale breakpoints so far");

/* Stores a byte of code unchanged, so that QEMU translates it anew. Interrupts are off. */
static void touch(u8 *code)
{
	unsigned long cr0 = read_cr0();

	/* write_cr0() would keep the write protection. */
	asm volatile("mov %1, %%cr0; lock orb $0, %0; mov %2, %%cr0"
		     : "+m" (*code) : "r" (cr0 & ~X86_CR0_WP), "r" (cr0) : "cc", "memory");
}

static int on_trap(struct notifier_block *block, unsigned long kind, void *data)
{
	struct pt_regs *regs = ((struct die_args *)data)->regs;
	u8 *code;

	if (kind != DIE_INT3 || user_mode(regs))
		return NOTIFY_DONE;
	code = (u8 *)regs->ip - INT3_INSN_SIZE;
	if (READ_ONCE(*code) == INT3_INSN_OPCODE)
		return NOTIFY_DONE;
	touch(code);
	regs->ip = (unsigned long)code;
	met++;
	return NOTIFY_STOP;
}

static struct notifier_block notifier = { .notifier_call = on_trap };

static int __init stale_init(void)
{
	return register_die_notifier(&notifier);
}
module_init(stale_init);

MODULE_DESCRIPTION("Repeats instructions of which QEMU has executed a stale copy");
MODULE_LICENSE("GPL");
