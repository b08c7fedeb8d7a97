// SPDX-License-Identifier: GPL-2.0
/*
 * The guard's answers to Linux's exits under SVM. A Linux that is in order has none, but for MSRs
 * beyond the map, such as those of machine checks, and for the module's broadcasts.
 */
#include <linux/bitops.h>
#include <linux/build_bug.h>
#include <asm/msr-index.h>
#include <asm/page.h>
#include <asm/svm.h>
#include <asm/trapnr.h>
#include "core/broadcast.h"
#include "guard.h"

static_assert(offsetof(struct guard_registers, ax) == GUARD_AX);
static_assert(offsetof(struct guard_registers, bx) == GUARD_BX);
static_assert(offsetof(struct guard_registers, cx) == GUARD_CX);
static_assert(offsetof(struct guard_registers, dx) == GUARD_DX);

#define EXCEPTION		(SVM_EVTINJ_VALID | SVM_EVTINJ_TYPE_EXEPT)
#define PROTECTION_FAULT	(EXCEPTION | SVM_EVTINJ_VALID_ERR | X86_TRAP_GP)
#define INVALID_OPCODE		(EXCEPTION | X86_TRAP_UD)

#define FAULT_BY_WRITE		BIT(1)
#define MSR_INSTRUCTION_BYTES	2
#define VMMCALL_BYTES		3

/* Returns false if the instruction must fault. */
static bool execute_msr(struct vmcb *vmcb, struct guard_registers *registers)
{
	bool writes = vmcb->control.exit_info_1;

	registers->ax = vmcb->save.rax;
	switch ((u32)registers->cx) {
	case MSR_EFER:
		/* The processor runs no guest without SVME. */
		vmcb->save.efer = (u32)registers->ax | registers->dx << 32 | EFER_SVME;
		break;
	case MSR_VM_HSAVE_PA:
		return false;
	default:
		if (!guard_pass_msr(registers, writes))
			return false;
	}
	vmcb->save.rax = registers->ax;
	vmcb->save.rip += MSR_INSTRUCTION_BYTES;
	vmcb->control.int_state &= ~SVM_INTERRUPT_SHADOW_MASK;
	return true;
}

u64 guard_svm_exit(struct guard_registers *registers)
{
	struct vmcb *vmcb = (void *)guard_cpu_of(registers)->control;
	struct vmcb_control_area *control = &vmcb->control;

	control->tlb_ctl = TLB_CONTROL_DO_NOTHING;
	control->event_inj = 0;
	switch ((u32)control->exit_code) {
	case SVM_EXIT_MSR:
		if (!execute_msr(vmcb, registers))
			control->event_inj = PROTECTION_FAULT;
		return 0;
	case SVM_EXIT_NPF:
		guard_refuse(control->exit_info_2, control->exit_info_1 & FAULT_BY_WRITE,
			     vmcb->save.rip);
		control->event_inj = PROTECTION_FAULT;
		return 0;
	case SVM_EXIT_VMMCALL:
		if (vmcb->save.cpl)
			break;
		if (vmcb->save.rip == (u64)guard_svm_broadcast_call) {
			broadcast_natively(registers->di, registers->si, registers->dx);
			vmcb->save.rip += VMMCALL_BYTES;
			return 0;
		}
		if (vmcb->save.rip != (u64)guard_svm_call)
			break;
		guard_flush_translations();
		return vmcb->save.rsp;
	case (u32)SVM_EXIT_ERR:
		/* The processor has refused the VMCB. */
		if (vmcb->save.rip != (u64)guard_launched)
			guard_reset();
		return vmcb->save.rsp;
	}
	control->event_inj = INVALID_OPCODE;
	return 0;
}
