/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Upcalls: a core's timer, other cores and chosen system calls enter a program without Linux. The
 * module only keeps the rights, and tells each core of them. A thread without a core gets its
 * upcalls by signals, which libdecouple arranges.
 *
 * The order of the locks: decouple_lock, a receiver's lock, a seat's slots_lock.
 */
#ifndef __DECOUPLE_UPCALLS_H
#define __DECOUPLE_UPCALLS_H

#include <linux/kref.h>
#include "decouple.h"

/* A thread that takes upcalls. */
struct decouple_receiver {
	struct kref references;		/* of its own file, and of each permit */
	struct hlist_node node;		/* unhashed after the end; decouple_lock guards it */
	bool is_held;			/* the thread is in a handler that blocks SIGURG */
	struct task_struct *task;
	u64 program;			/* the task's self_exec_id */
	u64 entry;
	int number;			/* small, so that receivers prefer different slots */

	spinlock_t lock;		/* guards the rest */
	struct decouple_seat *seat;	/* whose core listens, or NULL; also under decouple_lock */
	struct decouple_permit *permit;	/* the one that is not revoked, or NULL */
	u32 key;			/* of that permit */
	DECLARE_BITMAP(senders, MK_MAX_CORES);	/* the cores that may have it in a slot */
};

static inline bool decouple_receiver_lives(struct decouple_receiver *receiver)
{
	return !(READ_ONCE(receiver->task->flags) & PF_EXITING) &&
	       READ_ONCE(receiver->task->self_exec_id) == receiver->program;
}

static inline bool decouple_admits_sigurg(void)
{
	return !sigismember(&current->blocked, SIGURG);
}

/* files.c */
struct decouple_file_kind {
	const char *name;
	long (*control)(void *object, unsigned int request, unsigned long argument);
	void (*close)(void *object);	/* must not sleep */
};

int decouple_open_file(const struct decouple_file_kind *kind, void *object);
void decouple_orphan_files(void);

/* receiver.c */
long decouple_start_upcalls(struct decouple_upcalls __user *user);
void decouple_connect_receiver(struct decouple_seat *seat, bool admitted_sigurg);
void decouple_disconnect_receiver(struct decouple_seat *seat);
bool decouple_takes_upcalls(void);
void decouple_forget_receiver(void);

/* permit.c */
void decouple_put_receiver(struct decouple_receiver *receiver);
struct decouple_receiver *decouple_new_receiver(u64 entry);
long decouple_open_permit(struct decouple_receiver *receiver, u32 __user *user);
void decouple_revoke(struct decouple_receiver *receiver);
void decouple_recall_slots(struct decouple_receiver *receiver);
void decouple_answer_requests(struct decouple_seat *seat);
void decouple_empty_slots(struct decouple_seat *seat);

/* interceptor.c */
long decouple_add_interceptor(struct decouple_block_calls __user *user);
void decouple_forget_interceptor(void);
void decouple_end_interceptors(void);
void decouple_connect_interceptor(struct decouple_seat *seat);

/* shield.c */
void decouple_shield(void);
void decouple_unshield(void);

#endif /* __DECOUPLE_UPCALLS_H */
