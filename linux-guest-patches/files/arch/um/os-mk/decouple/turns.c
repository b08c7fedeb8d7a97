// SPDX-License-Identifier: GPL-2.0
/*
 * Several threads on one core: all were decoupled with DECOUPLE_SHARE. The microkernel
 * gives them turns, first come, first served. A thread that traps leaves the core to the
 * next one. A thread that yields queues behind the others, without Linux. The end of a
 * time slice is a trap. So a switch between threads never has to wait for this file.
 */
#include <linux/capability.h>
#include <linux/cred.h>
#include <linux/math64.h>
#include <linux/uaccess.h>
#include "decouple.h"

/**
 * decouple_set_slice() - set the length of a thread's turn
 * @seat: the seat of a thread that may share its core. decouple_lock is held.
 *
 * A thread that is in the core's table n times has n time slices per turn.
 */
void decouple_set_slice(struct decouple_seat *seat)
{
	struct decouple_core *core = seat->core;
	unsigned int i, turns = 0;

	lockdep_assert_held(&decouple_lock);
	for (i = 0; i < core->turn_count; i++)
		turns += core->turns[i] == seat;
	WRITE_ONCE(seat->frame->slice,
		   mul_u64_u64_div_u64((u64)seat->slice_us * max(turns, 1U),
				       mk_boot->tsc_hz, USEC_PER_SEC));
}

/* The thread of @seat leaves the core: remove it from the table. decouple_lock is held. */
void decouple_end_turns(struct decouple_seat *seat)
{
	struct decouple_core *core = seat->core;
	unsigned int i;

	for (i = 0; i < core->turn_count; i++)
		if (core->turns[i] == seat)
			core->turns[i] = NULL;
}

/**
 * decouple_stop() - have a thread trap
 * @seat: the seat of a thread that is away
 *
 * On a shared core the thread may wait for its turn behind threads that never give way.
 * Therefore all threads of the core are stopped, and the others continue behind this one.
 */
void decouple_stop(struct decouple_seat *seat)
{
	struct decouple_seat *other;

	mk_invoke(seat->thread, MK_THREAD_STOP, 0, 0, 0, 0);
	if (likely(!seat->shares))
		return;
	for_each_decouple_seat_of(other, seat->core)
		if (other != seat && READ_ONCE(other->away))
			mk_invoke(other->thread, MK_THREAD_STOP, 0, 0, 0, 0);
}

/* Finds a thread of @core by its TID in the caller's PID namespace. */
static struct decouple_seat *find_tid(struct decouple_core *core, pid_t tid)
{
	struct decouple_seat *seat;

	for_each_decouple_seat_of(seat, core)
		if (seat->task && task_pid_vnr(seat->task) == tid)
			return seat;
	return NULL;
}

/* @any: the caller may also order threads of other users. All threads of a core have one user. */
static int check_turns(struct decouple_core *core,
		       const struct decouple_turns *request, bool any)
{
	struct task_struct *task = decouple_occupant(core);
	unsigned int i;

	if (task && !any && !uid_eq(task_uid(task), current_uid()))
		return -EPERM;
	for (i = 0; i < request->count; i++)
		if (!find_tid(core, request->tids[i]))
			return -ESRCH;
	return 0;
}

/* True if @seat is among the first @count entries of the table. */
static bool has_turn(struct decouple_core *core, unsigned int count,
		     struct decouple_seat *seat)
{
	while (count)
		if (core->turns[--count] == seat)
			return true;
	return false;
}

/*
 * Orders the waiting threads: first those of the table, in its order, then the others. Each
 * THREAD_YIELD moves its thread to the end of the queue.
 */
static void put_in_order(struct decouple_core *core)
{
	struct decouple_seat *seat;
	unsigned int i;

	for (i = 0; i < core->turn_count; i++)
		if (!has_turn(core, i, core->turns[i]))
			mk_invoke(core->turns[i]->thread, MK_THREAD_YIELD, 0, 0, 0, 0);
	for_each_decouple_seat_of(seat, core) {
		if (core->turn_count && !has_turn(core, core->turn_count, seat))
			mk_invoke(seat->thread, MK_THREAD_YIELD, 0, 0, 0, 0);
		decouple_set_slice(seat);
	}
}

/**
 * decouple_set_turns() - the ioctl DECOUPLE_TURNS
 * @user: the request
 *
 * Return: 0 or a negative error; see docs/reference/decouple-abi.md of Tacet.
 */
long decouple_set_turns(struct decouple_turns __user *user)
{
	struct decouple_turns request;
	struct decouple_core *core;
	unsigned long flags;
	unsigned int i;
	bool any;
	int err;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.core < 0 || request.count > DECOUPLE_TURNS_MAX)
		return -EINVAL;
	any = ns_capable_noaudit(&init_user_ns, CAP_SYS_NICE);

	spin_lock_irqsave(&decouple_lock, flags);
	core = decouple_named_core(request.core);
	err = IS_ERR(core) ? PTR_ERR(core) : check_turns(core, &request, any);
	if (!err) {
		for (i = 0; i < request.count; i++)
			core->turns[i] = find_tid(core, request.tids[i]);
		core->turn_count = request.count;
		put_in_order(core);
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
	return err;
}
