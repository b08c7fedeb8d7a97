// SPDX-License-Identifier: GPL-2.0
/*
 * The log of a job: each time in which a decoupled thread did not run its own code, or ran it beside
 * a busy sibling. The job's watcher asks for a log, and reads it in each round. No event wakes a task.
 *
 * A thread that gets a seat connects the seat's *tap* to the log of its job. The tap opens when the
 * thread first runs, and stays open while the log's reader could trace that thread. Linux writes all
 * events: a trap in the thread's own context, and the others where they are caused.
 *
 * The log is a pool of chunks. Each tap fills a chunk of its own, so the threads of a job meet only
 * once for each chunk. The reader takes the chunks in the order in which the taps got them, and
 * holds the log's lock meanwhile. So it gets the events of each thread in their order.
 *
 * A trap enters the log at its end. But a job that hangs in a call can be killed with its watcher.
 * So a request for no events puts each trap that Linux still handles into the log, with the end 0.
 * That trap comes once more when it has ended.
 *
 * The order of locks is decouple_lock and the scheduler's locks, a tap's lock, the log's lock. A
 * log is freed only after its taps were disconnected, so a tap's lock keeps its log alive.
 */
#include <linux/cred.h>
#include <linux/mm.h>
#include <linux/slab.h>
#include <linux/timex.h>
#include <linux/uaccess.h>
#include <linux/vmalloc.h>
#include <asm/trapnr.h>
#include "log.h"

#define CHUNK_EVENTS	128U
#define CHUNKS		(DECOUPLE_LOG_EVENTS / CHUNK_EVENTS)
/* The last chunks are only for threads that come or leave. */
#define RESERVED	32U
/* Linux cannot swap a log out, so the logs of one user get only this part of the memory. */
#define MEMORY_PER_USER	32

struct decouple_chunk {
	struct list_head list;
	bool has_tap;
	unsigned int read;
	unsigned int written;	/* by the tap, without the log's lock */
	struct decouple_event events[CHUNK_EVENTS];
} ____cacheline_aligned;

struct decouple_log {
	struct list_head list;	/* in all_logs */
	kuid_t reader;
	bool is_root;
	raw_spinlock_t lock ____cacheline_aligned;
	struct list_head used, unused;
	unsigned int spare;	/* the length of unused */
	struct decouple_chunk chunks[CHUNKS];
};

/* decouple_lock protects both. */
static LIST_HEAD(all_logs);
unsigned int decouple_logs __read_mostly;

/* ---- Writers. They hold the tap's lock, and the tap has a log. */

static void drop_chunk(struct decouple_tap *tap)
{
	if (!tap->chunk)
		return;
	raw_spin_lock(&tap->log->lock);
	tap->chunk->has_tap = false;
	raw_spin_unlock(&tap->log->lock);
	tap->chunk = NULL;
}

/* Gives @tap a new chunk, if the log has more than @reserved. */
static bool renew_chunk(struct decouple_tap *tap, unsigned int reserved)
{
	struct decouple_log *log = tap->log;

	drop_chunk(tap);
	/* The threads of a full log do not queue for its lock. */
	if (READ_ONCE(log->spare) <= reserved)
		return false;
	raw_spin_lock(&log->lock);
	if (log->spare > reserved) {
		WRITE_ONCE(log->spare, log->spare - 1);
		tap->chunk = list_first_entry(&log->unused, struct decouple_chunk, list);
		list_move_tail(&tap->chunk->list, &log->used);
		tap->chunk->has_tap = true;
		tap->chunk->read = 0;
		tap->chunk->written = 0;
	}
	raw_spin_unlock(&log->lock);
	return tap->chunk;
}

static __always_inline bool has_room(struct decouple_tap *tap)
{
	return tap->chunk && tap->chunk->written < CHUNK_EVENTS;
}

static __always_inline void append(struct decouple_tap *tap, const struct decouple_event *event)
{
	struct decouple_chunk *chunk = tap->chunk;
	unsigned int written = chunk->written;

	chunk->events[written] = *event;
	chunk->events[written].tid = tap->tid;
	/* Pairs with the load in take_events(). */
	smp_store_release(&chunk->written, written + 1);
}

static bool put(struct decouple_tap *tap, struct decouple_event event, unsigned int reserved)
{
	if (!has_room(tap) && !renew_chunk(tap, reserved))
		return false;
	append(tap, &event);
	return true;
}

/* The events without a place become one, which lasts as long as the traps among them together. */
static void note(struct decouple_tap *tap, struct decouple_event event)
{
	bool is_move = event.kind == DECOUPLE_EVENT_CAME || event.kind == DECOUPLE_EVENT_LEFT;
	unsigned int reserved = is_move ? 0 : RESERVED;
	struct decouple_event missed = {
		.kind = DECOUPLE_EVENT_MISSED,
		.begin = tap->missed_until - tap->missed_ticks, .end = tap->missed_until,
	};

	if (!tap->tid)
		return;
	if (missed.end && put(tap, missed, reserved)) {
		tap->missed_ticks = 0;
		tap->missed_until = 0;
	}
	if (put(tap, event, reserved))
		return;
	tap->missed_until = event.end;
	if (event.kind <= DECOUPLE_EVENT_STOP)
		tap->missed_ticks += max_t(s64, event.end - event.begin, 0);
}

/* Each trap comes here, so the usual case makes no call. A tap with a chunk is open. */
static __always_inline void end_trap(struct decouple_tap *tap, bool is_diverted, u64 end)
{
	tap->trap.flags = is_diverted ? DECOUPLE_EVENT_DIVERTED : 0;
	tap->trap.end = end;
	if (likely(tap->trap.begin && has_room(tap) && !tap->missed_until))
		append(tap, &tap->trap);
	else if (tap->trap.begin)
		note(tap, tap->trap);
	tap->trap.begin = 0;
}

static void shut(struct decouple_tap *tap, u64 now)
{
	note(tap, (struct decouple_event) { .kind = DECOUPLE_EVENT_LEFT, .begin = now, .end = now });
	tap->tid = 0;
	tap->missed_ticks = 0;
	tap->missed_until = 0;
	drop_chunk(tap);
}

/* ---- Events */

static u8 kind_of(u64 trap)
{
	switch (trap) {
	case MK_TRAP_SYSCALL:
		return DECOUPLE_EVENT_CALL;
	case X86_TRAP_PF:
		return DECOUPLE_EVENT_FAULT;
	case MK_TRAP_IRQ:
	case MK_TRAP_STOP:
		return DECOUPLE_EVENT_STOP;
	default:
		return DECOUPLE_EVENT_TRAP;
	}
}

/* The thread has trapped at @begin. @call is the number of a system call. */
void decouple_log_trap(struct decouple_seat *seat, const struct mk_trap_frame *frame, u32 call,
		       u64 begin)
{
	struct decouple_tap *tap = &seat->tap;
	unsigned long flags;

	raw_spin_lock_irqsave(&tap->lock, flags);
	tap->sp = frame->regs.rsp;
	tap->trap = (struct decouple_event) {
		.kind = kind_of(frame->trapno), .begin = begin,
		.number = frame->trapno == MK_TRAP_SYSCALL ? min_t(u32, call, U16_MAX) : 0,
	};
	raw_spin_unlock_irqrestore(&tap->lock, flags);
}

/*
 * The thread runs again in @ticks, with the stack pointer @sp. A call may have changed its rights.
 * Returns the moment from which @ticks count. That moment is late, so that this function's own time
 * belongs to the trap, and not to the program.
 */
u64 decouple_log_resume(struct decouple_seat *seat, unsigned long sp, u64 ticks)
{
	struct decouple_tap *tap = &seat->tap;
	kuid_t owner = decouple_owner_of(seat);
	unsigned long flags;
	u64 now, end;

	raw_spin_lock_irqsave(&tap->lock, flags);
	tap->mm = current->mm;
	now = get_cycles();
	end = now + ticks;
	if (!tap->log)
		goto out;
	end_trap(tap, sp != tap->sp, end);
	if (!tap->log->is_root && !uid_eq(owner, tap->log->reader)) {
		shut(tap, end);
	} else if (!tap->tid) {
		tap->tid = task_pid_vnr(current);
		note(tap, (struct decouple_event) { .kind = DECOUPLE_EVENT_CAME, .begin = end, .end = end });
	}
out:
	raw_spin_unlock_irqrestore(&tap->lock, flags);
	return now;
}

/* Another task has run on the sibling of the core of @seat. */
void decouple_log_sibling(struct decouple_seat *seat, u64 begin, u64 end)
{
	struct decouple_tap *tap = &seat->tap;
	unsigned long flags;

	raw_spin_lock_irqsave(&tap->lock, flags);
	if (tap->log)
		note(tap, (struct decouple_event) { .kind = DECOUPLE_EVENT_SIBLING, .begin = begin, .end = end });
	raw_spin_unlock_irqrestore(&tap->lock, flags);
}

/* Since @begin current has made the cores that run @mm forget mappings. */
void decouple_log_flush(struct decouple_seat *seat, struct mm_struct *mm, u64 begin)
{
	struct decouple_tap *tap = &seat->tap;
	u8 kind = current->reclaim_state ? DECOUPLE_EVENT_RECLAIM :
		  current->mm == mm ? DECOUPLE_EVENT_OWN_THREAD : DECOUPLE_EVENT_OTHER_PROCESS;
	unsigned long flags;

	raw_spin_lock_irqsave(&tap->lock, flags);
	/* A thread that is in Linux loses nothing. */
	if (tap->log && tap->mm == mm && !tap->trap.begin)
		note(tap, (struct decouple_event) { .kind = kind, .begin = begin, .end = get_cycles() });
	raw_spin_unlock_irqrestore(&tap->lock, flags);
}

/* ---- Connections */

/* A thread has got @seat. @log is its job's, or NULL. */
void decouple_connect_tap(struct decouple_seat *seat, struct decouple_log *log)
{
	unsigned long flags;

	lockdep_assert_held(&decouple_lock);
	raw_spin_lock_irqsave(&seat->tap.lock, flags);
	seat->tap.trap.begin = 0;
	WRITE_ONCE(seat->tap.log, log);
	raw_spin_unlock_irqrestore(&seat->tap.lock, flags);
}

/* The thread of @seat loses the seat, or its job loses the log. */
void decouple_disconnect_tap(struct decouple_seat *seat)
{
	struct decouple_tap *tap = &seat->tap;
	u64 now = get_cycles();
	unsigned long flags;

	lockdep_assert_held(&decouple_lock);
	if (!tap->log)
		return;
	raw_spin_lock_irqsave(&tap->lock, flags);
	/* The call by which a thread ends or leaves delays nothing on its core. */
	if (seat->task == current && !(current->flags & PF_SIGNALED) && tap->trap.begin)
		now = tap->trap.begin;
	else
		end_trap(tap, false, now);
	shut(tap, now);
	WRITE_ONCE(tap->log, NULL);
	raw_spin_unlock_irqrestore(&tap->lock, flags);
}

/* The job of @log has no members any more, but its former threads may still have their seats. */
void decouple_free_log(struct decouple_log *log)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	if (!log)
		return;
	spin_lock(&decouple_lock);
	/* A seat that its thread has left is freed after a grace period. */
	rcu_read_lock();
	for_each_decouple_seat(seat, core)
		if (seat->tap.log == log)
			decouple_disconnect_tap(seat);
	rcu_read_unlock();
	list_del(&log->list);
	WRITE_ONCE(decouple_logs, decouple_logs - 1);
	spin_unlock(&decouple_lock);
	vfree(log);
}

/* ---- The reader */

static bool may_have_another_log(kuid_t reader)
{
	unsigned long bytes = sizeof(struct decouple_log);
	struct decouple_log *log;

	lockdep_assert_held(&decouple_lock);
	list_for_each_entry(log, &all_logs, list)
		if (uid_eq(log->reader, reader))
			bytes += sizeof(*log);
	return bytes >> PAGE_SHIFT <= totalram_pages() / MEMORY_PER_USER;
}

/* The log at @own, which is made if there is none yet; or an error pointer. */
static struct decouple_log *get_log(struct decouple_log **own)
{
	/* Pairs with the store below. */
	struct decouple_log *log = smp_load_acquire(own);
	unsigned int i;

	if (log)
		return log;
	/* The reader gets only events that were written, so the chunks need no zeros. */
	log = __vmalloc(sizeof(*log), GFP_KERNEL_ACCOUNT);
	if (!log)
		return ERR_PTR(-ENOMEM);
	log->reader = current_fsuid();
	log->is_root = decouple_is_root();
	raw_spin_lock_init(&log->lock);
	INIT_LIST_HEAD(&log->used);
	INIT_LIST_HEAD(&log->unused);
	for (i = 0; i < CHUNKS; i++)
		list_add_tail(&log->chunks[i].list, &log->unused);
	log->spare = CHUNKS;
	spin_lock(&decouple_lock);
	if (!*own && may_have_another_log(log->reader)) {
		list_add(&log->list, &all_logs);
		/* Another thread of the caller may read the log at once. */
		smp_store_release(own, log);
		WRITE_ONCE(decouple_logs, decouple_logs + 1);
		log = NULL;
	}
	spin_unlock(&decouple_lock);
	vfree(log);
	/* Pairs with the store above, by this thread or another. */
	return smp_load_acquire(own) ?: ERR_PTR(-EDQUOT);
}

static void note_unfinished_traps(struct decouple_log *log)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	unsigned long flags;

	spin_lock(&decouple_lock);
	rcu_read_lock();
	for_each_decouple_seat(seat, core) {
		struct decouple_tap *tap = &seat->tap;

		if (tap->log != log)
			continue;
		raw_spin_lock_irqsave(&tap->lock, flags);
		if (tap->tid && tap->trap.begin)
			put(tap, tap->trap, RESERVED);
		raw_spin_unlock_irqrestore(&tap->lock, flags);
	}
	rcu_read_unlock();
	spin_unlock(&decouple_lock);
}

/* Returns the number of events. A chunk that is read comes first for the next tap, because it is in a cache. */
static unsigned int take_events(struct decouple_log *log, struct decouple_event *events,
				unsigned int capacity)
{
	struct decouple_chunk *chunk, *next;
	unsigned int count = 0, written, part;
	unsigned long flags;

	raw_spin_lock_irqsave(&log->lock, flags);
	list_for_each_entry_safe(chunk, next, &log->used, list) {
		/* Pairs with the store in append(). */
		written = smp_load_acquire(&chunk->written);
		part = min(written - chunk->read, capacity - count);
		if (part) {
			memcpy(events + count, chunk->events + chunk->read, part * sizeof(*events));
			chunk->read += part;
			count += part;
		}
		if (chunk->read < written)
			break;
		if (!chunk->has_tap) {
			list_move(&chunk->list, &log->unused);
			WRITE_ONCE(log->spare, log->spare + 1);
		}
	}
	raw_spin_unlock_irqrestore(&log->lock, flags);
	return count;
}

/* @own is the place of the log in the job of the caller's file. The log lasts as long as that file. */
long decouple_read_log(struct decouple_log **own, struct decouple_events __user *user)
{
	struct decouple_events request;
	struct decouple_event *events;
	struct decouple_log *log;
	long err = 0;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.flags || request.count > DECOUPLE_EVENTS_MAX)
		return -EINVAL;
	log = get_log(own);
	if (IS_ERR(log))
		return PTR_ERR(log);
	if (!request.count)
		note_unfinished_traps(log);
	events = kvmalloc_array(request.count, sizeof(*events), GFP_KERNEL_ACCOUNT);
	if (!events)
		return -ENOMEM;
	request.count = take_events(log, events, request.count);
	request.now = get_cycles();
	request.ns_per_billion = mk_ticks_to_ns(NSEC_PER_SEC);
	if (copy_to_user(u64_to_user_ptr(request.events), events, request.count * sizeof(*events)) ||
	    copy_to_user(user, &request, sizeof(request)))
		err = -EFAULT;
	kvfree(events);
	return err;
}
