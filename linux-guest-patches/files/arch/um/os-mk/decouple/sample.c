// SPDX-License-Identifier: GPL-2.0
/*
 * Samples for perf's events cpu-clock and task-clock. Linux takes them by a timer that runs
 * only while the thread is on one of its CPUs. So the tick of the compute cores (account.c)
 * has a core stopped whose sample is due, and the thread's context reports the registers.
 * That gives at most one sample per tick, with the weight of all periods that have ended.
 */
#include <linux/perf_event.h>
#include "decouple.h"

/* Linux hands these two software events to units of their own, and changes their type. */
static bool samples_user_time(struct perf_event *event)
{
	const char *unit = event->pmu->name;

	return is_sampling_event(event) && !event->attr.exclude_user &&
	       READ_ONCE(event->state) >= PERF_EVENT_STATE_INACTIVE && unit &&
	       (!strcmp(unit, "cpu_clock") || !strcmp(unit, "task_clock"));
}

/* The nanoseconds of all periods of @event that end between two times of a thread. */
static u64 ended_ns(struct perf_event *event, u64 from, u64 to)
{
	u64 period = READ_ONCE(event->hw.sample_period);

	return period && samples_user_time(event) ? (to / period - from / period) * period : 0;
}

/*
 * Called at each tick that finds the thread of @seat on its core, with decouple_lock held.
 * Returns true if the thread's context must wake to take a sample.
 */
bool decouple_ask_for_sample(struct decouple_seat *seat)
{
	struct perf_event_context *context;
	struct perf_event *event;
	bool is_due = false;

	if (seat->sample_due_ns)
		return false;
	rcu_read_lock();
	context = READ_ONCE(seat->task->perf_event_ctxp);
	if (context)
		list_for_each_entry_rcu(event, &context->event_list, event_entry)
			is_due |= !!ended_ns(event, seat->sampled_ns, seat->ran_ns);
	rcu_read_unlock();
	if (is_due)
		WRITE_ONCE(seat->sample_due_ns, seat->ran_ns);
	else
		seat->sampled_ns = seat->ran_ns;
	return is_due;
}

/* perf has an event for each CPU. The active one may write to its buffer from this CPU. */
static void report(struct perf_event *event, u64 ns)
{
	struct perf_sample_data data;

	if (!ns || event->state != PERF_EVENT_STATE_ACTIVE)
		return;
	perf_sample_data_init(&data, 0, ns);
	/* As each driver must, stop an event that is throttled or has reached its limit. */
	if (perf_event_overflow(event, &data, current_pt_regs()))
		event->pmu->stop(event, 0);
}

/*
 * Reports the registers of current to each event whose sample is due. The thread has trapped
 * but still counts as away, so it keeps @seat.
 */
void decouple_take_sample(struct decouple_seat *seat)
{
	struct perf_event_context *context;
	struct perf_event *event;
	u64 from, to;

	/* Interrupts stay off to the end, so that no other CPU changes the active events. */
	spin_lock_irq(&decouple_lock);
	from = seat->sampled_ns;
	to = seat->sample_due_ns;
	seat->sampled_ns = to;
	seat->sample_due_ns = 0;
	seat->core->seats->samples++;
	spin_unlock(&decouple_lock);

	rcu_read_lock();
	context = READ_ONCE(current->perf_event_ctxp);
	if (context)
		list_for_each_entry_rcu(event, &context->event_list, event_entry)
			report(event, ended_ns(event, from, to));
	rcu_read_unlock();
	local_irq_enable();
}
