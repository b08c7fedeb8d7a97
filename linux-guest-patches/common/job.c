// SPDX-License-Identifier: GPL-2.0
/*
 * Jobs. A job is a thread that `decouple` has started or adopted, with all its descendants. The
 * driver counts where they spend their processor time, which no wrapper and no container can hide.
 * The policy is in user mode: a watcher sleeps here until its job computes on Linux, or ends.
 *
 * decouple_lock guards all jobs and members.
 */
#include <linux/hashtable.h>
#include <linux/mmu_notifier.h>
#include <linux/module.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include <linux/slab.h>
#include <linux/task_work.h>
#include <linux/uaccess.h>
#include "job.h"
#include "log.h"

/* A job that computes for so long on Linux within one round wakes its watcher. */
#define BUSY_NS		(DECOUPLE_ROUND_MS * NSEC_PER_MSEC / 10)
/* The most threads that one request describes. */
#define MAX_LISTED	4096U
/* The end of the first process waits so long for the watcher's last words. */
#define FAREWELL_MS	2000
/* A shorter time on Linux is only a visit, as in a search for the topology. */
#define VISIT_NS	(200 * NSEC_PER_MSEC)
/* The sleeps of a thread that raise DECOUPLE_JOB_SLEEPER. */
#define MANY_SLEEPS	50

LIST_HEAD(decouple_jobs);
static DEFINE_HASHTABLE(members, 8);

struct decouple_job_member *decouple_find_member(struct task_struct *task)
{
	struct decouple_job_member *member;

	lockdep_assert_held(&decouple_lock);
	hash_for_each_possible(members, member, node, (unsigned long)task)
		if (member->task == task)
			return member;
	return NULL;
}

struct decouple_job *decouple_job_of(struct task_struct *task)
{
	struct decouple_job_member *member = decouple_find_member(task);

	return member ? member->job : NULL;
}

/* The first process of @task's job, or its own process. decouple_lock is held. */
struct decouple_job_name decouple_name_job(struct task_struct *task)
{
	struct decouple_job *job = decouple_job_of(task);
	pid_t global = job ? pid_nr(job->first) : task_tgid_nr(task);

	/* The watcher has the namespace of that process, whoever has moved the thread. */
	return (struct decouple_job_name) { global, job ? pid_nr_ns(job->first, ns_of_pid(job->first)) : global };
}

/* All time for which @task has waited in a run queue. */
static u64 waited_ns_of(struct task_struct *task)
{
#ifdef CONFIG_SCHED_INFO
	return READ_ONCE(task->sched_info.run_delay);
#else
	return 0;
#endif
}

void decouple_count_member(struct decouple_job_member *member)
{
	s64 ns = READ_ONCE(member->task->se.sum_exec_runtime) - member->counted_ns;
	u64 waited_ns = waited_ns_of(member->task) - member->waited_ns;

	lockdep_assert_held(&decouple_lock);
	member->waited_ns += waited_ns;
	if (member->core < 0 && member->job->events & DECOUPLE_JOB_DECOUPLED)
		member->job->waited_ns += waited_ns;
	if (ns <= 0)
		return;
	member->counted_ns += ns;
	member->job->all_ns += ns;
	if (member->core >= 0) {
		member->job->decoupled_ns += ns;
	} else {
		member->job->linux_ns += ns;
		member->job->linux_ns_of_round += ns;
		if (member->counted_ns >= member->hindered_since_ns + VISIT_NS)
			member->job->events |= member->hindrance;
		if (!member->has_had_core && !thread_group_leader(member->task) &&
		    READ_ONCE(member->task->nvcsw) >= MANY_SLEEPS)
			member->job->events |= DECOUPLE_JOB_SLEEPER;
	}
}

void decouple_count_job(struct decouple_job *job)
{
	struct decouple_job_member *member;

	list_for_each_entry(member, &job->members, list)
		decouple_count_member(member);
}

void decouple_tell_watcher(struct decouple_job *job, u32 events)
{
	lockdep_assert_held(&decouple_lock);
	job->events |= events;
	WRITE_ONCE(job->has_event, true);
	wake_up_all(&job->changed);
}

static bool join(struct decouple_job *job, struct task_struct *task)
{
	struct decouple_job_member *member = kmalloc(sizeof(*member), GFP_ATOMIC | __GFP_ACCOUNT);
	struct decouple_seat *seat = decouple_seat_of(task);

	if (!member)
		return false;
	*member = (struct decouple_job_member) {
		.job = job, .task = task, .core = seat ? seat->core->number : -1,
		.counted_ns = task->se.sum_exec_runtime, .waited_ns = waited_ns_of(task),
	};
	hash_add(members, &member->node, (unsigned long)task);
	list_add_tail(&member->list, &job->members);
	decouple_note_member(task, job);
	return true;
}

static void leave(struct decouple_job_member *member)
{
	decouple_count_member(member);
	decouple_add_costs(&member->job->costs, member->core);
	member->job->events |= member->hindrance;
	hash_del(&member->node);
	list_del(&member->list);
	if (list_empty(&member->job->members))
		decouple_tell_watcher(member->job, 0);
	kfree(member);
}

static void put_job(struct decouple_job *job)
{
	if (refcount_dec_and_test(&job->users)) {
		put_pid(job->first);
		kfree(job);
	}
}

/* ---- Events of threads */

/* True if a change of the thread @changed can have given @task a peer. */
static bool concerns(struct task_struct *changed, struct task_struct *task)
{
	return !changed || changed == task || changed->rt_priority ||
	       (task->rt_priority && same_thread_group(changed, task));
}

/**
 * decouple_review_priorities() - send each decoupled thread with a peer (priority.c) back to Linux
 * @changed: a thread that is new or has a new mask; NULL if any thread may have changed
 */
void decouple_review_priorities(struct task_struct *changed)
{
	struct decouple_job_member *member;
	struct decouple_core *core;
	struct decouple_seat *seat;
	struct task_struct *task;

	if (cpumask_empty(&decouple_occupied))
		return;
	spin_lock(&decouple_lock);
	/* A seat that its thread has left is freed after a grace period. */
	rcu_read_lock();
	for_each_decouple_seat(seat, core) {
		task = seat->task;
		if (!task || !concerns(changed, task) || !decouple_has_priority_peer(task))
			continue;
		pr_info_ratelimited("decouple: %s[%d] leaves its core: real-time priorities order the threads of its only CPU\n",
				    decouple_name_of(task), task_pid_nr(task));
		member = decouple_find_member(task);
		if (member)
			member->job->events |= DECOUPLE_JOB_REFUSED;
		decouple_send_back(seat);
	}
	rcu_read_unlock();
	spin_unlock(&decouple_lock);
}

void decouple_inherit_job(struct task_struct *parent, struct task_struct *child)
{
	decouple_review_priorities(child);
	if (list_empty(&decouple_jobs))
		return;
	spin_lock(&decouple_lock);
	/* DECOUPLE_ADOPT can find a child before Linux reports the fork. */
	if (decouple_job_of(parent) && !decouple_find_member(child))
		join(decouple_job_of(parent), child);
	spin_unlock(&decouple_lock);
}

/* Runs before the parent learns of the exit. A launcher may end the watcher from then on. */
static void await_watcher(struct callback_head *work)
{
	struct decouple_job *job = container_of(work, struct decouple_job, farewell);
	/* A process can be the first one of many jobs, and waits for all of them together. */
	long left = max_t(long, job->farewell_ends - jiffies, 0);

	wait_event_idle_timeout(job->changed, READ_ONCE(job->has_spoken), left);
	decouple_give_back_for_count();
	put_job(job);
	module_put(THIS_MODULE);
}

static void end(struct decouple_job *job)
{
	job->status = current->exit_code ?: current->signal->group_exit_code;
	decouple_tell_watcher(job, DECOUPLE_JOB_ENDED);
	job->farewell_ends = jiffies + msecs_to_jiffies(FAREWELL_MS);
	init_task_work(&job->farewell, await_watcher);
	if (!decouple_add_work(current, &job->farewell, TWA_NONE)) {
		refcount_inc(&job->users);
		__module_get(THIS_MODULE);
	}
}

/* current exits. */
void decouple_leave_job(void)
{
	struct decouple_job *job;
	struct decouple_job_member *member;

	if (list_empty(&decouple_jobs))
		return;
	spin_lock(&decouple_lock);
	/* The last thread can be one that Linux has added, as for io_uring, and so no member. */
	if (!atomic_read(&current->signal->live))
		list_for_each_entry(job, &decouple_jobs, list)
			if (task_tgid(current) == job->first && !(job->events & DECOUPLE_JOB_ENDED))
				end(job);
	member = decouple_find_member(current);
	if (member)
		leave(member);
	spin_unlock(&decouple_lock);
}

/* @task has got a core, or has lost it (-1). decouple_lock is held. */
void decouple_note_core(struct task_struct *task, int core)
{
	struct decouple_job_member *member = decouple_find_member(task);

	if (!member)
		return;
	decouple_count_member(member);
	/* The start of a program, such as MPI_Init, is meant to run on Linux. */
	if (core >= 0 && !(member->job->events & DECOUPLE_JOB_DECOUPLED)) {
		decouple_count_job(member->job);
		member->job->events |= DECOUPLE_JOB_DECOUPLED;
		member->job->linux_ns = 0;
		member->job->linux_ns_of_round = 0;
	}
	decouple_add_costs(&member->job->costs, member->core);
	member->delay_ns += decouple_delay_ns(member->core);
	member->core = core;
	member->has_had_core = true;
	member->hindrance = 0;
}

/* @task is to have a core, but remains on Linux for @cause; or no longer (0). */
void decouple_note_hindrance(struct task_struct *task, u32 cause)
{
	struct decouple_job_member *member = decouple_find_member(task);

	if (member && member->hindrance != cause) {
		decouple_count_member(member);
		member->hindrance = cause;
		member->hindered_since_ns = member->counted_ns;
	}
}

/* True if the first process of @task's job has ended. decouple_lock is held. */
bool decouple_has_outlived(struct task_struct *task)
{
	struct decouple_job *job = decouple_job_of(task);

	return job && job->events & DECOUPLE_JOB_ENDED;
}

/* The watcher must not undo what a user or the program has asked for. */
void decouple_note_return(struct task_struct *task)
{
	bool is_own = same_thread_group(task, current);
	struct decouple_job_member *member;

	spin_lock(&decouple_lock);
	member = decouple_find_member(task);
	if (member && (is_own || member->core >= 0))
		decouple_tell_watcher(member->job, is_own ? DECOUPLE_JOB_RETURNED : DECOUPLE_JOB_RECOUPLED);
	spin_unlock(&decouple_lock);
}

/*
 * True if current watches the job of @task or belongs to it, and has the same rights. Yama lets
 * only ancestors trace a thread, but the job has agreed to be moved by its own processes.
 */
bool decouple_is_colleague(struct task_struct *task, struct decouple_file *file)
{
	bool same_job;

	spin_lock(&decouple_lock);
	same_job = decouple_job_of(task) && decouple_job_of(task) == (file->job ?: decouple_job_of(current));
	spin_unlock(&decouple_lock);
	return same_job && ptrace_may_access(task, PTRACE_MODE_READ_REALCREDS);
}

/* True if processes that have outlived the first one have a core, and leave it idle. */
static bool wastes_core(struct decouple_job *job)
{
	struct decouple_job_member *member;

	if (job->has_spoken && job->decoupled_ns - job->decoupled_ns_before_round < BUSY_NS)
		list_for_each_entry(member, &job->members, list)
			if (member->core >= 0)
				return true;
	return false;
}

/* One round of the monitor. Returns whether there is a job. */
bool decouple_review_jobs(void)
{
	struct decouple_job *job;

	decouple_review_priorities(NULL);
	spin_lock(&decouple_lock);
	list_for_each_entry(job, &decouple_jobs, list) {
		decouple_count_job(job);
		if (job->linux_ns_of_round >= BUSY_NS || job->wants_each_round || wastes_core(job))
			decouple_tell_watcher(job, 0);
		job->decoupled_ns_before_round = job->decoupled_ns;
		job->linux_ns_of_round = 0;
	}
	spin_unlock(&decouple_lock);
	return !list_empty(&decouple_jobs);
}

/* ---- Requests */

/*
 * True if the new job of @task replaces @earlier. A script that has had a core goes on being
 * watched when it starts ranks, each of which is a job: its next program must get the core again.
 */
static bool takes_over(struct decouple_job *earlier, struct task_struct *task)
{
	return task_tgid(task) == earlier->first || !(earlier->events & DECOUPLE_JOB_DECOUPLED);
}

/* Gives @file a job without members, which ends with the process of @first. */
static int begin(struct decouple_file *file, struct task_struct *first)
{
	struct decouple_job *job = kzalloc(sizeof(*job), GFP_KERNEL_ACCOUNT);
	int err;

	if (!job)
		return -ENOMEM;
	INIT_LIST_HEAD(&job->members);
	init_waitqueue_head(&job->changed);
	refcount_set(&job->users, 1);
	job->first = get_task_pid(first, PIDTYPE_TGID);
	job->launcher = task_ppid_nr(first);

	spin_lock(&decouple_lock);
	err = !job->first ? -ESRCH : file->job ? -EBUSY : 0;
	if (!err) {
		list_add(&job->list, &decouple_jobs);
		file->job = job;
	}
	spin_unlock(&decouple_lock);
	if (err)
		put_job(job);
	else
		decouple_monitor();
	return err;
}

/* Takes @task from its earlier job into @job. decouple_lock is held. */
static int transfer(struct decouple_job *job, struct task_struct *task)
{
	struct decouple_job_member *earlier = decouple_find_member(task);

	if (earlier && earlier->job == job)
		return 0;
	if (!join(job, task))
		return -ENOMEM;
	if (earlier) {
		if (takes_over(earlier->job, task))
			decouple_tell_watcher(earlier->job, DECOUPLE_JOB_RECOUPLED);
		leave(earlier);
	}
	return 0;
}

long decouple_follow(struct decouple_file *file)
{
	int err = begin(file, current);

	if (err)
		return err;
	spin_lock(&decouple_lock);
	err = transfer(file->job, current);
	spin_unlock(&decouple_lock);
	return err;
}

/* Adds a running thread to the job of @file. The caller has checked the right to move @task. */
long decouple_adopt(struct decouple_file *file, struct task_struct *task)
{
	int err = READ_ONCE(file->job) ? 0 : begin(file, task);
	struct decouple_job_member *member;

	if (err)
		return err;
	spin_lock(&decouple_lock);
	/*
	 * A member must not outlive its task. do_exit() sets PF_EXITING, decrements signal->live
	 * with a full barrier, and only then has decouple_leave_job() look at decouple_jobs. So
	 * either that function finds the list filled and takes the lock, or the flag shows here.
	 */
	smp_mb();
	err = READ_ONCE(task->flags) & PF_EXITING ? -ESRCH : transfer(file->job, task);
	member = err ? NULL : decouple_find_member(task);
	if (member && member->core >= 0) {
		member->has_had_core = true;
		member->job->events |= DECOUPLE_JOB_DECOUPLED;
	}
	spin_unlock(&decouple_lock);
	return err;
}

long decouple_job_events(struct decouple_file *file, struct decouple_events __user *user)
{
	struct decouple_job *job;

	spin_lock(&decouple_lock);
	job = file->job;
	spin_unlock(&decouple_lock);
	return job ? decouple_read_log(&job->log, user) : -ENOENT;
}

/* Called at the last close of @file. */
void decouple_close_job(struct decouple_file *file)
{
	struct decouple_job *job = file->job;
	struct decouple_job_member *member, *next;

	if (!job)
		return;
	spin_lock(&decouple_lock);
	list_for_each_entry_safe(member, next, &job->members, list)
		leave(member);
	list_del(&job->list);
	WRITE_ONCE(job->has_spoken, true);
	decouple_tell_watcher(job, 0);
	spin_unlock(&decouple_lock);
	decouple_free_log(job->log);
	if (job->notifier)
		mmu_notifier_put(job->notifier);
	put_job(job);
}

static int await_event(struct decouple_file *file, u32 options)
{
	struct decouple_job *job;

	spin_lock(&decouple_lock);
	job = file->job;
	if (job) {
		job->wants_each_round = options & DECOUPLE_JOB_EACH;
		if (decouple_job_of(current) == job)
			leave(decouple_find_member(current));
	}
	spin_unlock(&decouple_lock);
	return job ? wait_event_interruptible(job->changed, xchg(&job->has_event, false)) : -ENOENT;
}

static void describe(struct decouple_job *job, struct decouple_job_state *state,
		     struct decouple_member *listed, unsigned int capacity)
{
	struct decouple_job_member *member;

	decouple_count_job(job);
	state->count = 0;
	list_for_each_entry(member, &job->members, list)
		if (state->count++ < capacity)
			*listed++ = (struct decouple_member) {
				.pid = task_tgid_vnr(member->task), .tid = task_pid_vnr(member->task),
				.core = member->core, .run_ns = member->counted_ns,
				.system_ns = READ_ONCE(member->task->stime),
				.reserved = (member->delay_ns + decouple_delay_ns(member->core)) /
					    NSEC_PER_USEC,
			};
	state->events = job->events;
	list_for_each_entry(member, &job->members, list)
		state->events |= member->hindrance;
	state->status = job->status;
	state->linux_ns = job->linux_ns;
	state->decoupled_ns = job->decoupled_ns;
}

long decouple_job_state(struct decouple_file *file, struct decouple_job_state __user *user)
{
	struct decouple_job_state state;
	struct decouple_member *listed;
	struct decouple_job *job;
	unsigned int capacity;
	long err;

	if (copy_from_user(&state, user, sizeof(state)))
		return -EFAULT;
	capacity = state.count;
	if (state.flags & ~(DECOUPLE_JOB_WAIT | DECOUPLE_JOB_EACH | DECOUPLE_JOB_MARK |
			    DECOUPLE_JOB_OUTLIVE) || capacity > MAX_LISTED)
		return -EINVAL;
	err = state.flags & DECOUPLE_JOB_WAIT ? await_event(file, state.flags) : 0;
	if (err)
		return err;
	listed = kvmalloc_array(capacity, sizeof(*listed), GFP_KERNEL_ACCOUNT);
	if (!listed)
		return -ENOMEM;
	spin_lock(&decouple_lock);
	job = file->job ?: decouple_job_of(current);
	if (job && state.flags & DECOUPLE_JOB_MARK)
		job->events |= DECOUPLE_JOB_MARKED;
	if (file->job && state.flags & DECOUPLE_JOB_OUTLIVE) {
		WRITE_ONCE(job->has_spoken, true);
		wake_up_all(&job->changed);
	}
	if (job)
		describe(job, &state, listed, capacity);
	spin_unlock(&decouple_lock);
	if (!job)
		err = -ENOENT;
	else if (copy_to_user(user, &state, sizeof(state)) ||
		 copy_to_user(u64_to_user_ptr(state.members), listed,
			      min(capacity, state.count) * sizeof(*listed)))
		err = -EFAULT;
	kvfree(listed);
	return err;
}
