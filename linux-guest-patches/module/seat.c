// SPDX-License-Identifier: GPL-2.0
/*
 * Seats: one for each core. A seat's thread lends its address space to the core.
 */
#include <linux/cpumask.h>
#include <linux/module.h>
#include <linux/slab.h>
#ifdef HAS_EXEC_STATE
#include <linux/sched/exec_state.h>
#endif
#include "decouple.h"

void decouple_free_seat(struct decouple_seat *seat)
{
	if (!seat)
		return;
	decouple_remove_bell(seat);
	kfree(seat);
}

int decouple_add_seat(struct decouple_core *core)
{
	struct decouple_seat *seat;
	int err;

	if (core->seats)
		return -EBUSY;
	seat = kzalloc(sizeof(*seat), GFP_KERNEL);
	if (!seat)
		return -ENOMEM;
	seat->core = core;
	rcuwait_init(&seat->wait);
	err = decouple_prepare_core(seat);
	if (err) {
		decouple_free_seat(seat);
		return err;
	}
	core->seats = seat;
	return 0;
}

void decouple_seat_taken(struct decouple_seat *seat)
{
	seat->entered = false;
	seat->rebound = false;
	seat->granted = seat->core->reserved && seat->core->reserved->by_root;
	memset(seat->interruptions, 0, sizeof(seat->interruptions));
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_note_core(seat->task, seat->core->number);
	decouple_note_neighbour(seat, seat->task);
	decouple_monitor();
}

/* A line for each cause that has disturbed the present or last thread of a seat. */
ssize_t decouple_show_interruptions(struct decouple_seat *seat, char *buf)
{
	static const char *const names[DECOUPLE_CAUSES] = {
		[DECOUPLE_BY_RECLAIM]		= "reclaim",
		[DECOUPLE_BY_OWN_THREAD]	= "own-thread",
		[DECOUPLE_BY_OTHER_PROCESS]	= "other-process",
		[DECOUPLE_BY_MEMBARRIER]	= "membarrier",
		[DECOUPLE_BY_PROFILER]		= "profiler",
	};
	unsigned int cause;
	ssize_t len = 0;
	s64 count;

	for (cause = 0; cause < DECOUPLE_CAUSES; cause++) {
		count = atomic64_read(&seat->interruptions[cause]);
		if (count)
			len += sysfs_emit_at(buf, len, "%s %lld\n", names[cause], count);
	}
	return len;
}

/* True if the user of the seat's thread may dump its memory. RCU's read lock is held. */
bool decouple_is_dumpable(struct decouple_seat *seat)
{
#ifdef HAS_EXEC_STATE
	struct task_exec_state *state = rcu_dereference(seat->task->exec_state);
	struct mm_struct *mm = READ_ONCE(seat->task->mm);

	/* After an exec the thread has the mode of its new program, which tells nothing. */
	return seat->mm && (!mm || mm == seat->mm) &&
	       READ_ONCE(state->dumpable) == TASK_DUMPABLE_OWNER;
#else
	return seat->mm && get_dumpable(seat->mm) == SUID_DUMP_USER;
#endif
}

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

void decouple_seat_left(struct decouple_seat *seat)
{
	void *place = seat->xstate;

	if (place)
		memcpy(place, decouple_fetch_xstate(seat),
		       seat->tiles ? MK_TILES_AREA : sizeof(seat->frame->xsave));
	take_back(seat);
	decouple_set_sibling_speed(seat, false);
	seat->mm = NULL;
	seat->entered = false;
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_note_core(seat->task, -1);
	decouple_note_neighbour(seat, NULL);
	decouple_give_back_soon();
}
