/* SPDX-License-Identifier: GPL-2.0 */
/* Counts a core's traps and their time, on the path of each call. The caller holds the seat. */
#ifndef __DECOUPLE_ACCOUNT_H
#define __DECOUPLE_ACCOUNT_H

#include <linux/tracepoint-defs.h>
#include <asm/trapnr.h>
#include "log.h"

DECLARE_TRACEPOINT(decouple_trap);
DECLARE_TRACEPOINT(decouple_answer);
void decouple_trace_trap(struct decouple_seat *seat, struct mk_trap_frame *frame);
void decouple_trace_answer(struct decouple_seat *seat, u64 ticks);

/* For the log of a job. */
void decouple_log_arrival(struct decouple_seat *seat, struct mk_trap_frame *frame);
void decouple_log_departure(struct decouple_seat *seat);
void decouple_log_flushes(struct mm_struct *mm, u64 begin);

static __always_inline void decouple_count_trap(struct decouple_seat *seat,
						struct mk_trap_frame *frame)
{
	struct decouple_stats *stats = &seat->core->stats;
	u64 trap = frame->trapno;

	seat->trap_tsc = mk_rdtsc();
	seat->call = likely(trap == MK_TRAP_SYSCALL) ? frame->regs.orig_rax : DECOUPLE_SYSCALLS;
	switch (__builtin_expect(trap, MK_TRAP_SYSCALL)) {
	case MK_TRAP_SYSCALL:
		stats->syscalls++;
		break;
	case X86_TRAP_PF:
		stats->faults++;
		break;
	case MK_TRAP_IRQ:
		seat->core->seats->samples += decouple_is_profiled();
		fallthrough;
	case MK_TRAP_STOP:
		stats->stops++;
		break;
	default:
		stats->traps++;
	}
	if (tracepoint_enabled(decouple_trap))
		decouple_trace_trap(seat, frame);
}

/* current is about to return to its program, from the system call @call or DECOUPLE_SYSCALLS. */
static __always_inline void decouple_count_answer(struct decouple_seat *seat, unsigned long call)
{
	struct decouple_stats *stats = &seat->core->stats;
	u64 ticks = mk_rdtsc() - seat->trap_tsc;

	stats->answer_ticks += ticks;
	if (call < DECOUPLE_SYSCALLS) {
		stats->by_number[call].count++;
		stats->by_number[call].ticks += ticks;
	}
	if (tracepoint_enabled(decouple_answer))
		decouple_trace_answer(seat, ticks);
}

#endif
