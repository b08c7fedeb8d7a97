// SPDX-License-Identifier: GPL-2.0
/*
 * Adds the counts and the time of a stay on a compute core to the thread's events.
 */
#include <linux/wait_bit.h>
#include "counters.h"

struct plan {
	struct decouple_stay *stay;
	struct decouple_counter counters[MK_LINK_REGISTERS];
	unsigned int count;
};

/* At a switch between related threads Linux swaps their events, unless a context is pinned. */
static void pin_contexts(struct decouple_stay *stay, int change)
{
	struct perf_event_context *context;
	unsigned int i;

	for (i = 0; i < DECOUPLE_CONTEXTS; i++) {
		context = decouple_context(current, i);
		if (change > 0)
			__assign_bit(i, &stay->pinned, context);
		if (!test_bit(i, &stay->pinned))
			continue;
		raw_spin_lock(&context->lock);
		context->pin_count += change;
		raw_spin_unlock(&context->lock);
	}
}

/*
 * Linux's own counter rests during a stay in two cases. A count of kernel mode must not include the
 * polling of the context. And the page of a stopped event tells programs to call read(), not RDPMC.
 */
static bool must_rest(struct perf_event *event)
{
	return !event->attr.exclude_kernel || rcu_access_pointer(event->rb);
}

static bool is_counting_here(struct perf_event *event)
{
	return decouple_has_counter(event) && event->state == PERF_EVENT_STATE_ACTIVE &&
	       !is_sampling_event(event);
}

/* The driver expects a disabled unit while its counters change. */
static void hold_unit(struct pmu *pmu, struct pmu **held)
{
	if (!*held)
		pmu->pmu_disable(pmu);
	*held = pmu;
}

static void stop_counter(struct perf_event *event, void *data)
{
	if (is_counting_here(event) && must_rest(event) && !(event->hw.state & PERF_HES_STOPPED)) {
		hold_unit(event->pmu, data);
		event->pmu->stop(event, PERF_EF_UPDATE);
		perf_event_update_userpage(event);
	}
}

static void start_counter(struct perf_event *event, void *data)
{
	if (is_counting_here(event) && event->hw.state & PERF_HES_STOPPED) {
		hold_unit(event->pmu, data);
		event->pmu->start(event, PERF_EF_RELOAD);
	}
}

static void change_counters(void (*change)(struct perf_event *, void *))
{
	struct pmu *held = NULL;

	decouple_visit_events(change, &held);
	if (held)
		held->pmu_enable(held);
}

static void add_to_plan(struct perf_event *event, void *data)
{
	struct hw_perf_event *hw = &event->hw;
	struct plan *plan = data;

	plan->stay->newest = max(plan->stay->newest, event->id);
	if (plan->stay->keeps_counters || event->state != PERF_EVENT_STATE_ACTIVE ||
	    !decouple_counts_user(event) || decouple_obstacle_to(event) ||
	    WARN_ON_ONCE(plan->count == MK_LINK_REGISTERS))
		return;
	plan->stay->ids[plan->count] = event->id;
	plan->counters[plan->count++] = (struct decouple_counter) {
		hw->config, hw->idx, hw->config_base, hw->event_base
	};
}

/* To call before the core gets the frame of current. */
void decouple_begin_stay(struct decouple_seat *seat)
{
	struct decouple_stay *stay = &seat->stay;
	struct plan plan;

	plan.stay = stay;
	plan.count = 0;
	stay->newest = 0;
	stay->asleep_since = 0;
	/* Either the plan has another thread's change of the events, or that thread ends the stay. */
	smp_store_mb(stay->began, rdtsc());
	local_irq_disable();
	pin_contexts(stay, 1);
	decouple_settle_shortage(stay);
	decouple_visit_events(add_to_plan, &plan);
	change_counters(stop_counter);
	local_irq_enable();
	if (!stay->keeps_counters)
		decouple_set_counters(seat, plan.counters, plan.count);
}

/* Linux itself has counted the time in which the context was awake. */
static void add_time(struct perf_event *event, u64 ns, bool was_counted)
{
	raw_spin_lock(&event->ctx->lock);
	event->total_time_enabled += ns;
	if (was_counted)
		event->total_time_running += ns;
	raw_spin_unlock(&event->ctx->lock);
	if (was_counted && decouple_counts_time(event))
		local64_add(ns, &event->count);
}

/* The core has counted while the context was awake, and while Linux had no counter for @event. */
static void add_awake_time(struct perf_event *event, struct decouple_seat *seat)
{
	u64 until = seat->stay.asleep_since ?: seat->frame->trap_tsc;

	raw_spin_lock(&event->ctx->lock);
	event->total_time_running += mk_ticks_to_ns(mk_ticks_between(seat->stay.began, until));
	raw_spin_unlock(&event->ctx->lock);
}

static void credit(struct perf_event *event, void *data)
{
	bool was_counted = event->state == PERF_EVENT_STATE_ACTIVE && !decouple_counts_user(event);
	struct decouple_seat *seat = data;
	struct decouple_stay *stay = &seat->stay;
	unsigned int i;

	for (i = 0; i < stay->count; i++) {
		if (stay->ids[i] != event->id)
			continue;
		if (stay->has_failed)
			return decouple_refuse(event, "the core has refused the counter's registers");
		local64_add(stay->gains[i], &event->count);
		/* Linux loads its counter from this value, so differences of RDPMC stay right. */
		if (!is_sampling_event(event) && must_rest(event))
			local64_sub(stay->gains[i], &event->hw.period_left);
		if (stay->keeps_counters && event->state == PERF_EVENT_STATE_INACTIVE)
			add_awake_time(event, seat);
		was_counted = true;
	}
	if (stay->asleep_since && event->id <= stay->newest)
		add_time(event, mk_ticks_to_ns(mk_ticks_between(stay->asleep_since,
								seat->frame->trap_tsc)), was_counted);
	perf_event_update_userpage(event);
}

/* To call when current has trapped, and before other threads may take its core. */
void decouple_end_stay(struct decouple_seat *seat)
{
	struct decouple_stay *stay = &seat->stay;

	/* Linux has started the counters again if the context has slept. */
	local_irq_disable();
	change_counters(stop_counter);
	local_irq_enable();
	decouple_read_counters(seat);
	local_irq_disable();
	decouple_visit_events(credit, seat);
	change_counters(start_counter);
	pin_contexts(stay, -1);
	local_irq_enable();
	/* Readers see the counts before this value, and wake_up_var() needs the barrier. */
	xchg(&stay->began, 0);
	wake_up_var(&stay->began);
}

/* Waits until the events have the counts of the stay that @began then. */
void decouple_await_stay(struct decouple_seat *seat, u64 began)
{
	/* See decouple_end_stay(). */
	wait_var_event_killable(&seat->stay.began, smp_load_acquire(&seat->stay.began) != began);
}

static void add_fault(struct perf_event *event, void *data)
{
	if (decouple_is_software(event, PERF_COUNT_SW_PAGE_FAULTS) && !event->attr.exclude_user &&
	    event->state == PERF_EVENT_STATE_ACTIVE)
		local64_inc(&event->count);
}

/* For a page fault of current that Linux's own handler does not see. */
void decouple_count_fault(void)
{
	local_irq_disable();
	decouple_visit_events(add_fault, NULL);
	local_irq_enable();
}
