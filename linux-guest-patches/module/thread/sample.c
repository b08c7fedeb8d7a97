// SPDX-License-Identifier: GPL-2.0
/*
 * Samples for `perf record`. No timer and no counter of Linux runs on a compute core. So the
 * context of a thread that perf samples stops the core now and then, and reports its registers.
 */
#include <linux/perf_event.h>
#include <linux/perf_regs.h>
#include "counters/counters.h"
#include "thread.h"

/* A stop costs some microseconds, so the module takes 1,000 samples a second at most. */
#define MIN_PERIOD_NS	NSEC_PER_MSEC

static bool counts_cycles(struct perf_event *event)
{
	return event->attr.type == PERF_TYPE_HARDWARE &&
	       (event->attr.config & PERF_HW_EVENT_MASK) == PERF_COUNT_HW_CPU_CYCLES;
}

/* Calls @visit for each enabled event that samples the user time of @task. */
static void visit_events(struct task_struct *task, void (*visit)(struct perf_event *, void *),
			 void *data)
{
	struct perf_event_context __rcu **contexts = (void *)&task->perf_event_ctxp;
	struct perf_event_context *context;
	struct perf_event *event;
	unsigned int i;

	rcu_read_lock();
	for (i = 0; i < DECOUPLE_CONTEXTS; i++) {
		context = rcu_dereference(contexts[i]);
		if (!context)
			continue;
		list_for_each_entry_rcu(event, &context->event_list, event_entry)
			if (is_sampling_event(event) && !event->attr.exclude_user &&
			    READ_ONCE(event->state) >= PERF_EVENT_STATE_INACTIVE &&
			    (decouple_counts_time(event) || counts_cycles(event)))
				visit(event, data);
	}
	rcu_read_unlock();
}

static u64 period_of(struct perf_event *event)
{
	u64 ns = event->attr.sample_period;

	if (event->attr.freq)
		ns = NSEC_PER_SEC / event->attr.sample_freq;
	else if (counts_cycles(event))
		ns = mk_ticks_to_ns(ns);
	return max_t(u64, ns, MIN_PERIOD_NS);
}

static void shorten_period(struct perf_event *event, void *data)
{
	u64 *shortest = data;

	*shortest = min_not_zero(*shortest, period_of(event));
}

/* The nanoseconds between two samples of @task; 0 if nobody wants any. */
u64 decouple_sample_period(struct task_struct *task)
{
	u64 shortest = 0;

	visit_events(task, shorten_period, &shortest);
	return shortest;
}

struct sample {
	/* perf expects a pointer to the XMM registers behind the others. */
	struct x86_perf_regs registers;
	/* The thread's time on its core at the last sample and now, in nanoseconds. */
	u64 before, now;
};

/* perf has an event for each CPU. The active one may write to its buffer from this CPU. */
static void report(struct perf_event *event, void *taken)
{
	struct sample *sample = taken;
	u64 period = period_of(event);
	u64 ns = (sample->now / period - sample->before / period) * period;
	struct perf_sample_data data;

	if (event->state != PERF_EVENT_STATE_ACTIVE || !ns)
		return;
	perf_sample_data_init(&data, 0,
			      counts_cycles(event) ? mul_u64_u32_div(ns, tsc_khz, USEC_PER_SEC) : ns);
	/* As each driver must, stop an event that is throttled or has reached its limit. */
	if (call_hidden(perf_event_overflow)(event, &data, &sample->registers.regs))
		event->pmu->stop(event, 0);
}

static void note_vectors(struct perf_event *event, void *is_wanted)
{
	*(bool *)is_wanted |= !!(event->attr.sample_regs_intr & PERF_REG_EXTENDED_MASK);
}

/* The XMM registers of current if an event samples them; otherwise NULL. */
static u64 *vectors_of(struct decouple_thread *t)
{
	/* This area is unused while Linux has the extended state. */
	struct fxregs_state *area = t->xstate;
	bool is_wanted = false;

	visit_events(current, note_vectors, &is_wanted);
	if (!is_wanted)
		return NULL;
	decouple_xstate_to_linux(t);
	fpregs_lock();
	if (test_thread_flag(TIF_NEED_FPU_LOAD))
		call_hidden(switch_fpu_return)();
	asm volatile("fxsaveq %0" : "=m" (*area));
	fpregs_unlock();
	return (u64 *)area->xmm_space;
}

/* To call when current was stopped. Reports its registers to each event whose sample is due. */
void decouple_take_sample(struct decouple_thread *t)
{
	u64 period = decouple_sample_period(current), ns = mk_ticks_to_ns(t->unsampled);
	struct sample sample = { .before = t->sampled_ns, .now = t->sampled_ns + ns };

	if (!period || ns < period)
		return;
	sample.registers.regs = *task_pt_regs(current);
	sample.registers.xmm_regs = vectors_of(t);
	local_irq_disable();
	visit_events(current, report, &sample);
	local_irq_enable();
	t->sampled_ns = sample.now;
	t->unsampled = 0;
	decouple_count_interruption(t->seat, DECOUPLE_BY_PROFILER);
}
