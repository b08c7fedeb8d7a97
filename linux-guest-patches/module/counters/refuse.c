// SPDX-License-Identifier: GPL-2.0
/*
 * Events that a compute core cannot count. Their reads end with EOF from then on, as those of a
 * pinned event without a counter do on Linux. perf prints "<not counted>".
 */
#include "counters.h"

DEFINE_STATIC_CALL_NULL(hidden_perf_event_disable_local, perf_event_disable_local);
DEFINE_STATIC_CALL_NULL(hidden_perf_pmu_resched, perf_pmu_resched);

void decouple_refusals_init(void)
{
	const char *loss = "with more events than counters, none may be counted";

	find_hidden(perf_event_disable_local, loss);
	find_hidden(perf_pmu_resched, loss);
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
	if (!xchg(mark_of(leader), 1))
		pr_info_ratelimited("decouple: %s[%d]: event %u:%#llx is not counted: %s\n",
				    current->comm, task_pid_nr(current), event->attr.type,
				    event->attr.config, reason);
	list_for_each_entry(sibling, &leader->sibling_list, sibling_list)
		WRITE_ONCE(*mark_of(sibling), 1);
	if (has_hidden(perf_event_disable_local))
		call_hidden(perf_event_disable_local)(leader);
}

struct shortage {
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

	if (!decouple_counts_user(event) || !may_refuse(event) ||
	    (event->cpu >= 0 && event->cpu != smp_processor_id()))
		return;
	reason = decouple_obstacle_to(event);
	if (reason || decouple_is_refused(event))
		return decouple_refuse(event, reason ?: "another thread could not count it");
	if (event->state == PERF_EVENT_STATE_INACTIVE)
		shortage->waiting = event;
	if (!shortage->last || order_of(event) > order_of(shortage->last))
		shortage->last = event;
}

static bool lacks_counters(struct shortage *shortage)
{
	*shortage = (struct shortage) { };
	decouple_visit_events(examine, shortage);
	return shortage->waiting;
}

/*
 * Linux lets too many events take turns, which needs a timer. Here the last groups give way
 * instead, so that all threads of a job count the same events. Interrupts are off.
 */
void decouple_refuse_uncountable(void)
{
	struct shortage shortage;

	while (lacks_counters(&shortage)) {
		if (has_hidden(perf_pmu_resched))
			call_hidden(perf_pmu_resched)(shortage.waiting->pmu);
		if (lacks_counters(&shortage))
			decouple_refuse(shortage.last, "no counter is free: name fewer events");
	}
}
