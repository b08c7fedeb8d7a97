/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Jobs and their members; see job.c. decouple_lock guards all of them.
 */
#ifndef __DECOUPLE_JOB_H
#define __DECOUPLE_JOB_H

#include <linux/refcount.h>
#include "decouple.h"

struct decouple_job {
	struct list_head list, members;
	refcount_t users;	/* the file, and the first process while it waits */
	struct pid *first;
	struct mmu_notifier *notifier;	/* of the module's decouple_prepare_job(); or NULL */
	wait_queue_head_t changed;
	struct callback_head farewell;
	unsigned long farewell_ends;	/* in jiffies */
	bool has_event, wants_each_round;
	bool has_spoken;	/* the first process need not wait for the watcher */
	u32 events;
	int status;
	u64 linux_ns, decoupled_ns, linux_ns_of_round, decoupled_ns_before_round;
	u64 all_ns;		/* with the time before the first move */
	u64 waited_ns;		/* for a CPU, by threads on Linux, since the first move */
	pid_t launcher;
	int family;		/* of boot mode's loan.c */
	struct decouple_log *log;	/* or NULL */
	struct decouple_costs costs;	/* of the stays on cores that have ended */
};

struct decouple_job_member {
	struct hlist_node node;
	struct list_head list;
	struct decouple_job *job;
	struct task_struct *task;	/* decouple_leave_job() is called at its exit */
	int core;			/* or -1 */
	u64 counted_ns;			/* the part of its run time that the job has */
	u64 waited_ns;			/* the same of its time in run queues */
	u64 delay_ns;			/* of its earlier stays on cores */
	bool has_had_core;
	u32 hindrance;			/* the event that tells why it is on Linux, or 0 */
	u64 hindered_since_ns;		/* its run time when that hindrance began */
};

/* Two PIDs of one process. Successive containers give their jobs the same local one. */
struct decouple_job_name {
	pid_t global, local;
};

extern struct list_head decouple_jobs;

/* The caller holds decouple_lock. */
struct decouple_job_member *decouple_find_member(struct task_struct *task);
struct decouple_job *decouple_job_of(struct task_struct *task);
struct decouple_job_name decouple_name_job(struct task_struct *task);
void decouple_count_member(struct decouple_job_member *member);
void decouple_count_job(struct decouple_job *job);
void decouple_tell_watcher(struct decouple_job *job, u32 events);
void decouple_note_core(struct task_struct *task, int core);
void decouple_note_hindrance(struct task_struct *task, u32 cause);
bool decouple_has_outlived(struct task_struct *task);

/* These take decouple_lock themselves. */
void decouple_inherit_job(struct task_struct *parent, struct task_struct *child);
void decouple_leave_job(void);
void decouple_note_return(struct task_struct *task);
bool decouple_is_colleague(struct task_struct *task, struct decouple_file *file);
bool decouple_review_jobs(void);
long decouple_follow(struct decouple_file *file);
long decouple_adopt(struct decouple_file *file, struct task_struct *task);
long decouple_job_state(struct decouple_file *file, struct decouple_job_state __user *user);
long decouple_job_events(struct decouple_file *file, struct decouple_events __user *user);
void decouple_close_job(struct decouple_file *file);

/* costs.c */
void decouple_add_costs(struct decouple_costs *costs, int core);
long decouple_job_costs(struct decouple_file *file, struct decouple_costs __user *user);

#endif /* __DECOUPLE_JOB_H */
