// SPDX-License-Identifier: GPL-2.0
/*
 * Events that a compute core cannot count. Their reads end with EOF from then on, as those of a
 * pinned event without a counter do on Linux. perf prints "<not counted>".
 */
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/pid_namespace.h>
#include <linux/sched/task.h>
#include "counters.h"

DEFINE_STATIC_CALL_NULL(hidden_perf_event_disable_local, perf_event_disable_local);
DEFINE_STATIC_CALL_NULL(hidden_perf_pmu_resched, perf_pmu_resched);

static bool has_refused;

void decouple_refusals_init(void)
{
	find_hidden(perf_event_disable_local);
	find_hidden(perf_pmu_resched);
}

/* The mark must end with its event. Linux admits only 0 in this field, and never reads it again. */
static u16 *mark_of(struct perf_event *event)
{
	return &decouple_original(event)->attr.__reserved_2;
}

bool decouple_is_refused(struct perf_event *event)
{
	return READ_ONCE(*mark_of(event));
}

/* A profiler's events must go on sampling Linux's part. The kernel's own events have no reader. */
static bool may_refuse(struct perf_event *event)
{
	return !is_sampling_event(event) && !is_sampling_event(event->group_leader) &&
	       !IS_ERR(READ_ONCE(event->owner));
}

/* Refuses an event of current with its group, and frees their counters. Interrupts are off. */
void decouple_refuse(struct perf_event *event, const char *reason)
{
	struct perf_event *leader = event->group_leader, *sibling;

	if (!may_refuse(event))
		return;
	WRITE_ONCE(has_refused, true);
	if (!xchg(mark_of(leader), 1))
		pr_info_ratelimited("decouple: %s[%d]: event %u:%#llx is not counted: %s\n",
				    decouple_name_of(current), task_pid_nr(current),
				    event->attr.type, event->attr.config, reason);
	list_for_each_entry(sibling, &leader->sibling_list, sibling_list)
		WRITE_ONCE(*mark_of(sibling), 1);
	if (has_hidden(perf_event_disable_local))
		call_hidden(perf_event_disable_local)(leader);
}

/* For iterate_fd(). @found has an event, and then the event's file with a reference. */
static int take_file(const void *found, struct file *file, unsigned int descriptor)
{
	void **pointer = (void **)found;

	if (file->private_data != *pointer)
		return 0;
	*pointer = get_file(file);
	return 1;
}

/* Only the request through its file also stops the copies that children have of an event. */
static void disable_with_copies(struct task_struct *owner, struct perf_event *event)
{
	void *found = event;
	struct file *file;

	task_lock(owner);
	file = iterate_fd(owner->files, 0, take_file, &found) ? found : NULL;
	task_unlock(owner);
	if (!file) {
		perf_event_disable(event);
		return;
	}
	file->f_op->unlocked_ioctl(file, PERF_EVENT_IOC_DISABLE, 0);
	fput(file);
}

static void forget_run(struct perf_event *event)
{
	local64_set(&event->count, 0);
	WRITE_ONCE(event->total_time_running, 0);
}

/*
 * Linux itself answers the reads of an event in the state of error by EOF. But the end of the task
 * replaces that state. The event then looks like one that has never got a counter.
 */
static void put_into_error(struct perf_event *event)
{
	struct perf_event *copy;

	cmpxchg(&event->state, PERF_EVENT_STATE_OFF, PERF_EVENT_STATE_ERROR);
	mutex_lock(&event->child_mutex);
	forget_run(event);
	list_for_each_entry(copy, &event->child_list, child_list)
		forget_run(copy);
	atomic64_set(&event->child_count, 0);
	atomic64_set(&event->child_total_time_running, 0);
	mutex_unlock(&event->child_mutex);
}

/* The thread with the lowest number from @number on, with a reference; or NULL. */
static struct task_struct *get_next_thread(int *number)
{
	struct task_struct *task = NULL;
	struct pid *pid;

	rcu_read_lock();
	while (!task && (pid = find_ge_pid(*number, &init_pid_ns))) {
		*number = pid_nr(pid) + 1;
		task = get_pid_task(pid, PIDTYPE_PID);
	}
	rcu_read_unlock();
	return task;
}

/* To call before the wrapper of reads goes. No thread is decoupled. */
void decouple_refuse_for_good(void)
{
	struct task_struct *owner;
	struct perf_event *event;
	int number = 1;

	while (has_refused && (owner = get_next_thread(&number))) {
		mutex_lock(&owner->perf_event_mutex);
		list_for_each_entry(event, &owner->perf_event_list, owner_entry) {
			if (!decouple_is_refused(event))
				continue;
			disable_with_copies(owner, event);
			put_into_error(event);
		}
		mutex_unlock(&owner->perf_event_mutex);
		put_task_struct(owner);
	}
}

struct shortage {
	struct decouple_stay *stay;
	unsigned int demand;		/* the thread's events that need a counter */
	unsigned int served;		/* the events that have a counter of the core */
	struct perf_event *waiting;	/* an event that has no counter */
	struct perf_event *last;	/* of the group that was opened last */
};

static u64 order_of(struct perf_event *event)
{
	return decouple_original(event->group_leader)->id;
}

static void examine(struct perf_event *event, void *data)
{
	struct shortage *shortage = data;
	const char *reason;
	unsigned int i;

	if (!decouple_counts_user(event) || !may_refuse(event) ||
	    (event->cpu >= 0 && event->cpu != smp_processor_id()))
		return;
	reason = decouple_obstacle_to(event);
	if (reason || decouple_is_refused(event))
		return decouple_refuse(event, reason ?: "another thread could not count it");
	shortage->demand++;
	for (i = 0; i < shortage->stay->count; i++)
		shortage->served += shortage->stay->ids[i] == event->id;
	if (event->state == PERF_EVENT_STATE_INACTIVE)
		shortage->waiting = event;
	if (!shortage->last || order_of(event) > order_of(shortage->last))
		shortage->last = event;
}

static bool lacks_counters(struct shortage *shortage)
{
	*shortage = (struct shortage) { shortage->stay };
	decouple_visit_events(examine, shortage);
	return shortage->waiting;
}

/**
 * decouple_settle_shortage() - decide about events of current that have no counter on this CPU
 * @stay: the stay that begins. The function sets its fields `keeps_counters` and `is_short`.
 *
 * Linux lets too many events take turns, which needs a timer. Here the last groups give way
 * instead, so that all threads of a job count the same events.
 *
 * But the events of a CPU, as of `perf stat -a`, can take its counters for a while. That is no fault
 * of the thread. Its core then keeps the counters that it has. An event that has none there, either,
 * is enabled and does not run. Interrupts are off.
 */
void decouple_settle_shortage(struct decouple_stay *stay)
{
	struct shortage shortage = { stay };
	bool is_short = lacks_counters(&shortage);

	stay->keeps_counters = is_short && shortage.served == shortage.demand;
	while (is_short && !stay->keeps_counters) {
		if (has_hidden(perf_pmu_resched))
			call_hidden(perf_pmu_resched)(shortage.waiting->pmu);
		is_short = lacks_counters(&shortage);
		/* Linux's watchdog keeps one counter for good. */
		if (!is_short || shortage.demand < decouple_general_counters)
			break;
		decouple_refuse(shortage.last, "no counter is free: name fewer events");
		is_short = lacks_counters(&shortage);
	}
	WRITE_ONCE(stay->is_short, is_short && !stay->keeps_counters);
	if (!is_short)
		WRITE_ONCE(stay->retries, 0);
}
