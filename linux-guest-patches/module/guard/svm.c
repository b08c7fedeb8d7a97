// SPDX-License-Identifier: GPL-2.0
/*
 * Starts and ends the guard by AMD's SVM (APM volume 2, chapter 15).
 *
 * The guard uses neither FS, GS, TR nor the MSRs of system calls. So Linux's values stay in the
 * processor, and there is no VMLOAD or VMSAVE.
 */
#include <linux/bitops.h>
#include <linux/smp.h>
#include <asm/debugreg.h>
#include <asm/desc.h>
#include <asm/msr.h>
#include <asm/svm.h>
#include "compat/older.h"
#include "guard.h"

/* Linux 6 has other names for this field of the VMCB and its bit. */
#ifndef SVM_MISC_ENABLE_NP
#define misc_ctl		nested_ctl
#define SVM_MISC_ENABLE_NP	SVM_NESTED_CTL_NP_ENABLE
#endif

#define VM_CR_DISABLED		BIT(4)
/* The flat segments of 64-bit mode, in the VMCB's form. */
#define CODE_ATTRIBUTES		0xa9b
#define DATA_ATTRIBUTES		0xc93

static const char *obstacle(struct guard_paging *paging)
{
	u64 control;

	if (rdmsrq_safe(MSR_VM_CR, &control) || control & VM_CR_DISABLED ||
	    !boot_cpu_has(X86_FEATURE_SVM))
		return "SVM is switched off: switch it on in the firmware's settings";
	if (!boot_cpu_has(X86_FEATURE_NPT) || !boot_cpu_has(X86_FEATURE_GBPAGES))
		return "this processor lacks nested paging with 1 GiB pages";
#ifdef CONFIG_BROADCAST_TLB_FLUSH
	/* Only online CPUs are guests, and broadcasts do not pass between guests and other CPUs. */
	if (cpu_feature_enabled(X86_FEATURE_INVLPGB))
		return "Linux flushes its TLBs by INVLPGB: boot with tlbi=ipi";
#endif
	/* Nested tables have as many levels as the guard's own. */
	paging->levels = pgtable_l5_enabled() ? 5 : 4;
	paging->cached = 0;
	return NULL;
}

static bool is_in_use(void)
{
	u64 efer;

	rdmsrq(MSR_EFER, efer);
	return efer & EFER_SVME;
}

/* The map has 2 KiB for each range of MSRs, with a bit for reads and one for writes (15.11). */
static void intercept_write(u8 *map, u32 msr)
{
	unsigned int range = msr >= 0xc0010000 ? 2 : 1;

	__set_bit(2 * (msr & 0x1fff) + 1, (unsigned long *)(map + range * 2048));
}

/* Linux reads EFER as it is. So KVM finds SVM in use, and does not start. */
static void intercept_msrs(u8 *map)
{
	intercept_write(map, MSR_EFER);
	intercept_write(map, MSR_VM_HSAVE_PA);
}

static void describe_guard(struct vmcb_control_area *control, const struct guard_tables *tables)
{
	static const u8 intercepts[] = {
		INTERCEPT_VMRUN, INTERCEPT_VMMCALL, INTERCEPT_VMLOAD, INTERCEPT_VMSAVE,
		INTERCEPT_STGI, INTERCEPT_CLGI, INTERCEPT_SKINIT, INTERCEPT_MSR_PROT,
	};
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(intercepts); i++)
		control->intercepts[intercepts[i] / 32] |= BIT(intercepts[i] % 32);
	control->msrpm_base_pa = __pa(tables->msrs);
	control->misc_ctl = SVM_MISC_ENABLE_NP;
	control->nested_cr3 = tables->nested;
	control->asid = 1;
	/* An earlier guest may have had the same ASID. */
	control->tlb_ctl = TLB_CONTROL_FLUSH_ALL_ASID;
}

static void describe_linux(struct vmcb_save_area *save)
{
	struct desc_ptr gdt, idt;

	save->cs = (struct vmcb_seg) { __KERNEL_CS, CODE_ATTRIBUTES, U32_MAX };
	save->ss = (struct vmcb_seg) { __KERNEL_DS, DATA_ATTRIBUTES, U32_MAX };
	native_store_gdt(&gdt);
	store_idt(&idt);
	save->gdtr = (struct vmcb_seg) { .limit = gdt.size, .base = gdt.address };
	save->idtr = (struct vmcb_seg) { .limit = idt.size, .base = idt.address };
	save->cr0 = read_cr0();
	save->cr3 = __read_cr3();
	save->cr4 = __read_cr4();
	get_debugreg(save->dr6, 6);
	get_debugreg(save->dr7, 7);
	rdmsrq(MSR_EFER, save->efer);
	rdmsrq(MSR_IA32_CR_PAT, save->g_pat);
	if (boot_cpu_has(X86_FEATURE_V_SPEC_CTRL))
		rdmsrq(MSR_IA32_SPEC_CTRL, save->spec_ctrl);
	save->rflags = X86_EFLAGS_FIXED;
	save->rip = (u64)guard_launched;
}

static void switch_svm(bool on)
{
	u64 efer;

	rdmsrq(MSR_EFER, efer);
	wrmsrq(MSR_EFER, on ? efer | EFER_SVME : efer & ~EFER_SVME);
}

static bool launch(struct guard_cpu *cpu, const struct guard_tables *tables)
{
	struct vmcb *vmcb = (void *)cpu->control;

	switch_svm(true);
	wrmsrq(MSR_VM_HSAVE_PA, __pa(cpu->host));
	describe_guard(&vmcb->control, tables);
	describe_linux(&vmcb->save);
	/* Interrupts and NMIs wait from here on, whenever the guard runs. */
	asm volatile("clgi; lidt %0; mov %1, %%cr3"
		     : : "m" (tables->idt), "r" (tables->cr3) : "memory");
	return guard_svm_launch(&cpu->control_pa, &vmcb->save.rsp);
}

static void switch_off(void)
{
	asm volatile("stgi" : : : "memory");
	wrmsrq(MSR_VM_HSAVE_PA, 0);
	switch_svm(false);
}

const struct guard_ops guard_svm = {
	.name		= "SVM",
	.obstacle	= obstacle,
	.is_in_use	= is_in_use,
	.intercept_msrs	= intercept_msrs,
	.launch		= launch,
	.withdraw	= guard_svm_withdraw,
	.switch_off	= switch_off,
};
