/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The code that runs on a compute core, and the memory that it shares with Linux. This code must
 * not call functions of Linux. It has no per-CPU data either, because GS belongs to the program.
 */
#ifndef __DECOUPLE_RESIDENT_H
#define __DECOUPLE_RESIDENT_H

/* Offsets in struct resident for enter.S; resident.c checks them. */
#define RESIDENT_REGS		0x138
#define RESIDENT_VECTOR		0x1e0
#define RESIDENT_STATE		0x200
#define RESIDENT_NMI_SEEN	0x204
#define RESIDENT_STOP		0x210
#define RESIDENT_FLUSH		0x214
#define RESIDENT_FLUSHED	0x218
#define RESIDENT_KERNEL_SP	0x1000

/* The page in which a core starts. Linux reserves the first MiB, and uses few of its pages. */
#define LAUNCH_PAGE		0x8000

/* enum resident_state */
#define RESIDENT_RUN		1

#ifndef __ASSEMBLY__
#include <linux/atomic.h>
#include <linux/types.h>
#include <asm/desc_defs.h>
#include <asm/processor.h>
#include <asm/ptrace.h>

/* Values of resident.state. Linux sets RESIDENT_RUN to have the core run the thread. */
#define RESIDENT_IDLE		0	/* the core is free, or its thread is in Linux */
#define RESIDENT_TRAPPED	2	/* set by the core: the thread trapped */

/* The reason why the thread stopped. The error code is in regs.orig_ax. */
struct resident_trap {
	u64 vector;
	u64 address;		/* of a page fault */
	u64 tsc;
};

/* The part of a core that Linux fills once, and never touches again. The guard hides it. */
struct resident_own {
	u64 kernel_sp;
	u64 kernel_cr3;
	/* The registers and tables with which the core starts. */
	u64 cr0, cr4, efer, pat, xcr0;
	u32 tsc_aux;
	struct desc_ptr idt;
	u64 gdt[GDT_ENTRIES];
	struct x86_hw_tss tss __aligned(16);

	u8 nmi_stack[1024] __aligned(16);
	struct resident *self;	/* leads resident_nmi from its stack to the core */
	u8 stack[6 * 1024] __aligned(16);
};

/* A compute core. Linux and the core talk to each other through the first page. */
struct resident {
	/* Registers are pushed and popped in place, and exceptions push below them. */
	u64 room[39];
	struct pt_regs regs;
	struct resident_trap trap;

	u32 state __aligned(64);
	u32 nmi_seen;		/* an NMI came while the core's own code ran */
	u32 alive;		/* the core has started */
	u32 halted;
	u32 stop;		/* set by Linux: the thread must trap */
	atomic_t flush;		/* number of requests to drop translations */
	u32 flushed;		/* number of these requests that are done */

	u64 user_cr3;		/* the process's page table, with Linux's kernel half */
	/*
	 * The process's page table as long as the core may have translations from it. The core keeps
	 * it while the thread is in Linux, and leaves it when it halts. 0: it uses kernel_cr3.
	 */
	u64 table;

	u64 fs, gs;
	u32 pkru;
	bool load_xstate;	/* Linux has changed xstate, xfd and spec_ctrl: load them */
	bool new_thread;	/* the last thread's branch predictions must go */
	u64 xfd, spec_ctrl;
	/*
	 * The thread's extended state stays in the core's registers until Linux wants it, or until
	 * the core halts. As long as `holds_xstate` is set, `xstate` is out of date.
	 */
	u32 want_xstate;
	u32 holds_xstate;
	void *xstate;
	u64 xstate_mask;

	void *mm;		/* the address space that the core may have translations of */

	u32 sleeping;		/* the thread's Linux context sleeps: wake it after a trap */
	u32 bell_command;
	u32 bell_apic;
	bool x2apic;
	bool has_pkru, has_xfd, has_spec_ctrl, has_ibpb;

	struct resident_own own __aligned(PAGE_SIZE);
};

/* Looks at the state a few times in quick succession. True as soon as it is @wanted. */
static __always_inline bool resident_poll_briefly(struct resident *r, u32 wanted)
{
	asm goto(".rept 4; pause; cmpl %1, %0; je %l[found]; .endr"
		 : : "m" (r->state), "ir" (wanted) : "cc", "memory" : found);
	return false;
found:
	return true;
}

/*
 * The same for a longer wait, with more time between the looks: each look takes the cache line
 * from the other side, which is about to write it.
 */
static __always_inline bool resident_poll(struct resident *r, u32 wanted)
{
	asm goto(".rept 8; .rept 4; pause; .endr; cmpl %1, %0; je %l[found]; .endr"
		 : : "m" (r->state), "ir" (wanted) : "cc", "memory" : found);
	return false;
found:
	return true;
}

/* resident.c; enter.S calls them. */
void resident_load_segments(struct resident *r);
void resident_start(struct resident *r);

/* enter.S */
void resident_enter(struct resident *r);
void resident_halt(struct resident *r);
extern const char resident_code[], resident_code_end[];
extern const char resident_nmi[];
extern const char resident_vectors[];
extern const char launch_page[], launch_page_end[], launch_cr4[], launch_cr3[],
	launch_core[], launch_stack[];
#endif /* __ASSEMBLY__ */

#endif /* __DECOUPLE_RESIDENT_H */
