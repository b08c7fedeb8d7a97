// SPDX-License-Identifier: GPL-2.0
/*
 * Stops a thread that computes when another thread reads or changes its events or its class.
 */
#include <linux/file.h>
#include <linux/module.h>
#include <linux/prctl.h>
#include "compat/wrapper.h"
#include "core/core.h"
#include "counters.h"

/* At 100 events in each cycle of 5 GHz, a counter wraps after 563 s. */
static unsigned int wrap_ms = 500 * MSEC_PER_SEC;
module_param(wrap_ms, uint, 0644);
MODULE_PARM_DESC(wrap_ms, "milliseconds after which the counters of a thread without traps are read");

typedef ssize_t reader(struct file *file, char __user *buffer, size_t size, loff_t *position);
typedef long controller(struct file *file, unsigned int request, unsigned long argument);
typedef long system_call(const struct pt_regs *regs);

DEFINE_WRAPPER(read_event, reader, "perf_read");
DEFINE_WRAPPER(control_event, controller, "perf_ioctl");
DEFINE_WRAPPER(open_event, system_call, "__x64_sys_perf_event_open");
DEFINE_WRAPPER(control_task, system_call, "__x64_sys_prctl");

/*
 * Makes the seat's thread look at its events and its class before its next instruction. Releases
 * decouple_lock. Returns the beginning of the stay that ends by this, or 0.
 */
static u64 disturb_and_unlock(struct decouple_seat *seat, enum decouple_cause cause)
	__releases(&decouple_lock)
{
	bool runs;
	u64 began;

	set_tsk_thread_flag(seat->task, TIF_NOTIFY_RESUME);
	/* The thread writes its place before it reads its flags: one notices the other. */
	smp_mb__after_atomic();
	began = READ_ONCE(seat->stay.began);
	runs = began || decouple_runs(seat);
	if (runs) {
		decouple_count_interruption(seat, cause);
		decouple_ask(seat, MK_LINK_STOP);
	}
	/* A core that starts anew counts its requests from 0, and none starts during this wait. */
	preempt_disable();
	spin_unlock(&decouple_lock);
	if (runs)
		decouple_await(seat);
	preempt_enable();
	return began;
}

static void collect_from(struct decouple_seat *seat, decouple_event_test *test, void *data)
{
	u64 began;

	spin_lock(&decouple_lock);
	if (!seat->task || !decouple_find_event(seat->task, test, data)) {
		spin_unlock(&decouple_lock);
		return;
	}
	began = disturb_and_unlock(seat, DECOUPLE_BY_PROFILER);
	if (began)
		decouple_await_stay(seat, began);
}

/* Ends the stays of all threads that have an event which passes the test. */
static void collect(decouple_event_test *test, void *data)
{
	unsigned int core;

	for_each_cpu(core, &decouple_occupied)
		collect_from(decouple_cores[core].seats, test, data);
}

static bool belongs_to(struct perf_event *event, void *original)
{
	return decouple_original(event) == original;
}

static bool is_owned_by(struct perf_event *event, void *task)
{
	return READ_ONCE(decouple_original(event)->owner) == task;
}

/* A thread that reads its own counts has trapped, and must not need the lock of all cores. */
static void collect_for(struct perf_event *event)
{
	if (event->hw.target && (event->hw.target != current || event->attr.inherit))
		collect(belongs_to, event);
}

static ssize_t read_event(struct file *file, char __user *buffer, size_t size, loff_t *position)
{
	struct perf_event *event = file->private_data;

	collect_for(event);
	return decouple_is_refused(event) ? 0 : call_wrapped(read_event)(file, buffer, size, position);
}

static long control_event(struct file *file, unsigned int request, unsigned long argument)
{
	bool enables = request == PERF_EVENT_IOC_ENABLE || request == PERF_EVENT_IOC_REFRESH;
	long result;

	if (enables || request == PERF_EVENT_IOC_DISABLE || request == PERF_EVENT_IOC_RESET)
		collect_for(file->private_data);
	result = call_wrapped(control_event)(file, request, argument);
	if (enables)
		collect_for(file->private_data);
	return result;
}

static long open_event(const struct pt_regs *regs)
{
	long descriptor = call_wrapped(open_event)(regs);
	struct file *file = descriptor < 0 ? NULL : fget(descriptor);

	/* The descriptor may name another file by now, so the pointer is only compared. */
	if (file) {
		collect(belongs_to, file->private_data);
		fput(file);
	}
	return descriptor;
}

static long control_task(const struct pt_regs *regs)
{
	int option = regs->di;
	long result;

	if (option == PR_TASK_PERF_EVENTS_ENABLE || option == PR_TASK_PERF_EVENTS_DISABLE)
		collect(is_owned_by, current);
	result = call_wrapped(control_task)(regs);
	if (option == PR_TASK_PERF_EVENTS_ENABLE)
		collect(is_owned_by, current);
	return result;
}

/* True if a long stay must end, so that its events can ask for counters again. Each wait doubles. */
static bool wants_retry(struct decouple_stay *stay, u64 age_ms)
{
	unsigned int retries = READ_ONCE(stay->retries);

	if (!READ_ONCE(stay->is_short) || age_ms < (u64)DECOUPLE_ROUND_MS / 2 << retries)
		return false;
	WRITE_ONCE(stay->retries, retries + 1);
	return true;
}

/* For each round of the monitor. */
void decouple_review_registers(struct decouple_seat *seat)
{
	u64 began = READ_ONCE(seat->stay.began);
	u64 age_ms = began ? mk_ticks_between(began, rdtsc()) / tsc_khz : 0;
	bool is_due = (READ_ONCE(seat->stay.count) && age_ms > READ_ONCE(wrap_ms)) ||
		      wants_retry(&seat->stay, age_ms);

	spin_lock(&decouple_lock);
	if (seat->entered && (is_due || decouple_has_new_class(seat)))
		disturb_and_unlock(seat, is_due ? DECOUPLE_BY_PROFILER : DECOUPLE_BY_OTHER_PROCESS);
	else
		spin_unlock(&decouple_lock);
}

void decouple_counters_init(void)
{
	decouple_hardware_init();
	decouple_refusals_init();
	wrap(read_event);
	wrap(control_event);
	wrap(open_event);
	wrap(control_task);
}
