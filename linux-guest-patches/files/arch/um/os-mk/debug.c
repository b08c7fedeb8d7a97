// SPDX-License-Identifier: GPL-2.0
/*
 * Debug registers. A tracer sets those of a thread as on x86-64, and the same values are
 * refused. The microkernel loads them while the thread's user code runs, on every kind of
 * core, and reports at a trap which breakpoints were hit.
 */

#include <linux/ptrace.h>
#include <linux/sched.h>
#include <linux/string.h>
#include <uapi/asm/debugreg.h>
#include <asm/mk.h>
#include <asm/processor-flags.h>
#include "os-mk.h"

#define BREAKPOINTS	(DR_LASTADDR + 1)

static_assert(sizeof_field(struct mk_debug, regs) == sizeof(struct mk_debug_regs));

/* Type and length of breakpoint @nr. */
static unsigned int kind_of(unsigned long control, int nr)
{
	return control >> (DR_CONTROL_SHIFT + DR_CONTROL_SIZE * nr) & 15;
}

static bool is_enabled(unsigned long control, int nr)
{
	return control >> (DR_ENABLE_SIZE * nr) & (DR_LOCAL_ENABLE | DR_GLOBAL_ENABLE);
}

static bool is_valid(unsigned long address, unsigned int kind)
{
	unsigned int length = kind & 12;

	switch (kind & 3) {
	case DR_RW_EXECUTE:
		if (length != DR_LEN_1)
			return false;
		break;
	case DR_RW_WRITE:
	case DR_RW_READ:
		break;
	default:
		return false;
	}
	/* The alignment masks of the lengths 1, 2, 8 and 4, in the order of their codes. */
	return address < TASK_SIZE_MAX && !(address & "\0\1\7\3"[length / 4]);
}

unsigned long mk_debug_get(struct task_struct *task, int nr)
{
	struct mk_debug *debug = &task->thread.debug;

	switch (nr) {
	case DR_FIRSTADDR ... DR_LASTADDR:
		return debug->regs.address[nr];
	case DR_STATUS:
		return debug->status ^ DR6_RESERVED;
	case DR_CONTROL:
		return debug->control;
	default:
		return 0;
	}
}

/*
 * @task is stopped. Before it runs again, mk_debug_switch() hands the new values to the
 * microkernel.
 */
int mk_debug_set(struct task_struct *task, int nr, unsigned long value)
{
	struct mk_debug *debug = &task->thread.debug;
	unsigned long control = value & ~DR_CONTROL_RESERVED;
	unsigned int used = debug->used;
	int i;

	switch (nr) {
	case DR_FIRSTADDR ... DR_LASTADDR:
		if (!is_valid(value, used & BIT(nr) ? kind_of(debug->control, nr) : 0))
			return -EINVAL;
		debug->regs.address[nr] = value;
		debug->used |= BIT(nr);
		return 0;
	case DR_STATUS:
		debug->status = value ^ DR6_RESERVED;
		return 0;
	case DR_CONTROL:
		for (i = 0; i < BREAKPOINTS; i++) {
			if (is_enabled(control, i))
				used |= BIT(i);
			if (used & BIT(i) &&
			    !is_valid(debug->regs.address[i], kind_of(control, i)))
				return -EINVAL;
		}
		debug->used = used;
		debug->control = value;
		/* 0 tells the microkernel that no breakpoint is enabled, so it loads nothing. */
		debug->regs.control = control & 0xff ? control : 0;
		return 0;
	default:
		return -EIO;
	}
}

/* New threads and new programs start without breakpoints. */
void mk_debug_flush(struct task_struct *task)
{
	memset(&task->thread.debug, 0, sizeof(task->thread.debug));
	/* The vCPU's registers may be those of another thread's program, which runs on. */
	if (task == current && !mk_this_vcpu()->mk_aside)
		mk_this_vcpu()->debug.control = 0;
}

/* The next user context of this CPU is that of @to. */
void mk_debug_switch(struct task_struct *to)
{
	memcpy(&mk_this_vcpu()->debug, &to->thread.debug.regs, sizeof(struct mk_debug_regs));
}

/* Handles a debug exception of current: a breakpoint or a step. Returns the signal's si_code. */
int mk_debug_trap(struct pt_regs *regs)
{
	struct mk_debug *debug = &current->thread.debug;
	unsigned long met = regs->regs.address;
	int i;

	/* The field held DR6 and not an address: do not report it as one. */
	regs->regs.address = 0;
	debug->status = met & DR_STEP;
	for (i = 0; i < BREAKPOINTS; i++) {
		if (!(met & BIT(i)) || !is_enabled(debug->regs.control, i))
			continue;
		if ((kind_of(debug->regs.control, i) & 3) == DR_RW_EXECUTE) {
			/*
			 * The step ended before this instruction: report only the step. The
			 * breakpoint will trap again when the thread continues.
			 */
			if (met & DR_STEP)
				continue;
			/* RF lets the instruction execute, or it would trap for ever. */
			PT_REGS_EFLAGS(regs) |= X86_EFLAGS_RF;
		}
		debug->status |= BIT(i);
	}
	if (debug->status & DR_STEP)
		return TRAP_TRACE;
	return debug->status ? TRAP_HWBKPT : TRAP_BRKPT;
}
