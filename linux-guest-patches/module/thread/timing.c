// SPDX-License-Identifier: GPL-2.0
/*
 * The begin and the end of a thread's traps, for the log of its job.
 *
 * The core notes two moments in the frame: the trap, and the return to the program. It tells the
 * return only with the next trap, so the last way back stands in for the present one. Both moments
 * lie inside the microkernel, and the processor's way from the program and back is a fifth of a short
 * call. So a thread repeats its first calls and faults before Linux handles them. That has no
 * effect, and the time between the two moments is then that hidden way alone.
 */
#include <asm/trapnr.h>
#include "log.h"
#include "thread.h"

/* The first tries fill the caches. */
#define TRIES	3

/* All other traps take the way of a page fault. */
static struct decouple_hidden_way *hidden_way(struct decouple_thread *t)
{
	return &t->timing.hidden[t->trap.number == MK_TRAP_SYSCALL];
}

/* current is about to give @regs to its core. */
void decouple_time_answer(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_timing *timing = &t->timing;

	timing->answered = decouple_log_resume(t->seat, regs->sp, timing->way_back + hidden_way(t)->ticks / 2);
}

/* current has trapped, and still holds its seat. True: it is to repeat the trap, by the changed @regs. */
bool decouple_time_trap(struct decouple_thread *t, struct pt_regs *regs)
{
	struct mk_decoupled_frame *frame = t->seat->frame;
	struct decouple_hidden_way *way = hidden_way(t);
	struct decouple_timing *timing = &t->timing;
	bool is_call = t->trap.number == MK_TRAP_SYSCALL;
	bool can_repeat = is_call || t->trap.number == X86_TRAP_PF;
	u64 ticks = mk_ticks_between(frame->run_tsc, t->trap.tsc);

	timing->way_back = mk_ticks_between(timing->answered, frame->run_tsc);
	/* Another thread or a signal may have let the program go on, so the least time counts. */
	if (timing->repeated_at == regs->ip && can_repeat) {
		way->ticks = way->tries ? min(way->ticks, ticks) : ticks;
		way->tries++;
	}
	timing->repeated_at = 0;
	if (way->tries >= TRIES || !can_repeat || regs->flags & X86_EFLAGS_TF || t->is_checked) {
		decouple_log_trap(t->seat, &frame->frame, regs->ax, t->trap.tsc - way->ticks / 2);
		return false;
	}
	timing->repeated_at = regs->ip;
	if (is_call)
		regs->ip -= SYSCALL_BYTES;
	/* Tracers get no answer to this trap. */
	t->trap.tsc = 0;
	return true;
}
