// SPDX-License-Identifier: GPL-2.0
/*
 * The table of cores: whether Linux's CPU uses a core, and which thread occupies and
 * which open file reserves it as a compute core.
 */
#include <linux/cpu.h>
#include <linux/cred.h>
#include <linux/init.h>
#include <linux/nospec.h>
#include <linux/rcupdate.h>
#include <linux/sched/coredump.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/slab.h>
#include <linux/timekeeping.h>
#include "job.h"
#include "log.h"

struct decouple_core *decouple_cores;
struct cpumask decouple_occupied, decouple_reserved;

DEFINE_SPINLOCK(decouple_lock);
DECLARE_WAIT_QUEUE_HEAD(decouple_changed);

/* The core of a CPU number that comes from Linux itself. NULL before the table exists. */
static struct decouple_core *core_of_cpu(unsigned int cpu)
{
	return decouple_cores ? &decouple_cores[cpu] : NULL;
}

/**
 * decouple_named_core() - check a core number that a program passed
 * @number: any number
 *
 * Every core number of a program goes through this function. decouple_lock is held.
 *
 * Return: the compute core, or an error pointer: -ENODEV (there is no such core) or
 * -EINVAL (a service core).
 */
struct decouple_core *decouple_named_core(unsigned int number)
{
	struct decouple_core *core;

	lockdep_assert_held(&decouple_lock);
	if (!decouple_cores || number >= nr_cpu_ids)
		return ERR_PTR(-ENODEV);
	core = &decouple_cores[array_index_nospec(number, nr_cpu_ids)];
	if (core->service)
		return ERR_PTR(-EINVAL);
	return core->present ? core : ERR_PTR(-ENODEV);
}

/* From now on @file has reserved @core; NULL: nobody has. */
void decouple_reserve_core(struct decouple_core *core, struct decouple_file *file)
{
	lockdep_assert_held(&decouple_lock);
	WRITE_ONCE(core->reserved, file);
	if (file)
		cpumask_set_cpu(core->number, &decouple_reserved);
	else
		cpumask_clear_cpu(core->number, &decouple_reserved);
}

/* True if @task belongs to the process @ancestor, or descends from it in fewer than @generations. */
bool decouple_descends_within(struct task_struct *task, struct pid *ancestor, int generations)
{
	bool found = false;

	rcu_read_lock();
	/* The parent of a task that has been reaped may have been freed. */
	for (; generations-- && task->pid && pid_alive(task); task = rcu_dereference(task->real_parent)) {
		if (task_tgid(task) == ancestor) {
			found = true;
			break;
		}
	}
	rcu_read_unlock();
	return found;
}

/*
 * A reserved core is open to requests through the file that reserved it, and to
 * requests by or for the reserving process and its descendants: a launcher reserves
 * cores for its ranks. The threads of a cell get its cores and no others.
 */
bool decouple_reserved_for_others(struct decouple_core *core, struct task_struct *task,
				  struct decouple_file *file)
{
	struct decouple_file *cell = decouple_cell_of(task);

	if (cell || (core->reserved && core->reserved->cgroup))
		return core->reserved != cell;
	return core->reserved && core->reserved != file &&
	       !decouple_descends_from(task, core->reserved->owner) &&
	       !decouple_descends_from(current, core->reserved->owner);
}

/**
 * decouple_occupant() - the thread that has a core
 * @core: the core. decouple_lock is held.
 *
 * Return: the thread, or NULL. If threads share the core, the running one, or any of
 * them if none runs.
 */
struct task_struct *decouple_occupant(struct decouple_core *core)
{
	struct task_struct *task = NULL;
	struct decouple_seat *seat;

	lockdep_assert_held(&decouple_lock);
	if (!core->taken)
		return NULL;
	for_each_decouple_seat_of(seat, core)
		if (seat->task &&
		    (!task || decouple_has_core(seat)))
			task = seat->task;
	return task;
}

/* True if a thread is decoupled on this CPU, or on another one of the same physical core, and needs it. */
bool decouple_has_busy_sibling(unsigned int cpu)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (decouple_are_siblings(core->number, cpu) && !READ_ONCE(core->rests))
			return true;
	return false;
}

/* How well a free core suits @task, for DECOUPLE_CORE_ANY. A greater number is better. */
static unsigned int fit(struct decouple_core *core, struct task_struct *task)
{
	struct decouple_place *place = &decouple_places[core->number];

	return decouple_is_bound_to(task, place->linux_cpu) << 3 |
	       !decouple_has_busy_sibling(core->number) << 2 |
	       (place->linux_cpu != core->number && place->linux_cpu == task_cpu(task)) << 1 |
	       (place->node == decouple_places[task_cpu(task)].node);
}

/* The best free core that @task may have; a core reserved for @task comes first. */
static struct decouple_core *pick_core(struct task_struct *task, struct decouple_file *file,
				       const struct cpumask *allowed)
{
	struct decouple_core *core, *best = ERR_PTR(-ENODEV);

	for_each_decouple_core(core) {
		if (core->service)
			continue;
		if (!cpumask_test_cpu(core->number, allowed)) {
			if (best == ERR_PTR(-ENODEV))
				best = ERR_PTR(-EACCES);
			continue;
		}
		if (core->taken || decouple_reserved_for_others(core, task, file)) {
			if (IS_ERR(best))
				best = ERR_PTR(-EBUSY);
			continue;
		}
		if (core->reserved)
			return core;
		if (IS_ERR(best) || fit(core, task) > fit(best, task))
			best = core;
	}
	return best;
}

/*
 * A free seat for @task. An occupied core has one only if all its threads are willing to
 * share it and belong to the same user.
 */
static struct decouple_seat *find_seat(struct decouple_core *core,
				       struct task_struct *task, bool shares)
{
	struct decouple_seat *seat, *best = ERR_PTR(-EAGAIN);

	if (!core->taken)
		return core->seats;
	for_each_decouple_seat_of(seat, core) {
		if (!seat->task)
			best = seat;
		else if (!shares || !seat->shares ||
			 !uid_eq(task_uid(seat->task), task_uid(task)))
			return ERR_PTR(-EBUSY);
	}
	return best;
}

/**
 * decouple_claim() - give a thread a core
 * @task: the thread; it moves at its next return to user mode
 * @request: the request, with checked flags; on return it has the core's number
 * @file: open file of the request
 * @allowed: the cores that the limits of @task permit; any other gives -EACCES
 *
 * Return: the unique number of the claim, or an error: -ENODEV (no such core, or no
 * compute core at all), -EINVAL (a service core), -EBUSY, -EALREADY (@task is
 * decoupled), -ESRCH (@task is dying), -EAGAIN (@task could share the core, but the
 * core needs one more seat), -EDEADLK (priorities order @task with others; see priority.c),
 * -EADDRNOTAVAIL (Linux needs the core that @request names now).
 */
s64 decouple_claim(struct task_struct *task, struct decouple_attach *request,
		   struct decouple_file *file, const struct cpumask *allowed)
{
	bool shares = request->flags & DECOUPLE_SHARE;
	static s64 last_claim;
	struct decouple_seat *seat;
	struct decouple_core *core;
	struct decouple_job *job;
	s64 err;

	spin_lock(&decouple_lock);

	core = request->core < 0 ? pick_core(task, file, allowed) :
				   decouple_named_core(request->core);
	err = decouple_seat_of(task) ? -EALREADY : PTR_ERR_OR_ZERO(core);
	if (err)
		goto out;

	err = -EDEADLK;
	if (decouple_has_priority_peer(task))
		goto out;
	err = -EBUSY;
	if (decouple_reserved_for_others(core, task, file))
		goto out;
	err = -EACCES;
	if (!cpumask_test_cpu(core->number, allowed))
		goto out;
	seat = find_seat(core, task, shares);
	err = PTR_ERR_OR_ZERO(seat);
	if (err)
		goto out;
	if (decouple_keeps_core(core, task)) {
		request->core = core->number;
		err = -EADDRNOTAVAIL;
		goto out;
	}

	decouple_set_seat(task, seat);
	/*
	 * An exiting thread sets PF_EXITING before it checks whether it has a seat.
	 * So either the exit gives the core back, or the claim fails here.
	 */
	smp_mb();
	if (READ_ONCE(task->flags) & PF_EXITING) {
		decouple_set_seat(task, NULL);
		err = -ESRCH;
		goto out;
	}

	if (!core->taken++) {
		memset(&core->stats, 0, sizeof(core->stats));
		core->stats.since_ns = ktime_get_ns();
		cpumask_set_cpu(core->number, &decouple_occupied);
	}
	seat->task = get_task_struct(task);
	seat->claim = ++last_claim;
	seat->flags = request->flags & DECOUPLE_ATTACH_FLAGS;
	seat->shares = shares;
	seat->slice_us = request->flags >> DECOUPLE_SLICE_SHIFT;
	seat->leave = false;
	job = decouple_job_of(task);
	decouple_connect_tap(seat, job ? job->log : NULL);
	decouple_seat_taken(seat);
	request->core = core->number;
	err = seat->claim;
out:
	spin_unlock(&decouple_lock);
	return err;
}

/**
 * decouple_release() - a thread leaves its core
 * @seat: the thread's seat; its context is no longer on the core. decouple_lock is held.
 */
void decouple_release(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;

	decouple_set_seat(task, NULL);
	seat->core->owner = decouple_owner_of(seat);
	seat->core->taken--;
	WRITE_ONCE(seat->core->rests, false);
	decouple_seat_left(seat);
	/* That call has logged the last work on the sibling. */
	decouple_disconnect_tap(seat);
	/* Flushes look only at occupied cores, and the core had translations until now. */
	if (!seat->core->taken)
		cpumask_clear_cpu(seat->core->number, &decouple_occupied);
	seat->task = NULL;
	put_task_struct(task);
	wake_up_all(&decouple_changed);
}

/**
 * decouple_send_back() - take the core from a thread
 * @seat: the thread's seat. decouple_lock is held.
 *
 * A thread that is in Linux, asleep or not, loses the core at once and is not disturbed.
 *
 * Return: true if the thread is away. It was asked to leave, and the caller must wait for it.
 */
bool decouple_send_back(struct decouple_seat *seat)
{
	bool away = !decouple_keep_in_linux(seat);

	if (away) {
		WRITE_ONCE(seat->leave, true);
		decouple_call_back(seat);
	} else {
		decouple_take_away(seat->task);
	}
	return away;
}

/* The seat that @task has by @claim, or NULL. */
static struct decouple_seat *seat_of_claim(struct task_struct *task, s64 claim)
{
	struct decouple_seat *seat = decouple_seat_of(task);

	lockdep_assert_held(&decouple_lock);
	return seat && seat->claim == claim ? seat : NULL;
}

/* True if @task still has the seat of this claim. Sets *@entered if it moved there. */
static bool still_claimed(struct task_struct *task, s64 claim, bool *entered)
{
	struct decouple_seat *seat;

	spin_lock(&decouple_lock);
	seat = seat_of_claim(task, claim);
	*entered = seat && seat->entered;
	spin_unlock(&decouple_lock);
	return seat;
}

/*
 * A thread that sleeps or is stopped is in Linux. It will move to its core before its next
 * instruction in user mode, so the caller need not wait for it.
 */
static bool in_linux(struct task_struct *task)
{
	return READ_ONCE(task->__state) != TASK_RUNNING;
}

/* Waits until the thread has moved to its core. If the caller dies, the claim stands. */
int decouple_wait_entered(struct task_struct *task, s64 claim)
{
	bool entered;

	for (;;) {
		if (!still_claimed(task, claim, &entered))
			return -ESRCH;
		if (entered || in_linux(task))
			return 0;
		if (wait_event_killable_timeout(decouple_changed,
				!still_claimed(task, claim, &entered) ||
				entered, 1) < 0)
			return -EINTR;
	}
}

/* Sends the thread back to Linux. True if it is still away. */
static bool must_be_awaited(struct task_struct *task, s64 claim)
{
	struct decouple_seat *seat;
	bool away;

	spin_lock(&decouple_lock);
	seat = seat_of_claim(task, claim);
	away = seat && decouple_send_back(seat);
	spin_unlock(&decouple_lock);
	return away;
}

/*
 * Takes a thread's core away. A thread that was asked to leave may trap for another reason
 * and then sleep in Linux, so check again after each tick.
 */
int decouple_end_claim(struct task_struct *task, s64 claim)
{
	bool entered;

	while (must_be_awaited(task, claim))
		if (wait_event_killable_timeout(decouple_changed,
				!still_claimed(task, claim, &entered), 1) < 0)
			return -EINTR;
	return 0;
}

/* Returns 0 when @task has lost its core, -ENOENT if it had none, or -EINTR. */
int decouple_bring_back(struct task_struct *task)
{
	struct decouple_seat *seat;
	s64 claim;

	spin_lock(&decouple_lock);
	seat = decouple_seat_of(task);
	claim = seat ? seat->claim : 0;
	spin_unlock(&decouple_lock);
	return claim ? decouple_end_claim(task, claim) : -ENOENT;
}

/**
 * decouple_give_core() - give a core to Linux, so that no thread can have it
 * @cpu: the number of the CPU and of its core
 *
 * Return: 0, or -EBUSY: a thread occupies the core, or another process reserved it.
 */
int decouple_give_core(unsigned int cpu)
{
	struct decouple_core *core = core_of_cpu(cpu);
	int err = 0;

	if (!core)
		return 0;
	spin_lock(&decouple_lock);
	if (core->taken || decouple_reserved_for_others(core, current, NULL))
		err = -EBUSY;
	else
		core->service = true;
	spin_unlock(&decouple_lock);
	return err;
}

/* Threads can have the core of @cpu from now on. */
void decouple_take_core(unsigned int cpu)
{
	struct decouple_core *core = core_of_cpu(cpu);

	if (!core)
		return;
	spin_lock(&decouple_lock);
	core->service = false;
	spin_unlock(&decouple_lock);
	wake_up_all(&decouple_changed);
}

/**
 * decouple_make_cores() - make the table of cores
 *
 * Return: 0 or -ENOMEM.
 */
int __init decouple_make_cores(void)
{
	struct decouple_core *cores;
	unsigned int cpu;

	/* With 512 cores the table is larger than the most that kcalloc() gives. */
	cores = kvcalloc(nr_cpu_ids, sizeof(*cores), GFP_KERNEL);
	if (!cores)
		return -ENOMEM;

	/* No CPU may change its state before the table is visible. */
	cpus_read_lock();
	for_each_present_cpu(cpu) {
		struct decouple_core *core = &cores[cpu];

		core->number = cpu;
		core->service = cpu_online(cpu);
		/* Linux needs at least one CPU: the first is never a compute core. */
		core->present = cpu > 0 && !decouple_add_seat(core);
		if (!core->present && cpu > 0)
			pr_err("decouple: core %u is not usable\n", cpu);
	}
	decouple_cores = cores;
	cpus_read_unlock();
	return 0;
}
