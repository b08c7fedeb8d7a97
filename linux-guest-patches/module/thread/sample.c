// SPDX-License-Identifier: GPL-2.0
/*
 * Samples for `perf record`. No timer and no counter of Linux runs on a compute core. So the
 * context of a thread that perf samples stops the core now and then, and reports its registers.
 */
#include <linux/perf_event.h>
#include "thread.h"

/* A stop costs some microseconds, so the module takes 1,000 samples a second at most. */
#define MIN_PERIOD_NS	NSEC_PER_MSEC

/* Before Linux 6.2 a thread had one context for hardware events, and one for software events. */
#define CONTEXTS	(sizeof_field(struct task_struct, perf_event_ctxp) / sizeof(void *))

static bool counts_cycles(struct perf_event *event)
{
	return event->attr.type == PERF_TYPE_HARDWARE &&
	       (event->attr.config & PERF_HW_EVENT_MASK) == PERF_COUNT_HW_CPU_CYCLES;
}

static bool counts_time(struct perf_event *event)
{
	const char *name = event->pmu->name;

	/* Newer kernels hand these two events to units of their own, and change the type. */
	if (name && (!strcmp(name, "cpu_clock") || !strcmp(name, "task_clock")))
		return true;
	return event->attr.type == PERF_TYPE_SOFTWARE &&
	       (event->attr.config == PERF_COUNT_SW_CPU_CLOCK ||
		event->attr.config == PERF_COUNT_SW_TASK_CLOCK);
}

/* Calls @visit for each enabled event that samples the user time of @task. */
static void visit_events(struct task_struct *task, void (*visit)(struct perf_event *, u64 *),
			 u64 *data)
{
	struct perf_event_context __rcu **contexts = (void *)&task->perf_event_ctxp;
	struct perf_event_context *context;
	struct perf_event *event;
	unsigned int i;

	rcu_read_lock();
	for (i = 0; i < CONTEXTS; i++) {
		context = rcu_dereference(contexts[i]);
		if (!context)
			continue;
		list_for_each_entry_rcu(event, &context->event_list, event_entry)
			if (is_sampling_event(event) && !event->attr.exclude_user &&
			    READ_ONCE(event->state) >= PERF_EVENT_STATE_INACTIVE &&
			    (counts_time(event) || counts_cycles(event)))
				visit(event, data);
	}
	rcu_read_unlock();
}

static void shorten_period(struct perf_event *event, u64 *shortest)
{
	u64 ns = event->attr.sample_period;

	if (event->attr.freq)
		ns = NSEC_PER_SEC / event->attr.sample_freq;
	else if (counts_cycles(event))
		ns = mk_ticks_to_ns(ns);
	*shortest = min_not_zero(*shortest, max_t(u64, ns, MIN_PERIOD_NS));
}

/* The nanoseconds between two samples of @task; 0 if nobody wants any. */
u64 decouple_sample_period(struct task_struct *task)
{
	u64 shortest = 0;

	visit_events(task, shorten_period, &shortest);
	return shortest;
}

/* perf has an event for each CPU. The active one may write to its buffer from this CPU. */
static void report(struct perf_event *event, u64 *ticks)
{
	struct perf_sample_data data;

	if (event->state != PERF_EVENT_STATE_ACTIVE)
		return;
	perf_sample_data_init(&data, 0, counts_cycles(event) ? *ticks : mk_ticks_to_ns(*ticks));
	READ_ONCE(event->overflow_handler)(event, &data, task_pt_regs(current));
}

/* To call when current was stopped. Reports its registers if a sample is due. */
void decouple_take_sample(struct decouple_thread *t)
{
	u64 period = decouple_sample_period(current);

	if (!period || mk_ticks_to_ns(t->unsampled) < period)
		return;
	local_irq_disable();
	visit_events(current, report, &t->unsampled);
	local_irq_enable();
	t->unsampled = 0;
	decouple_count_interruption(t->seat, DECOUPLE_BY_PROFILER);
}
