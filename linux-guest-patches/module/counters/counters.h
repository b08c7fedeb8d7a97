/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The registers that Linux switches with a task, on compute cores: perf's counters, and the class
 * of resctrl.
 *
 * A *stay* lasts from an answer to the thread's next trap. Before a stay, the core's counters get
 * the settings that Linux's driver has chosen for the thread's context. After the stay, their
 * counts are added to the thread's events. So Linux's own code needs no change to read, reset and
 * inherit the counts. A reader in another thread ends the stay first.
 */
#ifndef __DECOUPLE_COUNTERS_H
#define __DECOUPLE_COUNTERS_H

#include <linux/perf_event.h>
#include "decouple.h"

/* Before Linux 6.2 a thread had one context for hardware events, and one for software events. */
#define DECOUPLE_CONTEXTS	(sizeof_field(struct task_struct, perf_event_ctxp) / sizeof(void *))

static inline struct perf_event_context *decouple_context(struct task_struct *task, unsigned int i)
{
	return READ_ONCE(((struct perf_event_context **)&task->perf_event_ctxp)[i]);
}

/* True if @task has events, or has had some. */
static inline bool decouple_has_events(struct task_struct *task)
{
	return decouple_context(task, 0) || decouple_context(task, DECOUPLE_CONTEXTS - 1);
}

/* The event that has the descriptor. Children and threads count in copies of it. */
static inline struct perf_event *decouple_original(struct perf_event *event)
{
	return event->parent ?: event;
}

/* events.c */
typedef bool decouple_event_test(struct perf_event *event, void *data);
struct perf_event *decouple_find_event(struct task_struct *task, decouple_event_test *test,
				       void *data);
void decouple_visit_events(void (*visit)(struct perf_event *, void *), void *data);
bool decouple_counts_time(struct perf_event *event);
bool decouple_is_software(struct perf_event *event, u64 config);

/* hardware.c */
extern unsigned int decouple_general_counters;
void decouple_hardware_init(void);
bool decouple_has_counter(struct perf_event *event);
bool decouple_counts_user(struct perf_event *event);
const char *decouple_obstacle_to(struct perf_event *event);
void decouple_set_counters(struct decouple_seat *seat, const struct decouple_counter *wanted,
			   unsigned int count);
void decouple_read_counters(struct decouple_seat *seat);

/* refuse.c */
void decouple_refusals_init(void);
void decouple_settle_shortage(struct decouple_stay *stay);
void decouple_refuse(struct perf_event *event, const char *reason);
bool decouple_is_refused(struct perf_event *event);
void decouple_refuse_for_good(void);

/* stay.c */
void decouple_begin_stay(struct decouple_seat *seat);
void decouple_end_stay(struct decouple_seat *seat);
void decouple_await_stay(struct decouple_seat *seat, u64 began);
void decouple_count_fault(void);

/* readers.c */
void decouple_counters_init(void);
void decouple_review_registers(struct decouple_seat *seat);

/* class.c */
bool decouple_has_new_class(struct decouple_seat *seat);
void decouple_set_class(struct decouple_seat *seat, struct task_struct *task);

#endif /* __DECOUPLE_COUNTERS_H */
