// SPDX-License-Identifier: GPL-2.0
/*
 * Walks through the perf events of a thread.
 */
#include "counters.h"

/*
 * The first event of @task that passes the test, or NULL. Linux changes the events of a running
 * thread by an interrupt. So an event of current stays as it is while interrupts are off.
 */
struct perf_event *decouple_find_event(struct task_struct *task, decouple_event_test *test,
				       void *data)
{
	struct perf_event_context *context;
	struct perf_event *event;
	unsigned int i;

	rcu_read_lock();
	for (i = 0; i < DECOUPLE_CONTEXTS; i++) {
		context = decouple_context(task, i);
		if (!context)
			continue;
		list_for_each_entry_rcu(event, &context->event_list, event_entry)
			if (test(event, data))
				goto found;
	}
	event = NULL;
found:
	rcu_read_unlock();
	return event;
}

struct visitor {
	void (*visit)(struct perf_event *event, void *data);
	void *data;
};

static bool visit_if_enabled(struct perf_event *event, void *data)
{
	struct visitor *visitor = data;

	if (event->state >= PERF_EVENT_STATE_INACTIVE &&
	    event->group_leader->state >= PERF_EVENT_STATE_INACTIVE)
		visitor->visit(event, visitor->data);
	return false;
}

/* Calls @visit for each enabled event of current. Interrupts are off. */
void decouple_visit_events(void (*visit)(struct perf_event *, void *), void *data)
{
	struct visitor visitor = { visit, data };

	decouple_find_event(current, visit_if_enabled, &visitor);
}

bool decouple_is_software(struct perf_event *event, u64 config)
{
	return event->attr.type == PERF_TYPE_SOFTWARE && event->attr.config == config;
}

bool decouple_counts_time(struct perf_event *event)
{
	const char *name = event->pmu->name;

	/* Newer kernels hand these two events to units of their own, and change the type. */
	return (name && (!strcmp(name, "cpu_clock") || !strcmp(name, "task_clock"))) ||
	       decouple_is_software(event, PERF_COUNT_SW_CPU_CLOCK) ||
	       decouple_is_software(event, PERF_COUNT_SW_TASK_CLOCK);
}
