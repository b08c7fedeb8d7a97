// SPDX-License-Identifier: GPL-2.0
/*
 * The events and rounds that the common files need: job.c follows the start and the end of each
 * thread, and peers.c each switch of the scheduler.
 */
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/workqueue.h>
#include <trace/events/sched.h>
#include "answers.h"
#include "job.h"

static void look(struct work_struct *work)
{
	decouple_review_answers();
	if (decouple_review_jobs() || !cpumask_empty(&decouple_occupied))
		decouple_monitor();
}

static DECLARE_DELAYED_WORK(monitor, look);

/* Starts the rounds. They end when no thread has a core, and no job runs. */
void decouple_monitor(void)
{
	queue_delayed_work(system_long_wq, &monitor, msecs_to_jiffies(DECOUPLE_ROUND_MS));
}

static void forked(void *data, struct task_struct *parent, struct task_struct *child)
{
	decouple_inherit_job(parent, child);
}

static void exited(void *data, struct task_struct *task)
{
	decouple_leave_job();
}

static void switched(void *data, bool preempted, struct task_struct *previous,
		     struct task_struct *next, unsigned int state)
{
	decouple_note_peer(next);
}

/* Returns 0 or -ENOMEM. */
int __init decouple_monitor_init(void)
{
	int err;

	decouple_peers_init();
	err = register_trace_sched_process_exit(exited, NULL) ?:
	      register_trace_sched_process_fork(forked, NULL) ?:
	      register_trace_sched_switch(switched, NULL);
	decouple_sees_peers = !err;
	return err;
}
