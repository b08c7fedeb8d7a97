/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The answers that a thread's core gives to calls of waiting and timing (struct mk_answers).
 *
 * Linux executes the first call of each kind. The context then offers the core the answer for
 * further calls, while no other thread can take the core away. Any CPU may withdraw an answer.
 * Seats last as long as the module, so a withdrawal from a lost seat only costs its next thread a
 * forwarded call.
 */
#ifndef __DECOUPLE_ANSWERS_H
#define __DECOUPLE_ANSWERS_H

#include <linux/poll.h>
#include <linux/spinlock.h>
#include <linux/wait.h>
#include "thread.h"

/* The other threads of a process are its peers. These bits tell what no peer can change now. */
#define DECOUPLE_PEERS_KEEP_FILES	1
#define DECOUPLE_PEERS_KEEP_TIME	2

struct decouple_idle_set;

/* A context has this from its first call of waiting or timing until it leaves decouple_run(). */
struct decouple_answers {
	struct hlist_node node;
	struct rcu_head rcu;
	struct task_struct *task;
	struct signal_struct *process;
	struct decouple_seat *seat;
	struct mk_answers *shared;
	long last_call;		/* the call after which an answer is to be offered; or -1 */

	/* Peers withdraw answers under this lock, also in interrupts. It guards the next four. */
	spinlock_t lock;
	unsigned int peers;	/* DECOUPLE_PEERS_*; 0 after a peer has begun to run */
	bool has_clocks;	/* the core has them, so the thread has not trapped since */
	bool uses_sets;		/* the thread works on its sets, and frees them if a peer runs */
	struct decouple_idle_set *sets[MK_IDLE_SETS];
	unsigned int next_set, skipped_polls;

	u64 least_ns;		/* the core may have named this processor time of the thread */
	unsigned long peak_pages;	/* in the answer to getrusage(); or 0 */

	raw_spinlock_t mask_lock;
	bool core_has_mask;	/* task->blocked may have more signals than the thread's mask */
	bool hears_signals;	/* signals is in its queue */
	struct wait_queue_entry signals;
	unsigned int mask_changes;
	u64 mask_tsc;		/* when Linux last learned the mask */
};

/* peers.c */
void decouple_join_peers(struct decouple_answers *a);
void decouple_leave_peers(struct decouple_answers *a);
unsigned int decouple_watch_peers(struct decouple_answers *a);

/* poll.c */
void decouple_before_epoll(struct decouple_answers *a, int fd);
int decouple_poll_news(struct decouple_answers *a, struct pollfd __user *array, unsigned int count);
void decouple_offer_poll(struct decouple_answers *a, void __user *array, unsigned int count);
void decouple_offer_epoll(struct decouple_answers *a, int fd);
unsigned long decouple_withdrawn_polls(struct decouple_answers *a);
void decouple_renew_polls(struct decouple_answers *a);
void decouple_drop_polls(struct decouple_answers *a, int fd);

/* clock.c */
long decouple_read_clock(struct decouple_thread *t, struct pt_regs *regs);
void decouple_offer_clocks(struct decouple_answers *a, void __user *usage);
void decouple_stop_clocks(struct decouple_answers *a, u64 tsc);
void decouple_settle_clocks(struct decouple_thread *t);
void decouple_drop_process_clocks(struct decouple_answers *a);
void decouple_review_usage(struct decouple_answers *a);

/* mask.c */
void decouple_offer_mask(struct decouple_answers *a);
void decouple_take_mask(struct decouple_answers *a);
void decouple_review_mask(struct decouple_answers *a);

#endif /* __DECOUPLE_ANSWERS_H */
