// SPDX-License-Identifier: GPL-2.0
/*
 * The events and rounds that the common files need: jobs and teams follow the start and the end of
 * each thread, and several files the switches and wakes of the scheduler.
 */
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/workqueue.h>
#include <trace/events/sched.h>
#include "answers.h"
#include "job.h"
#include "team.h"

static void look(struct work_struct *work)
{
	bool any_waits = decouple_review_teams();

	decouple_review_answers();
	decouple_review_guests();
	if (decouple_review_jobs() || any_waits || !cpumask_empty(&decouple_occupied))
		decouple_monitor();
}

static DECLARE_DELAYED_WORK(monitor, look);

/* Starts the rounds. They end when no thread has or wants a core, and no job runs. */
void decouple_monitor(void)
{
	queue_delayed_work_on(decouple_housekeeper(), system_long_wq, &monitor,
			      msecs_to_jiffies(DECOUPLE_ROUND_MS));
}

static void forked(void *data, struct task_struct *parent, struct task_struct *child)
{
	decouple_inherit_job(parent, child);
	decouple_join_team(child);
}

static void exited(void *data, struct task_struct *task)
{
	decouple_leave_team();
	decouple_leave_job();
}

static void switched(void *data, bool preempted, struct task_struct *previous,
		     struct task_struct *next, unsigned int state)
{
	struct decouple_seat *seat = decouple_seat_of(previous);

	decouple_drop_baton();
	decouple_note_peer(next);
	decouple_note_arrival(next);
	decouple_note_guest(next);
	if (!seat || previous->thread.is_aside)
		return;
	if (seat->shares)
		decouple_note_pause(seat);
	else if (!preempted && !task_is_running(previous) && seat->core->number == mk_cpu())
		decouple_begin_loan(previous);
}

static void woken(void *data, struct task_struct *task)
{
	struct decouple_seat *seat = decouple_seat_of(task);

	if (seat)
		decouple_take_back(seat);
}

/* Returns 0 or -ENOMEM. */
int __init decouple_monitor_init(void)
{
	int err;

	decouple_peers_init();
	err = register_trace_sched_process_exit(exited, NULL) ?:
	      register_trace_sched_process_fork(forked, NULL) ?:
	      register_trace_sched_wakeup(woken, NULL) ?:
	      register_trace_sched_switch(switched, NULL);
	decouple_sees_peers = !err;
	return err;
}
