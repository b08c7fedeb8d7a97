/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The answers that a thread's core gives to an idle poll() and to clock() (struct mk_answers).
 * docs/local-calls.md has the parties, the states and the proof.
 *
 * Linux executes the first such call. The thread's context then offers the core the answer for
 * further calls, while no other thread can take the core away. Any CPU may withdraw an answer.
 * Seats last as long as the module, so a withdrawal from a lost seat only costs the seat's next
 * thread a forwarded call.
 */
#ifndef __DECOUPLE_ANSWERS_H
#define __DECOUPLE_ANSWERS_H

#include <linux/poll.h>
#include <linux/refcount.h>
#include <linux/spinlock.h>
#include "thread.h"

/* The other threads of a process are its peers. These bits tell what no peer can change now. */
#define DECOUPLE_PEERS_KEEP_FILES	1
#define DECOUPLE_PEERS_KEEP_TIME	2

struct decouple_idle_set;

/* A context has this from its first idle poll or clock() until it leaves decouple_run(). */
struct decouple_answers {
	struct hlist_node node;
	struct rcu_head rcu;
	refcount_t users;	/* the context, and the monitor during its round */
	struct task_struct *task;
	struct signal_struct *process;
	struct decouple_seat *seat;
	struct mk_answers *shared;

	/* Only the context uses these. */
	int idle_set;		/* the set that the last call has found idle; or -1 */
	bool wants_clock;	/* the last call has read the process's clock */
	bool owes_time;		/* Linux's account may be behind told_ns */
	unsigned int next_set, skipped_polls;
	u64 peers_ns;		/* the peers' processor time at the offer, for check.c */

	/* Peers withdraw answers under this lock, also in interrupts. It guards the rest. */
	spinlock_t lock;
	unsigned int peers;	/* DECOUPLE_PEERS_*; 0 after a peer has begun to run */
	struct decouple_idle_set *sets[MK_IDLE_SETS];
	bool monitor_has_file;	/* of one of the sets */
	bool core_has_clock;
	u64 offered_ns;		/* the thread's own processor time at the last offer */
	u64 told_ns;		/* and the most that the core has counted when that offer ended */
};

/* peers.c */
void decouple_join_peers(struct decouple_answers *a);
void decouple_leave_peers(struct decouple_answers *a);
unsigned int decouple_watch_peers(struct decouple_answers *a);
struct decouple_answers *decouple_next_answers(struct decouple_answers *a,
					       struct signal_struct *process);

/* For readers of RCU. */
#define for_each_answers_of(a, process) \
	for (a = decouple_next_answers(NULL, process); a; a = decouple_next_answers(a, process))

/* answers.c */
struct decouple_answers *decouple_answers_of(struct decouple_thread *t);

/* poll.c */
void decouple_offer_poll(struct decouple_answers *a);
void decouple_withdraw_polls(struct decouple_answers *a);
bool decouple_has_withdrawn_poll(struct decouple_answers *a);
void decouple_free_sets(struct decouple_answers *a);
void decouple_poll_again(struct decouple_answers *a);
bool decouple_has_missed_wake(struct decouple_answers *a, const struct pt_regs *regs);

/* clock.c */
void decouple_offer_clock(struct decouple_answers *a);
void decouple_stop_clock(struct decouple_answers *a, u64 tsc);
void decouple_withdraw_clock(struct decouple_answers *a);
void decouple_settle_clock(struct decouple_thread *t);
bool decouple_has_missed_time(struct decouple_answers *a);

#endif /* __DECOUPLE_ANSWERS_H */
