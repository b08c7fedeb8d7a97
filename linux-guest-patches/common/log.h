/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The log of a job's events; see log.c.
 */
#ifndef __DECOUPLE_LOG_H
#define __DECOUPLE_LOG_H

#include "decouple.h"

/* The number of logs of the machine. */
extern unsigned int decouple_logs;

/* Only a hint, which spares the calls below. It cannot become true while a thread keeps its seat. */
static inline bool decouple_is_logged(struct decouple_seat *seat)
{
	return unlikely(READ_ONCE(seat->tap.log));
}

/* The thread of @seat calls these two while it holds the seat. */
void decouple_log_trap(struct decouple_seat *seat, const struct mk_trap_frame *frame, u32 call,
		       u64 begin);
u64 decouple_log_resume(struct decouple_seat *seat, unsigned long sp, u64 ticks);

/* These may be called on any CPU, and under any lock. */
void decouple_log_sibling(struct decouple_seat *seat, u64 begin, u64 end);
void decouple_log_flush(struct decouple_seat *seat, struct mm_struct *mm, u64 begin);

/* The caller holds decouple_lock. */
void decouple_connect_tap(struct decouple_seat *seat, struct decouple_log *log);
void decouple_disconnect_tap(struct decouple_seat *seat);

/* These may sleep. */
void decouple_free_log(struct decouple_log *log);
long decouple_read_log(struct decouple_log **own, struct decouple_events __user *user);

#endif /* __DECOUPLE_LOG_H */
