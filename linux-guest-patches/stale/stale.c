// SPDX-License-Identifier: GPL-2.0
/*
 * Works around two races in QEMU. Linux meets the first when it patches its code, as it does in the
 * storm. For the second see repeat_lost_eoi().
 *
 * Linux patches code by way of a breakpoint. QEMU drops its translations before it stores a byte,
 * so another core can translate the old byte in between. That core then meets a breakpoint that
 * is no longer in memory. Linux 6.12 panics. Linux 6.1 repeats the instruction for ever, and calls
 * no notifier. So this module takes the breakpoint's gate in the IDT, and cannot be removed.
 */
#include <linux/ftrace.h>
#include <linux/kdebug.h>
#include <linux/module.h>
#include <linux/objtool.h>
#include <asm/apic.h>
#include <asm/desc.h>
#include <asm/nospec-branch.h>
#include <asm/processor.h>
#include <asm/trapnr.h>
#ifdef HAS_CPUID_API
#include <asm/cpuid/api.h>
#endif

#define HYPERVISOR_LEAF	0x40000000

static unsigned long linux_handler __used;

/*
 * Linux gets the breakpoints of programs, and all that are in memory. For any other the handler
 * stores the byte of code unchanged, so that QEMU translates it anew, and repeats the instruction.
 */
static void notrace __attribute__((naked)) on_breakpoint(void)
{
	asm("	testb	$3, 8(%rsp)\n"		/* the privilege level in CS */
	    "	jnz	2f\n"
	    "	push	%rax\n"
	    "	mov	8(%rsp), %rax\n"	/* the address behind the breakpoint */
	    "	cmpb	$0xcc, -1(%rax)\n"
	    "	je	1f\n"
	    "	push	%rcx\n"
	    "	mov	%cr0, %rcx\n"
	    "	push	%rcx\n"
	    "	btr	$16, %rcx\n"		/* write protection */
	    "	mov	%rcx, %cr0\n"
	    "	lock orb $0, -1(%rax)\n"
	    "	pop	%rcx\n"
	    "	mov	%rcx, %cr0\n"
	    "	pop	%rcx\n"
	    "	pop	%rax\n"
	    "	decq	(%rsp)\n"
	    "	iretq\n"
	    "1:	pop	%rax\n"
	    "2:\n"
	    ANNOTATE_RETPOLINE_SAFE
	    "	jmp	*linux_handler(%rip)");
}
STACK_FRAME_NON_STANDARD(on_breakpoint);

/* One store is enough: the upper halves of the gates are equal for Linux's code and a module's. */
static void replace(gate_desc *gate, const gate_desc *with)
{
	unsigned long cr0 = read_cr0();

	local_irq_disable();
	/* write_cr0() would keep the write protection. */
	asm volatile("mov %1, %%cr0; mov %3, %0; mov %2, %%cr0"
		     : "=m" (*(u64 *)gate) : "r" (cr0 & ~X86_CR0_WP), "r" (cr0), "r" (*(u64 *)with)
		     : "memory");
	local_irq_enable();
}

/* The same store as in on_breakpoint(). Returns false for a breakpoint that belongs to Linux. */
static notrace bool translate_anew(struct pt_regs *regs)
{
	unsigned long cr0 = read_cr0();

	if (user_mode(regs) || *(u8 *)(regs->ip - 1) == 0xcc)
		return false;
	asm volatile("mov %1, %%cr0; lock orb $0, (%0); mov %2, %%cr0"
		     : : "r" (regs->ip - 1), "r" (cr0 & ~X86_CR0_WP), "r" (cr0) : "memory");
	return true;
}

/* Linux 6.12 is about to panic. */
static int on_death(struct notifier_block *block, unsigned long cause, void *data)
{
	struct pt_regs *regs = ((struct die_args *)data)->regs;

	if (cause != DIE_INT3 || !translate_anew(regs))
		return NOTIFY_DONE;
	regs->ip--;
	return NOTIFY_STOP;
}

static struct notifier_block notifier = { .notifier_call = on_death };

#if defined(CONFIG_KPROBES) && defined(CONFIG_DYNAMIC_FTRACE_WITH_REGS)
/* Linux 6.1 is about to repeat the instruction. */
static notrace void before_kprobes(unsigned long ip, unsigned long caller, struct ftrace_ops *ops,
				   struct ftrace_regs *arguments)
{
	translate_anew((struct pt_regs *)ftrace_get_regs(arguments)->di);
}

static int watch_kprobes(void)
{
	static struct ftrace_ops ops = { .func = before_kprobes, .flags = FTRACE_OPS_FL_SAVE_REGS };
	char name[] = "kprobe_int3_handler";

	return ftrace_set_filter(&ops, name, strlen(name), true) ?: register_ftrace_function(&ops);
}
#else
static int watch_kprobes(void)
{
	return 0;
}
#endif

/*
 * While Linux sizes the BARs of PCI devices, QEMU 7.2 can route another core's write to its APIC by
 * a stale memory map. If that write was an EOI, the core gets no more interrupts from its timer or
 * from devices, and the boot hangs soon after the initramfs.
 *
 * Linux sends each EOI before it enables interrupts, so no vector should be in service here. Tacet's
 * module is loaded later: this function cannot hide one of its faults.
 */
static void repeat_lost_eoi(void *unused)
{
	unsigned int word;

	for (word = 0; word < NR_VECTORS / 32; word++)
		while (apic->read(APIC_ISR + word * 0x10)) {
			apic->write(APIC_EOI, APIC_EOI_ACK);
			pr_err("stale: QEMU has lost an EOI on CPU %d\n", smp_processor_id());
		}
}

/*
 * True if QEMU translates this machine's code: the hypervisor's name is then "TCGTCGTCGTCG".
 * A guest of KVM inside such a machine sees QEMU only in the processor's name.
 */
static bool is_translated(void)
{
	u32 name = cpuid_ebx(HYPERVISOR_LEAF);

	return !memcmp(&name, "TCGT", sizeof(name)) ||
	       str_has_prefix(boot_cpu_data.x86_model_id, "QEMU TCG");
}

static int __init stale_init(void)
{
	struct desc_ptr idt;
	gate_desc *gate, own;

	if (!is_translated())
		return 0;
	on_each_cpu(repeat_lost_eoi, NULL, true);
	/* With page table isolation a program's breakpoint would not find the handler. */
	if (boot_cpu_has(X86_FEATURE_PTI))
		return watch_kprobes() ?: register_die_notifier(&notifier);
	store_idt(&idt);
	gate = (gate_desc *)idt.address + X86_TRAP_BP;
	linux_handler = gate_offset(gate);
	pack_gate(&own, GATE_INTERRUPT, (unsigned long)on_breakpoint, gate->bits.dpl,
		  gate->bits.ist, gate->segment);
	replace(gate, &own);
	return 0;
}
module_init(stale_init);

MODULE_DESCRIPTION("Works around QEMU's stale translations and memory maps");
MODULE_LICENSE("GPL");
