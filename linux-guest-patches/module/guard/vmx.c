// SPDX-License-Identifier: GPL-2.0
/*
 * Starts and ends the guard by Intel's VMX (SDM volume 3, chapters 25 to 29).
 */
#include <linux/smp.h>
#include <asm/apicdef.h>
#include <asm/cpu_entry_area.h>
#include <asm/debugreg.h>
#include <asm/desc.h>
#include <asm/msr.h>
#include <asm/tlbflush.h>
#include "core/core.h"
#include "guard.h"
#include "vmcs.h"

/* Access rights of segments, in the VMCS's form. */
#define CODE_RIGHTS		0xa09b
#define DATA_RIGHTS		0xc093
#define BUSY_TSS_RIGHTS		0x8b
#define LDT_RIGHTS		0x82
#define UNUSABLE		BIT(16)

#define HAS_TRUE_CONTROLS	BIT_ULL(55)
#define EPT_NEEDED		(VMX_EPT_PAGE_WALK_4_BIT | VMX_EPTP_WB_BIT | VMX_EPT_2MB_PAGE_BIT | \
				 VMX_EPT_1GB_PAGE_BIT | VMX_EPT_INVEPT_BIT | \
				 VMX_EPT_EXTENT_GLOBAL_BIT)
#define EPT_WRITE_BACK		(6 << VMX_EPT_MT_EPTE_SHIFT)

/* A field of controls. Without the `wished` ones, a guest's instructions would be invalid. */
static const struct controls {
	u32 field, msr, needed, wished;
} all_controls[] = {
	{ PIN_BASED_VM_EXEC_CONTROL, MSR_IA32_VMX_TRUE_PINBASED_CTLS,
	  PIN_BASED_NMI_EXITING | PIN_BASED_VIRTUAL_NMIS },
	{ CPU_BASED_VM_EXEC_CONTROL, MSR_IA32_VMX_TRUE_PROCBASED_CTLS,
	  CPU_BASED_USE_MSR_BITMAPS | CPU_BASED_ACTIVATE_SECONDARY_CONTROLS },
	{ SECONDARY_VM_EXEC_CONTROL, MSR_IA32_VMX_PROCBASED_CTLS2, SECONDARY_EXEC_ENABLE_EPT,
	  SECONDARY_EXEC_ENABLE_RDTSCP | SECONDARY_EXEC_ENABLE_INVPCID | VMCS_CONTROL_BIT(XSAVES) |
	  SECONDARY_EXEC_ENABLE_USR_WAIT_PAUSE },
	{ VM_EXIT_CONTROLS, MSR_IA32_VMX_TRUE_EXIT_CTLS,
	  VM_EXIT_HOST_ADDR_SPACE_SIZE | VM_EXIT_SAVE_DEBUG_CONTROLS },
	{ VM_ENTRY_CONTROLS, MSR_IA32_VMX_TRUE_ENTRY_CTLS,
	  VM_ENTRY_IA32E_MODE | VM_ENTRY_LOAD_DEBUG_CONTROLS },
};

static unsigned int levels;

/* An MSR that the processor lacks reads as 0, and so offers nothing. */
static u64 msr(u32 number)
{
	u64 value;

	return rdmsrq_safe(number, &value) ? 0 : value;
}

/* The lower half of the MSR has the controls that must be set, the upper half those that may. */
static u32 choose(const struct controls *controls)
{
	u64 allowed = msr(controls->msr);

	return (controls->needed | controls->wished | lower_32_bits(allowed)) &
	       upper_32_bits(allowed);
}

static const char *obstacle(struct guard_paging *paging)
{
	u64 ept = msr(MSR_IA32_VMX_EPT_VPID_CAP);
	bool suffices = msr(MSR_IA32_VMX_BASIC) & HAS_TRUE_CONTROLS && !(EPT_NEEDED & ~ept);
	unsigned int i;

	/* Linux clears this flag if the firmware has locked VMX away. */
	if (!boot_cpu_has(X86_FEATURE_VMX))
		return "VMX is switched off: switch it on in the firmware's settings";
	for (i = 0; i < ARRAY_SIZE(all_controls); i++)
		suffices &= !(all_controls[i].needed & ~choose(&all_controls[i]));
	if (!suffices)
		return "this processor lacks nested paging with 1 GiB pages";
	levels = boot_cpu_data.x86_phys_bits > 48 && ept & VMX_EPT_PAGE_WALK_5_BIT ? 5 : 4;
	paging->levels = levels;
	paging->cached = EPT_WRITE_BACK;
	return NULL;
}

static bool is_in_use(void)
{
	return __read_cr4() & X86_CR4_VMXE;
}

/* No MSR has a meaning for the guard. */
static void intercept_msrs(u8 *map)
{
}

static void describe_controls(const struct guard_tables *tables)
{
	static const u32 unused[] = {
		EXCEPTION_BITMAP, PAGE_FAULT_ERROR_CODE_MASK, PAGE_FAULT_ERROR_CODE_MATCH,
		CR3_TARGET_COUNT, VM_EXIT_MSR_STORE_COUNT, VM_EXIT_MSR_LOAD_COUNT,
		VM_ENTRY_MSR_LOAD_COUNT, VM_ENTRY_INTR_INFO_FIELD, CR0_GUEST_HOST_MASK,
		CR4_GUEST_HOST_MASK, XSS_EXIT_BITMAP, GUEST_ACTIVITY_STATE,
		GUEST_INTERRUPTIBILITY_INFO, GUEST_PENDING_DBG_EXCEPTIONS, HOST_DS_SELECTOR,
		HOST_ES_SELECTOR, HOST_FS_SELECTOR, HOST_GS_SELECTOR, HOST_FS_BASE,
		HOST_IA32_SYSENTER_CS, HOST_IA32_SYSENTER_ESP, HOST_IA32_SYSENTER_EIP,
	};
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(unused); i++)
		set_field(unused[i], 0);
	for (i = 0; i < ARRAY_SIZE(all_controls); i++)
		set_field(all_controls[i].field, choose(&all_controls[i]));
	set_field(MSR_BITMAP, __pa(tables->msrs));
	set_field(EPT_POINTER, tables->nested | VMX_EPTP_MT_WB |
			       (levels == 5 ? VMX_EPTP_PWL_5 : VMX_EPTP_PWL_4));
	set_field(VMCS_LINK_POINTER, U64_MAX);
}

/* The fields of the segment registers lie in the same order, two numbers apart. */
static void set_segment(u32 selector_field, u16 selector, u32 rights, u64 base, u32 limit)
{
	u32 step = selector_field - GUEST_ES_SELECTOR;

	set_field(selector_field, selector);
	set_field(GUEST_ES_AR_BYTES + step, rights);
	set_field(GUEST_ES_BASE + step, base);
	set_field(GUEST_ES_LIMIT + step, limit);
}

static void set_system_segment(u32 selector_field, u16 selector, u32 rights)
{
	const struct desc_struct *descriptor = get_current_gdt_ro() + selector / 8;
	u64 base = get_desc_base(descriptor) | (u64)*(u32 *)(descriptor + 1) << 32;

	set_segment(selector_field, selector, selector ? rights : UNUSABLE, selector ? base : 0,
		    get_desc_limit(descriptor));
}

/* A kernel thread launches, and its data segments are null. */
static void describe_linux(void)
{
	struct desc_ptr gdt, idt;
	unsigned long dr7;
	u16 ldt;

	set_segment(GUEST_CS_SELECTOR, __KERNEL_CS, CODE_RIGHTS, 0, U32_MAX);
	set_segment(GUEST_SS_SELECTOR, __KERNEL_DS, DATA_RIGHTS, 0, U32_MAX);
	set_segment(GUEST_DS_SELECTOR, 0, UNUSABLE, 0, 0);
	set_segment(GUEST_ES_SELECTOR, 0, UNUSABLE, 0, 0);
	set_segment(GUEST_FS_SELECTOR, 0, UNUSABLE, msr(MSR_FS_BASE), 0);
	set_segment(GUEST_GS_SELECTOR, 0, UNUSABLE, msr(MSR_GS_BASE), 0);
	store_ldt(ldt);
	set_system_segment(GUEST_LDTR_SELECTOR, ldt, LDT_RIGHTS);
	set_system_segment(GUEST_TR_SELECTOR, GDT_ENTRY_TSS * 8, BUSY_TSS_RIGHTS);
	native_store_gdt(&gdt);
	store_idt(&idt);
	set_field(GUEST_GDTR_BASE, gdt.address);
	set_field(GUEST_GDTR_LIMIT, gdt.size);
	set_field(GUEST_IDTR_BASE, idt.address);
	set_field(GUEST_IDTR_LIMIT, idt.size);
	set_field(GUEST_CR0, read_cr0());
	set_field(GUEST_CR3, __read_cr3());
	set_field(GUEST_CR4, __read_cr4());
	get_debugreg(dr7, 7);
	set_field(GUEST_DR7, dr7);
	set_field(GUEST_IA32_DEBUGCTL, msr(MSR_IA32_DEBUGCTLMSR));
	set_field(GUEST_SYSENTER_CS, msr(MSR_IA32_SYSENTER_CS));
	set_field(GUEST_SYSENTER_ESP, msr(MSR_IA32_SYSENTER_ESP));
	set_field(GUEST_SYSENTER_EIP, msr(MSR_IA32_SYSENTER_EIP));
	set_field(GUEST_RFLAGS, X86_EFLAGS_FIXED);
	set_field(GUEST_RIP, (u64)guard_launched);
}

/* GS, GDT and TSS are Linux's, so that Linux's code can go on after a withdrawal. */
static void describe_guard(struct guard_cpu *cpu, const struct guard_tables *tables)
{
	set_field(HOST_CS_SELECTOR, __KERNEL_CS);
	set_field(HOST_SS_SELECTOR, __KERNEL_DS);
	set_field(HOST_TR_SELECTOR, GDT_ENTRY_TSS * 8);
	set_field(HOST_GS_BASE, field(GUEST_GS_BASE));
	set_field(HOST_TR_BASE, field(GUEST_TR_BASE));
	set_field(HOST_GDTR_BASE, field(GUEST_GDTR_BASE));
	set_field(HOST_IDTR_BASE, tables->idt.address);
	set_field(HOST_CR0, read_cr0());
	set_field(HOST_CR3, tables->cr3);
	/* The guard's exception handlers do not begin with ENDBR. */
	set_field(HOST_CR4, __read_cr4() & ~X86_CR4_CET);
	set_field(HOST_RSP, (u64)&cpu->control_pa);
	set_field(HOST_RIP, (u64)guard_vmx_entry);
}

static DEFINE_PER_CPU(bool, is_on);

static bool switch_on(struct guard_cpu *cpu)
{
	u32 revision = msr(MSR_IA32_VMX_BASIC) & GENMASK(30, 0);
	u64 area = __pa(cpu->host);
	bool failed;

	*(u32 *)cpu->host = revision;
	*(u32 *)cpu->control = revision;
	/* KVM takes this bit for a sign that VMX is in use, and does not start. */
	call_hidden(cr4_update_irqsoff)(X86_CR4_VMXE, 0);
	asm volatile("1: vmxon %1; setna %0; 2:" _ASM_EXTABLE(1b, 2b)
		     : "=q" (failed) : "m" (area), "0" (true) : "cc", "memory");
	if (!failed)
		asm volatile("vmclear %0; vmptrld %0" : : "m" (cpu->control_pa) : "cc", "memory");
	this_cpu_write(is_on, !failed);
	return !failed;
}

static bool launch(struct guard_cpu *cpu, const struct guard_tables *tables)
{
	struct { u64 tables, reserved; } all = { };

	if (!switch_on(cpu))
		return false;
	describe_controls(tables);
	describe_linux();
	describe_guard(cpu, tables);
	/* An earlier guest's tables may have had the same address. */
	asm volatile("invept %0, %1"
		     : : "m" (all), "r" ((u64)VMX_EPT_EXTENT_GLOBAL) : "cc", "memory");
	return guard_vmx_launch();
}

static void switch_off(void)
{
	bool nmi_waits = false;
	u64 control;

	if (this_cpu_xchg(is_on, false)) {
		nmi_waits = field(CPU_BASED_VM_EXEC_CONTROL) & CPU_BASED_NMI_WINDOW_EXITING;
		/* Otherwise the processor might write the VMCS back when its page is free. */
		asm volatile("vmptrst %0; vmclear %0; vmxoff" : "=m" (control) : : "cc", "memory");
	}
	call_hidden(cr4_update_irqsoff)(0, X86_CR4_VMXE);
	/* An exit shortens the TSS, which cuts off its map of I/O ports. */
	invalidate_tss_limit();
	if (nmi_waits)
		decouple_send(APIC_DM_NMI, smp_processor_id());
}

const struct guard_ops guard_vmx = {
	.name		= "VMX",
	.obstacle	= obstacle,
	.is_in_use	= is_in_use,
	.intercept_msrs	= intercept_msrs,
	.launch		= launch,
	.withdraw	= guard_vmx_withdraw,
	.switch_off	= switch_off,
};
