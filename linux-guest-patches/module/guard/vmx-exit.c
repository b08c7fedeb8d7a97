// SPDX-License-Identifier: GPL-2.0
/*
 * The guard's answers to Linux's exits under VMX. A Linux that is in order has exits for CPUID,
 * for NMIs, and for MSRs beyond the map.
 */
#include <asm/trapnr.h>
#include <uapi/asm/debugreg.h>
#include "guard.h"
#include "vmcs.h"

#define EXCEPTION		(INTR_INFO_VALID_MASK | INTR_TYPE_HARD_EXCEPTION)
#define PROTECTION_FAULT	(EXCEPTION | INTR_INFO_DELIVER_CODE_MASK | X86_TRAP_GP)
#define INVALID_OPCODE		(EXCEPTION | X86_TRAP_UD)
#define NMI			(INTR_INFO_VALID_MASK | INTR_TYPE_NMI_INTR | X86_TRAP_NMI)

static __always_inline void inject(u32 event)
{
	set_field(VM_ENTRY_INTR_INFO_FIELD, event);
	set_field(VM_ENTRY_EXCEPTION_ERROR_CODE, 0);
}

/* Does what the processor does at the end of an instruction. */
static void finish_instruction(void)
{
	set_field(GUEST_RIP, field(GUEST_RIP) + field(VM_EXIT_INSTRUCTION_LEN));
	set_field(GUEST_INTERRUPTIBILITY_INFO, field(GUEST_INTERRUPTIBILITY_INFO) &
					       ~(GUEST_INTR_STATE_STI | GUEST_INTR_STATE_MOV_SS));
	if (field(GUEST_RFLAGS) & X86_EFLAGS_TF)
		set_field(GUEST_PENDING_DBG_EXCEPTIONS,
			  field(GUEST_PENDING_DBG_EXCEPTIONS) | DR_STEP);
}

static void execute_cpuid(struct guard_registers *registers)
{
	asm volatile("cpuid" : "+a" (registers->ax), "=b" (registers->bx), "+c" (registers->cx),
			       "=d" (registers->dx));
}

/* With @wanted, the next exit comes as soon as Linux can take an NMI. */
static void wait_for_nmi_window(bool wanted)
{
	u32 controls = field(CPU_BASED_VM_EXEC_CONTROL) & ~CPU_BASED_NMI_WINDOW_EXITING;

	set_field(CPU_BASED_VM_EXEC_CONTROL, controls | (wanted ? CPU_BASED_NMI_WINDOW_EXITING : 0));
}

static bool is_withdrawal(void)
{
	return field(GUEST_RIP) == (u64)guard_vmx_call && !(field(GUEST_CS_SELECTOR) & 3);
}

u64 guard_vmx_exit(struct guard_registers *registers)
{
	u32 reason = field(VM_EXIT_REASON);

	if (reason & VMX_EXIT_REASONS_FAILED_VMENTRY) {
		if (field(GUEST_RIP) != (u64)guard_launched)
			guard_reset();
		return field(GUEST_RSP);
	}
	switch ((u16)reason) {
	case EXIT_REASON_CPUID:
		execute_cpuid(registers);
		finish_instruction();
		break;
	case EXIT_REASON_MSR_READ:
	case EXIT_REASON_MSR_WRITE:
		if (guard_pass_msr(registers, (u16)reason == EXIT_REASON_MSR_WRITE))
			finish_instruction();
		else
			inject(PROTECTION_FAULT);
		break;
	case EXIT_REASON_EXCEPTION_NMI:
		wait_for_nmi_window(true);
		break;
	case EXIT_REASON_NMI_WINDOW:
		wait_for_nmi_window(false);
		inject(NMI);
		break;
	case EXIT_REASON_EPT_VIOLATION:
		guard_refuse(field(GUEST_PHYSICAL_ADDRESS),
			     field(EXIT_QUALIFICATION) & EPT_VIOLATION_ACC_WRITE, field(GUEST_RIP));
		inject(PROTECTION_FAULT);
		break;
	case EXIT_REASON_VMCALL:
		if (is_withdrawal()) {
			guard_flush_translations();
			return field(GUEST_RSP);
		}
		inject(INVALID_OPCODE);
		break;
	case EXIT_REASON_TRIPLE_FAULT:
	case EXIT_REASON_INIT_SIGNAL:
		/* Linux sends INIT to an online CPU only to reset the machine. */
		guard_reset();
		break;
	default:
		inject(INVALID_OPCODE);
	}
	return 0;
}
