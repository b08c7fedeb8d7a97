// SPDX-License-Identifier: GPL-2.0
/*
 * A thread that only sleeps does not keep a whole core from others. After a long sleep its core
 * *rests*: the thread keeps its seat, but nothing of it is on the core any more, as between a claim
 * and the first move. So the pool gives the CPU back to Linux, and another job may borrow the seat.
 * When the thread wakes, it takes the CPU again before its next instruction in user mode.
 */
#include <linux/module.h>
#include "core/core.h"
#include "counters/counters.h"
#include "placement/placement.h"
#include "upcalls/upcalls.h"
#include "thread.h"

/* A core's way to Linux and back takes some 100 ms, and disturbs the other ranks. */
static unsigned int rest_ms = 5000;
module_param(rest_ms, uint, 0644);
MODULE_PARM_DESC(rest_ms, "milliseconds of sleep after which a thread's whole core is free for others");

/* Takes all that belongs to the thread of @seat off its core. That thread is in Linux. */
void decouple_clear_core(struct decouple_seat *seat)
{
	lockdep_assert_held(&decouple_lock);
	decouple_disconnect_receiver(seat);
	decouple_set_counters(seat, NULL, 0);
	decouple_set_class(seat, NULL);
	decouple_end_loan(seat);
	decouple_return_id(seat);
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_empty_slots(seat);
}

/* A cell has its cores whatever its threads do, and the core of a receiver may keep its timer. */
static bool may_rest(struct decouple_seat *seat)
{
	struct decouple_file *reserved = seat->core->reserved;

	return seat->mm && !seat->receiver && !(reserved && reserved->cgroup) &&
	       !atomic_read(&seat->takers) && !decouple_runs(seat) && !task_is_running(seat->task);
}

/* Takes the CPU of @seat for @task. Many threads may queue for that, which counts as no sleep. */
int decouple_take_cpu_of(struct decouple_seat *seat, struct task_struct *task)
{
	int err;

	atomic_inc(&seat->takers);
	err = decouple_take_cpu(seat->core->number, task);
	atomic_dec(&seat->takers);
	return err;
}

/* One round of the monitor. */
void decouple_review_sleepers(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long sleeps;

	if (decouple_on_siblings)
		return;
	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core) {
		if (!seat->task || core->rests)
			continue;
		sleeps = READ_ONCE(seat->task->nvcsw);
		if (sleeps != seat->sleeps || !may_rest(seat)) {
			seat->sleeps = sleeps;
			seat->was_awake_at = jiffies;
		} else if (jiffies - seat->was_awake_at >= msecs_to_jiffies(READ_ONCE(rest_ms)) &&
			   decouple_keep_in_linux(seat)) {
			decouple_clear_core(seat);
			WRITE_ONCE(core->rests, true);
			decouple_give_back_at_once();
		}
	}
	spin_unlock(&decouple_lock);
}

/* To call before current goes to the core of @t. Returns false if Linux does not leave the core. */
bool decouple_end_rest(struct decouple_thread *t)
{
	struct decouple_seat *seat = t->seat;
	bool has_rested;
	int err;

	if (!READ_ONCE(seat->core->rests))
		return true;
	spin_lock(&decouple_lock);
	has_rested = seat->task == current && seat->claim == t->claim && seat->core->rests;
	if (has_rested) {
		WRITE_ONCE(seat->core->rests, false);
		seat->was_awake_at = jiffies;
	}
	spin_unlock(&decouple_lock);
	err = has_rested ? decouple_take_cpu_of(seat, current) : 0;
	if (err)
		pr_info_ratelimited("decouple: %s[%d] does not get its core back after a sleep (error %d)\n",
				    decouple_name_of(current), task_pid_nr(current), err);
	return !err;
}
