// SPDX-License-Identifier: GPL-2.0
/*
 * A seat's thread lends its address space to the core.
 */
#include "core.h"

/* Ends the user context on the core. The core then has no translations. */
static void take_back(struct decouple_seat *seat)
{
	if (READ_ONCE(seat->frame->state) != MK_FRAME_IDLE) {
		decouple_give_frame(seat, MK_ANSWER_DETACH);
		decouple_await_frame(seat);
	}
	WRITE_ONCE(seat->lent, NULL);
}

/* With page table isolation only the second copy of the top level lets user mode execute code. */
static u64 user_table(struct mm_struct *mm)
{
	return __pa(mm->pgd) + (boot_cpu_has(X86_FEATURE_PTI) ? PAGE_SIZE : 0);
}

/**
 * decouple_lend() - give the core a user context in the address space of current
 * @seat: the seat of current. The extended state of current is in Linux.
 * @pcid: the PCID of the address space on compute cores
 * @tiles: current may use AMX
 * @spec_ctrl: the speculation controls of current
 *
 * Return: true: the frame is trapped. False after a line in the log.
 */
bool decouple_lend(struct decouple_seat *seat, u32 pcid, bool tiles, u64 spec_ctrl)
{
	bool other_tiles = tiles != seat->tiles;
	u64 table = user_table(seat->mm) | pcid;

	if (seat->lent && !other_tiles && seat->spec_ctrl == spec_ctrl)
		return true;
	take_back(seat);
	decouple_set_sibling_speed(seat, true);
	/* Write `lent` before the core reads page tables: flush.c reads it after their change. */
	smp_store_mb(seat->lent, seat->mm);
	seat->spec_ctrl = spec_ctrl;
	if (other_tiles &&
	    !decouple_call(seat, MK_LATE_CAP_THREAD, MK_THREAD_TILES, tiles ? PAGE_SIZE : 0, 0))
		return false;
	seat->tiles = tiles;
	if (!decouple_call(seat, MK_LATE_CAP_TASK, MK_TASK_BORROW, table, spec_ctrl) ||
	    !decouple_call(seat, MK_LATE_CAP_THREAD, MK_THREAD_RUN, MK_LATE_CAP_TASK, 0))
		return false;
	decouple_await_frame(seat);
	decouple_set_boost(seat);
	return true;
}

/**
 * decouple_fetch_xstate() - take the extended state of a thread from the registers of its core
 * @seat: the core's seat. Its thread is in Linux, and the core holds the state.
 *
 * Return: the area that has the state now.
 */
void *decouple_fetch_xstate(struct decouple_seat *seat)
{
	decouple_give_frame(seat, MK_ANSWER_SAVE);
	decouple_await_frame(seat);
	seat->xstate = NULL;
	return decouple_xsave_area(seat);
}

/* The thread of @seat is in Linux, and leaves its core. */
void decouple_end_loan(struct decouple_seat *seat)
{
	void *place = seat->xstate;

	if (place)
		memcpy(place, decouple_fetch_xstate(seat),
		       seat->tiles ? MK_TILES_AREA : sizeof(seat->frame->xsave));
	take_back(seat);
	decouple_set_sibling_speed(seat, false);
}
