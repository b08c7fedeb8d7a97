// SPDX-License-Identifier: GPL-2.0
/*
 * Seats: one for each core. The common files call these functions, which inform the module's parts.
 */
#include <linux/cpumask.h>
#include <linux/module.h>
#include <linux/slab.h>
#ifdef HAS_EXEC_STATE
#include <linux/sched/exec_state.h>
#endif
#include "core/core.h"
#include "memory/memory.h"
#include "upcalls/upcalls.h"
#include "placement/placement.h"
#include "steer/steer.h"
#include "team.h"
#include "thread/thread.h"
#include "usage/usage.h"
#include "main.h"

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
	seat->concurrency_id = -1;
	spin_lock_init(&seat->slots_lock);
	raw_spin_lock_init(&seat->tap.lock);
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
	lockdep_assert_held(&decouple_lock);
	seat->entered = false;
	seat->rebound = false;
	seat->delay_ticks = 0;
	seat->linger_rounds = 0;
	seat->was_awake_at = jiffies;
	seat->granted = seat->core->reserved && seat->core->reserved->by_root;
	memset(seat->interruptions, 0, sizeof(seat->interruptions));
	memset(seat->to_merge, 0, sizeof(seat->to_merge));
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_note_core(seat->task, seat->core->number);
	decouple_note_seated(seat);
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

void decouple_seat_left(struct decouple_seat *seat)
{
	decouple_clear_core(seat);
	seat->mm = NULL;
	seat->entered = false;
	decouple_note_core(seat->task, -1);
	decouple_note_neighbour(seat, NULL);
	decouple_give_back_soon();
}

/* The CPUs that Linux has between jobs. */
void decouple_cpus_of_linux(struct cpumask *cpus)
{
	cpumask_copy(cpus, cpu_online_mask);
	if (!decouple_on_siblings)
		cpumask_or(cpus, cpus, &decouple_absent);
}

/* The address space for which @t was prepared. */
struct mm_struct *decouple_prepared_mm(struct decouple_thread *t, struct task_struct *task)
{
	return t->mm;
}

/* The time that the present thread of @core has lost; 0 for -1. decouple_lock is held. */
u64 decouple_delay_ns(int core)
{
	return core < 0 ? 0 : mk_ticks_to_ns(READ_ONCE(decouple_cores[core].seats->delay_ticks));
}

/* The requests that only the module has. */
long decouple_own_ioctl(struct decouple_file *file, unsigned int cmd, void __user *user)
{
	long err;

	switch (cmd) {
	case DECOUPLE_PREPARE:
		return decouple_prepare_job();
	case DECOUPLE_UPCALLS:
		return decouple_start_upcalls(user);
	case DECOUPLE_KEEP_BLOCK:
		return decouple_add_interceptor(user);
	case DECOUPLE_DISMISS:
		err = decouple_dismiss_watchers((unsigned long)user);
		if (!err)
			decouple_evict_contexts(!!user);
		if (!err && user)
			decouple_blind_windows();
		return err;
	default:
		return -ENOTTY;
	}
}
