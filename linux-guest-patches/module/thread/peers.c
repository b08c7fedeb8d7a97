// SPDX-License-Identifier: GPL-2.0
/*
 * The other threads of a process, its peers, can close a descriptor, and they use processor time.
 * Linux tells a module of neither. So a core has answers that depend on these only while no peer
 * runs Linux's code unseen: each peer sleeps, or is on its core and needs the module for a call.
 */
#include <linux/fdtable.h>
#include <linux/hash.h>
#include <linux/rculist.h>
#include <linux/sched/signal.h>
#include "answers.h"

#define BUCKET_BITS	10

/* The module listens to the scheduler. This becomes false only while no thread has a core. */
bool decouple_sees_peers;

/* All answers, by their processes. Readers use RCU. */
static struct hlist_head buckets[1 << BUCKET_BITS];
static DEFINE_SPINLOCK(changing);

static struct hlist_head *bucket_of(struct signal_struct *process)
{
	return &buckets[hash_ptr(process, BUCKET_BITS)];
}

/* The answers of @process that follow @a; the first ones after NULL. */
static struct decouple_answers *next_of(struct decouple_answers *a, struct signal_struct *process)
{
	struct hlist_node *node = a ? rcu_dereference(hlist_next_rcu(&a->node)) :
				      rcu_dereference(hlist_first_rcu(bucket_of(process)));

	a = hlist_entry_safe(node, struct decouple_answers, node);
	hlist_for_each_entry_from_rcu(a, node)
		if (a->process == process)
			break;
	return a;
}

#define for_each_answers_of(a, process) for (a = next_of(NULL, process); a; a = next_of(a, process))

void decouple_join_peers(struct decouple_answers *a)
{
	spin_lock(&changing);
	hlist_add_head_rcu(&a->node, bucket_of(a->process));
	spin_unlock(&changing);
}

/* Withdraws all answers that rely on the peers. */
static void distrust_peers(struct decouple_answers *a)
{
	unsigned long flags;

	spin_lock_irqsave(&a->lock, flags);
	WRITE_ONCE(a->peers, 0);
	decouple_drop_polls(a, DECOUPLE_ANY_FD);
	decouple_drop_process_clocks(a);
	spin_unlock_irqrestore(&a->lock, flags);
}

void decouple_leave_peers(struct decouple_answers *a)
{
	distrust_peers(a);
	spin_lock(&changing);
	hlist_del_rcu(&a->node);
	spin_unlock(&changing);
}

/* The scheduler's locks are free again here, and the peer has not executed anything yet. */
static void peer_runs(struct irq_work *work)
{
	struct decouple_answers *a;

	rcu_read_lock();
	for_each_answers_of(a, current->signal)
		if (a->task != current)
			distrust_peers(a);
	rcu_read_unlock();
}

static DEFINE_PER_CPU(struct irq_work, notices);

/* The scheduler of this CPU switches to @next. */
void decouple_note_peer(struct task_struct *next)
{
	struct decouple_answers *a;

	if (hlist_empty(bucket_of(next->signal)))
		return;
	rcu_read_lock();
	for_each_answers_of(a, next->signal)
		if (a->task != next && READ_ONCE(a->peers))
			irq_work_queue(this_cpu_ptr(&notices));
	rcu_read_unlock();
}

/* To call before current closes or replaces @fd, or changes the rules of its descriptors. */
void decouple_before_close(int fd)
{
	struct decouple_answers *a;

	/* Either current sees the answers, or survey() sees that current has left its core. */
	smp_mb();
	rcu_read_lock();
	for_each_answers_of(a, current->signal) {
		if (a->task != current || fd < 0) {
			distrust_peers(a);
		} else {
			spin_lock_irq(&a->lock);
			decouple_drop_polls(a, fd);
			spin_unlock_irq(&a->lock);
		}
	}
	rcu_read_unlock();
}

static bool is_on_core(struct task_struct *task)
{
	struct decouple_seat *seat = decouple_seat_of(task);

	return seat && decouple_runs(seat);
}

/* A ring closes descriptors without any system call. */
static bool has_ring(struct task_struct *task)
{
#ifdef CONFIG_IO_URING
	return READ_ONCE(task->io_uring);
#else
	return false;
#endif
}

static unsigned int survey(void)
{
	unsigned int kept = DECOUPLE_PEERS_KEEP_FILES | DECOUPLE_PEERS_KEEP_TIME;
	int users = atomic_read(&current->files->count);
	struct task_struct *task;

	rcu_read_lock();
	for_each_thread(current, task) {
		users -= READ_ONCE(task->files) == current->files;
		if (has_ring(task))
			kept &= ~DECOUPLE_PEERS_KEEP_FILES;
		if (task == current)
			continue;
		if (is_on_core(task)) {
			kept &= ~DECOUPLE_PEERS_KEEP_TIME;
		} else if (READ_ONCE(task->on_rq) || READ_ONCE(task->on_cpu)) {
			kept = 0;
			break;
		}
	}
	rcu_read_unlock();
	/* Another process can share the table of descriptors. */
	return users ? kept & ~DECOUPLE_PEERS_KEEP_FILES : kept;
}

/* Returns a->peers. The bits hold as long as a reader under a->lock finds them. */
unsigned int decouple_watch_peers(struct decouple_answers *a)
{
	unsigned int all = DECOUPLE_PEERS_KEEP_FILES | DECOUPLE_PEERS_KEEP_TIME;

	/* A real-time kernel runs peer_runs() in a thread, and so too late. */
	if (!READ_ONCE(a->peers) && READ_ONCE(decouple_sees_peers) &&
	    !IS_ENABLED(CONFIG_PREEMPT_RT)) {
		/* Either the survey sees a peer, or that peer sees these bits. */
		smp_store_mb(a->peers, all);
		cmpxchg(&a->peers, all, survey());
	}
	return READ_ONCE(a->peers);
}

/* One round of the monitor, for the changes that other processes make or look at. */
void decouple_review_answers(void)
{
	struct decouple_answers *a;
	struct decouple_core *core;
	struct decouple_seat *seat;

	spin_lock(&decouple_lock);
	rcu_read_lock();
	for_each_decouple_seat(seat, core) {
		if (!decouple_runs(seat))
			continue;
		for_each_answers_of(a, seat->task->signal) {
			if (a->task != seat->task)
				continue;
			if (task_rlimit(a->task, RLIMIT_NOFILE) < MK_IDLE_ENTRIES)
				distrust_peers(a);
			decouple_review_mask(a);
			decouple_review_usage(a);
		}
	}
	rcu_read_unlock();
	spin_unlock(&decouple_lock);
}

/* Linux does not relocate the addresses in a module's static per-CPU data. */
void decouple_peers_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu)
		init_irq_work(per_cpu_ptr(&notices, cpu), peer_runs);
}

/* The module no longer listens to the scheduler. */
void decouple_peers_exit(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu)
		irq_work_sync(per_cpu_ptr(&notices, cpu));
}
