// SPDX-License-Identifier: GPL-2.0
/*
 * The main loop of a compute core: run the thread until it traps, inform Linux, and wait for the
 * answer. No other code runs on the core.
 */
#include <asm/apicdef.h>
#include <asm/fixmap.h>
#include <asm/msr-index.h>
#include <asm/processor-flags.h>
#include <asm/segment.h>
#include <asm/trapnr.h>
#include <linux/build_bug.h>
#include <linux/stddef.h>
#include "resident.h"

static_assert(offsetof(struct resident, regs) == RESIDENT_REGS);
static_assert(offsetof(struct resident, own.kernel_sp) == RESIDENT_KERNEL_SP);
static_assert(offsetof(struct resident, trap.vector) == RESIDENT_VECTOR);
static_assert(offsetof(struct resident, state) == RESIDENT_STATE);
static_assert(offsetof(struct resident, nmi_seen) == RESIDENT_NMI_SEEN);
static_assert(offsetof(struct resident, stop) == RESIDENT_STOP);
static_assert(offsetof(struct resident, flush) == RESIDENT_FLUSH);
static_assert(offsetof(struct resident, flushed) == RESIDENT_FLUSHED);
/* The processor aligns the stack to 16 bytes before it pushes its frame. */
static_assert((offsetof(struct resident, regs) + sizeof(struct pt_regs)) % 16 == 0);

/* The core calls resident_poll() this often before it halts. */
#define POLLS		600

#define TSS_BUSY	BIT_ULL(41)

/* Flags that a program may set. The interrupt flag is always set. */
#define USER_FLAGS	(X86_EFLAGS_CF | X86_EFLAGS_PF | X86_EFLAGS_AF | X86_EFLAGS_ZF | \
			 X86_EFLAGS_SF | X86_EFLAGS_TF | X86_EFLAGS_DF | X86_EFLAGS_OF | \
			 X86_EFLAGS_NT | X86_EFLAGS_RF | X86_EFLAGS_AC | X86_EFLAGS_ID)

static __always_inline u64 tsc(void)
{
	u32 low, high;

	asm volatile("rdtsc" : "=a" (low), "=d" (high));
	return low | (u64)high << 32;
}

static __always_inline void write_msr(u32 msr, u64 value)
{
	asm volatile("wrmsr" : : "c" (msr), "a" ((u32)value), "d" ((u32)(value >> 32)) : "memory");
}

/*
 * Wakes the thread's context in Linux by an interrupt. The core's own APIC stays disabled, as
 * INIT has left it. So it can send interrupts, but receives only NMIs: Linux's broadcasts reach
 * offline cores, too, and must not disturb the thread.
 */
static void ring(struct resident *r)
{
	if (r->x2apic) {
		/* The command does not wait for earlier stores, which Linux must see. */
		asm volatile("mfence; lfence" : : : "memory");
		write_msr(APIC_BASE_MSR + (APIC_ICR >> 4),
			  (u64)r->bell_apic << 32 | r->bell_command);
	} else {
		*(volatile u32 *)(APIC_BASE + APIC_ICR2) = r->bell_apic << 24;
		*(volatile u32 *)(APIC_BASE + APIC_ICR) = r->bell_command;
	}
}

/* Loads the registers that change only while Linux runs the thread natively. */
static void load_xstate(struct resident *r)
{
	if (r->new_thread && r->has_ibpb)
		write_msr(MSR_IA32_PRED_CMD, PRED_CMD_IBPB);
	r->new_thread = false;
	if (r->has_spec_ctrl)
		write_msr(MSR_IA32_SPEC_CTRL, r->spec_ctrl);
	/* XFD would keep XRSTOR from clearing the last thread's tiles. */
	if (r->has_xfd)
		write_msr(MSR_IA32_XFD, 0);
	asm volatile("xrstor64 (%0)" : : "r" (r->xstate), "a" ((u32)r->xstate_mask),
		     "d" ((u32)(r->xstate_mask >> 32)) : "memory");
	if (r->has_xfd)
		write_msr(MSR_IA32_XFD, r->xfd);
	r->load_xstate = false;
}

static void load_state(struct resident *r)
{
	u32 pkru;

	if (r->load_xstate)
		load_xstate(r);
	r->holds_xstate = 1;
	if (r->has_pkru) {
		asm volatile("rdpkru" : "=a" (pkru) : "c" (0) : "edx");
		/* Writing takes much longer than reading. */
		if (pkru != r->pkru)
			asm volatile("wrpkru" : : "a" (r->pkru), "c" (0), "d" (0));
	}
	asm volatile("wrfsbase %0; wrgsbase %1" : : "r" (r->fs), "r" (r->gs));
}

static void save_state(struct resident *r)
{
	if (r->has_pkru)
		asm volatile("rdpkru" : "=a" (r->pkru) : "c" (0) : "edx");
	asm volatile("rdfsbase %0; rdgsbase %1" : "=r" (r->fs), "=r" (r->gs));
}

static void save_xstate(struct resident *r)
{
	asm volatile("xsave64 (%0)" : : "r" (r->xstate), "a" ((u32)r->xstate_mask),
		     "d" ((u32)(r->xstate_mask >> 32)) : "memory");
	/* Linux reads the state as soon as it sees this value. */
	smp_store_release(&r->holds_xstate, 0);
}

static void load_table(u64 table)
{
	asm volatile("mov %0, %%cr3" : : "r" (table) : "memory");
}

/*
 * Loads the thread's page table, unless the core still has it and Linux has not asked for a flush.
 * While the thread runs, resident_nmi handles these requests.
 */
static void take_table(struct resident *r)
{
	u32 asked;

	/* Linux writes `flush` before it reads `table`: one notices the other. */
	if (arch_xchg(&r->table, r->user_cr3) == r->user_cr3 &&
	    atomic_read(&r->flush) == r->flushed)
		return;
	asked = atomic_read(&r->flush);
	load_table(r->user_cr3);
	/* Linux may free pages and page tables as soon as it sees this value. */
	smp_store_release(&r->flushed, asked);
}

/* Drops all translations of the thread's address space. */
static void leave_table(struct resident *r)
{
	load_table(r->own.kernel_cr3);
	/* Linux may free the page table as soon as it sees this value. */
	smp_store_release(&r->table, 0);
}

/* Runs the thread until it traps, or until Linux asks it to stop. */
static void run(struct resident *r)
{
	r->regs.cs = __USER_CS;
	r->regs.ss = __USER_DS;
	r->regs.flags = (r->regs.flags & USER_FLAGS) | X86_EFLAGS_IF | X86_EFLAGS_FIXED;
	load_state(r);
	do {
		/* An NMI from here on makes resident_enter() return, so no request is missed. */
		WRITE_ONCE(r->nmi_seen, 0);
		take_table(r);
		r->trap.vector = X86_TRAP_NMI;
		if (READ_ONCE(r->stop))
			break;
		resident_enter(r);
	} while (r->trap.vector == X86_TRAP_NMI);
	if (r->trap.vector == X86_TRAP_PF)
		asm volatile("mov %%cr2, %0" : "=r" (r->trap.address));
	/*
	 * Linux executes the instruction natively, and so meets a lost page itself. A second
	 * machine check would shut the machine down if this one still counted as in progress.
	 */
	if (r->trap.vector == X86_TRAP_MC)
		write_msr(MSR_IA32_MCG_STATUS, 0);
	r->trap.tsc = tsc();
	save_state(r);
}

/* Waits for Linux's answer: polls first, and then halts until an NMI. */
static void wait(struct resident *r)
{
	unsigned int i;

	if (resident_poll_briefly(r, RESIDENT_RUN))
		return;
	for (i = 0; i < POLLS; i++) {
		if (resident_poll(r, RESIDENT_RUN))
			return;
		if (r->table && atomic_read(&r->flush) != r->flushed)
			leave_table(r);
		if (r->holds_xstate && READ_ONCE(r->want_xstate))
			save_xstate(r);
	}
	if (r->table)
		leave_table(r);
	if (r->holds_xstate)
		save_xstate(r);
	WRITE_ONCE(r->halted, 1);
	asm volatile("mfence" : : : "memory");
	resident_halt(r);
	WRITE_ONCE(r->halted, 0);
}

void resident_load_segments(struct resident *r)
{
	struct desc_ptr gdt = { sizeof(r->own.gdt) - 1, (u64)r->own.gdt };

	/* An earlier start of the core has marked its TSS as busy. */
	r->own.gdt[GDT_ENTRY_TSS] &= ~TSS_BUSY;
	asm volatile("lgdt %0; mov %w1, %%ss; mov %w2, %%ds; mov %w2, %%es; mov %w2, %%fs; mov %w2, %%gs; ltr %w3"
		     : : "m" (gdt), "r" (__KERNEL_DS), "r" (0), "r" (GDT_ENTRY_TSS * 8));
}

void resident_start(struct resident *r)
{
	asm volatile("mov %0, %%cr3; lidt %1"
		     : : "r" (r->own.kernel_cr3), "m" (r->own.idt) : "memory");
	asm volatile("mov %0, %%cr4; mov %1, %%cr0" : : "r" (r->own.cr4), "r" (r->own.cr0));
	asm volatile("xsetbv" : : "c" (0), "a" ((u32)r->own.xcr0),
		     "d" ((u32)(r->own.xcr0 >> 32)));
	/* With SCE off, SYSCALL raises an exception. So all requests to Linux are exceptions. */
	write_msr(MSR_EFER, r->own.efer & ~EFER_SCE);
	write_msr(MSR_IA32_CR_PAT, r->own.pat);
	/* INIT keeps Linux's values of these registers: SYSENTER would lead into Linux's code. */
	write_msr(MSR_IA32_SYSENTER_CS, 0);
	write_msr(MSR_TSC_AUX, r->own.tsc_aux);
	/* The core is ready. */
	smp_store_release(&r->alive, 1);
	for (;;) {
		wait(r);
		/* Linux fills the rest of the structure before it sets the state. */
		if (smp_load_acquire(&r->state) != RESIDENT_RUN)
			continue;
		run(r);
		/*
		 * Linux reads the rest of the structure after this state. It sets `sleeping`
		 * before it reads the state again, so one of the two notices the other.
		 */
		arch_xchg(&r->state, RESIDENT_TRAPPED);
		if (READ_ONCE(r->sleeping))
			ring(r);
	}
}
