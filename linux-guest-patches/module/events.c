// SPDX-License-Identifier: GPL-2.0
/*
 * Linux's tracepoints that the module listens to.
 */
#include <linux/tracepoint.h>
#include "core/core.h"
#include "memory/memory.h"
#include "placement/placement.h"
#include "steer/steer.h"
#include "team/team.h"
#include "thread/thread.h"
#include "upcalls/upcalls.h"
#include "usage/usage.h"
#include "main.h"

static void forked(void *data, struct task_struct *parent, struct task_struct *child)
{
	decouple_inherit_binding(parent, child);
	decouple_inherit_job(parent, child);
	decouple_join_team(child);
}

static void exited(void *data, struct task_struct *task)
{
	decouple_leave_team();
	decouple_forget_receiver();
	decouple_forget_interceptor();
	decouple_forget_binding(task);
	/* Work that is queued later runs earlier: the core is free before the job's end waits. */
	decouple_leave_job();
	decouple_thread_exits(task);
}

static void switched(void *data, bool preempted, struct task_struct *previous,
		     struct task_struct *next)
{
	decouple_note_peer(next);
	if (decouple_on_siblings)
		decouple_note_switch(previous, next);
}

/* Each end is registered before its beginning, and removed after it. */
static struct listener {
	const char *name;
	void *function;
	struct tracepoint *point;
} listeners[] = {
	{ "sched_process_exit", exited },
	{ "sched_process_fork", forked },
	{ "mm_compaction_end", decouple_compaction_ends },
	{ "mm_compaction_begin", decouple_compaction_begins },
	{ "sched_switch", switched },
};

static void try_tracepoint(struct tracepoint *point, void *data)
{
	struct listener *listener = data;

	if (!strcmp(point->name, listener->name) &&
	    !tracepoint_probe_register(point, listener->function, NULL))
		listener->point = point;
}

/* One round of the monitor. With whole cores a machine without a job pays nothing for a switch. */
void decouple_review_events(bool has_job)
{
	struct listener *switches = &listeners[ARRAY_SIZE(listeners) - 1];

	if (decouple_on_siblings || has_job == decouple_sees_peers)
		return;
	if (has_job && !switches->point)
		for_each_kernel_tracepoint(try_tracepoint, switches);
	spin_lock(&decouple_lock);
	WRITE_ONCE(decouple_sees_peers,
		   switches->point && (has_job || !cpumask_empty(&decouple_occupied)));
	spin_unlock(&decouple_lock);
	if (!decouple_sees_peers && switches->point) {
		tracepoint_probe_unregister(switches->point, switches->function, NULL);
		switches->point = NULL;
	}
}

/* Returns 0, or -ENODEV after a line in the log. */
int decouple_events_init(void)
{
	unsigned int i;

	decouple_peers_init();
	decouple_sees_peers = decouple_on_siblings;
	for (i = 0; i < ARRAY_SIZE(listeners); i++) {
		if (listeners[i].function == switched && !decouple_on_siblings)
			continue;
		for_each_kernel_tracepoint(try_tracepoint, &listeners[i]);
		if (!listeners[i].point) {
			pr_err("decouple: not started: this kernel lacks the tracepoint %s\n",
			       listeners[i].name);
			decouple_events_exit();
			return -ENODEV;
		}
	}
	return 0;
}

void decouple_events_exit(void)
{
	unsigned int i = ARRAY_SIZE(listeners);

	while (i--)
		if (listeners[i].point)
			tracepoint_probe_unregister(listeners[i].point, listeners[i].function, NULL);
	tracepoint_synchronize_unregister();
	decouple_peers_exit();
}
