// SPDX-License-Identifier: GPL-2.0
/*
 * Several threads on one core: all were decoupled with DECOUPLE_SHARE. Only the thread that has the
 * *turn* runs its program, and the others sleep in a queue, first come, first served. A turn ends
 * when its thread yields, sleeps in Linux, is throttled, or has used its time slice while others
 * wait. A thread that a signal takes out of the queue returns to its place, by its *ticket*.
 *
 * The lock of a core's turns comes after decouple_lock, and before the scheduler's locks.
 */
#include <linux/capability.h>
#include <linux/cred.h>
#include <linux/hrtimer.h>
#include <linux/irq_work.h>
#include <linux/uaccess.h>
#include <asm/turns.h>
#include "decouple.h"

struct turns {
	raw_spinlock_t lock;
	struct decouple_seat *holder;	/* NULL only while the queue is empty */
	struct list_head queue;
	unsigned int length;	/* of the queue */
	u64 last_ticket;
	ktime_t ends;		/* the holder's time slice; 0 if it has no end */
	bool is_over;
	struct hrtimer timer;	/* expires at `ends`, or earlier */
	struct irq_work slept;
};

static DEFINE_PER_CPU(struct turns, all_turns);

static struct turns *turns_of(struct decouple_core *core)
{
	return per_cpu_ptr(&all_turns, core->number);
}

bool arch_awaits_turn(struct task_struct *task)
{
	struct decouple_seat *seat;

	guard(rcu)();
	seat = decouple_seat_of(task);
	return seat && !list_empty(&seat->waiting);
}

unsigned int arch_nr_awaiting_turn(unsigned int cpu)
{
	return READ_ONCE(per_cpu(all_turns, cpu).length);
}

static void leave_queue(struct turns *turns, struct decouple_seat *seat)
{
	WRITE_ONCE(turns->length, turns->length - !list_empty(&seat->waiting));
	list_del_init(&seat->waiting);
}

/* Most turns end by a yield. So the timer is set only if it would come too late, or not at all. */
static void watch_slice(struct turns *turns)
{
	if (!turns->ends && !list_empty(&turns->queue) && turns->holder->slice_ns)
		turns->ends = ktime_add_ns(ktime_get(), turns->holder->slice_ns);
	if (turns->ends && !turns->is_over &&
	    (!hrtimer_is_queued(&turns->timer) || hrtimer_get_expires(&turns->timer) > turns->ends))
		hrtimer_start(&turns->timer, turns->ends, HRTIMER_MODE_ABS_PINNED_HARD);
}

static void pass_on(struct turns *turns);

/* True if the program of @task may be running. The caller is on the CPU of its seat. */
static bool may_compute(struct task_struct *task)
{
	return task == current || READ_ONCE(task->thread.is_aside);
}

static enum hrtimer_restart look_at_slice(struct hrtimer *timer)
{
	struct turns *turns = container_of(timer, struct turns, timer);

	guard(raw_spinlock)(&turns->lock);
	if (!turns->ends || ktime_get() < turns->ends) {
		watch_slice(turns);
	} else if (may_compute(turns->holder->task)) {
		WRITE_ONCE(turns->is_over, true);
		kick_process(turns->holder->task);
	} else {
		pass_on(turns);
	}
	return HRTIMER_NORESTART;
}

/* Gives the turn to the first waiting thread, if there is one. */
static void pass_on(struct turns *turns)
{
	struct decouple_seat *next = list_first_entry_or_null(&turns->queue, struct decouple_seat,
							      waiting);

	lockdep_assert_held(&turns->lock);
	turns->ends = 0;
	WRITE_ONCE(turns->is_over, false);
	WRITE_ONCE(turns->holder, next);
	if (next) {
		leave_queue(turns, next);
		next->ticket = 0;
		watch_slice(turns);
		rcuwait_wake_up(&next->wait);
	}
}

/* True if current, which holds @seat, may run its program now. */
bool decouple_has_turn(struct decouple_seat *seat)
{
	struct turns *turns = turns_of(seat->core);

	return READ_ONCE(turns->holder) == seat && !READ_ONCE(turns->is_over);
}

bool decouple_others_wait(struct decouple_seat *seat)
{
	return !list_empty(&turns_of(seat->core)->queue);
}

static void join_queue(struct turns *turns, struct decouple_seat *seat)
{
	struct decouple_seat *before;

	seat->ticket = seat->ticket ?: ++turns->last_ticket;
	list_for_each_entry_reverse(before, &turns->queue, waiting)
		if (before->ticket < seat->ticket)
			break;
	list_add(&seat->waiting, &before->waiting);
	WRITE_ONCE(turns->length, turns->length + 1);
}

/*
 * Current, which holds @seat, joins the waiting threads and sleeps until its turn. A signal or a
 * request to leave ends the wait, too, and the turn may be over before current runs.
 */
void decouple_await_turn(struct decouple_seat *seat)
{
	struct turns *turns = turns_of(seat->core);

	scoped_guard(raw_spinlock_irq, &turns->lock) {
		join_queue(turns, seat);
		if (!turns->holder || turns->holder == seat)
			pass_on(turns);
		else
			watch_slice(turns);
	}
	rcuwait_wait_event(&seat->wait, list_empty(&seat->waiting) || READ_ONCE(seat->leave),
			   TASK_INTERRUPTIBLE);
	if (READ_ONCE(turns->holder) == seat)
		return;
	guard(raw_spinlock_irq)(&turns->lock);
	leave_queue(turns, seat);
}

/* True if the thread of @seat cannot use its turn for now. */
static bool pauses(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;

	if (may_compute(task))
		return false;
	if (task_is_running(task))
		return sched_lacks_quota(task, 0);
	/*
	 * A thread that is just being given the turn may look asleep, but it counts as away. A
	 * profiler stops its thread only for a moment, and would otherwise cost it each turn.
	 */
	return !decouple_runs(seat) && !(task_is_traced(task) && seat->slice_ns);
}

static void take_from_sleeper(struct irq_work *work)
{
	struct turns *turns = container_of(work, struct turns, slept);

	guard(raw_spinlock)(&turns->lock);
	if (turns->holder && pauses(turns->holder))
		pass_on(turns);
}

/* The thread of @seat leaves the CPU. The scheduler's locks are held, so the next one wakes later. */
void decouple_note_pause(struct decouple_seat *seat)
{
	struct turns *turns = turns_of(seat->core);

	if (READ_ONCE(turns->holder) == seat && seat->core->number == mk_cpu())
		irq_work_queue(&turns->slept);
}

/**
 * decouple_set_slice() - set the length of a thread's turn
 * @seat: the seat of a thread that may share its core. decouple_lock is held.
 *
 * A thread that is in the core's table n times has n time slices per turn.
 */
void decouple_set_slice(struct decouple_seat *seat)
{
	struct decouple_core *core = seat->core;
	unsigned int i, count = 0;

	lockdep_assert_held(&decouple_lock);
	for (i = 0; i < core->turn_count; i++)
		count += core->turns[i] == seat;
	guard(raw_spinlock_irqsave)(&turns_of(core)->lock);
	seat->slice_ns = (u64)seat->slice_us * max(count, 1U) * NSEC_PER_USEC;
}

/* The thread of @seat leaves the core, and with it the table. decouple_lock is held. */
void decouple_end_turns(struct decouple_seat *seat)
{
	struct decouple_core *core = seat->core;
	struct turns *turns = turns_of(core);
	unsigned int i;

	for (i = 0; i < core->turn_count; i++)
		if (core->turns[i] == seat)
			core->turns[i] = NULL;
	guard(raw_spinlock_irqsave)(&turns->lock);
	if (turns->holder == seat)
		pass_on(turns);
}

void __init decouple_turns_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu) {
		struct turns *turns = per_cpu_ptr(&all_turns, cpu);

		raw_spin_lock_init(&turns->lock);
		INIT_LIST_HEAD(&turns->queue);
		hrtimer_init(&turns->timer, CLOCK_MONOTONIC, HRTIMER_MODE_ABS_HARD);
		turns->timer.function = look_at_slice;
		turns->slept = IRQ_WORK_INIT_HARD(take_from_sleeper);
	}
}

/* Finds a thread of @core by its TID in the caller's PID namespace. */
static struct decouple_seat *find_tid(struct decouple_core *core, pid_t tid)
{
	struct decouple_seat *seat;

	for_each_decouple_seat_of(seat, core)
		if (seat->task && task_pid_vnr(seat->task) == tid)
			return seat;
	return NULL;
}

/* @any: the caller may also order threads of other users. All threads of a core have one user. */
static int check_turns(struct decouple_core *core,
		       const struct decouple_turns *request, bool any)
{
	struct task_struct *task = decouple_occupant(core);
	unsigned int i;

	if (task && !any && !uid_eq(task_uid(task), current_uid()))
		return -EPERM;
	for (i = 0; i < request->count; i++)
		if (!find_tid(core, request->tids[i]))
			return -ESRCH;
	return 0;
}

/* Orders the waiting threads: first those of the table, in its order, then the others. */
static void put_in_order(struct decouple_core *core)
{
	struct turns *turns = turns_of(core);
	unsigned int i = core->turn_count;
	struct decouple_seat *seat;

	for_each_decouple_seat_of(seat, core)
		decouple_set_slice(seat);
	guard(raw_spinlock_irqsave)(&turns->lock);
	while (i--)
		if (!list_empty(&core->turns[i]->waiting))
			list_move(&core->turns[i]->waiting, &turns->queue);
}

/**
 * decouple_set_turns() - the ioctl DECOUPLE_TURNS
 * @user: the request
 *
 * Return: 0 or a negative error; see docs/reference/decouple-abi.md of Tacet.
 */
long decouple_set_turns(struct decouple_turns __user *user)
{
	struct decouple_turns request;
	struct decouple_core *core;
	unsigned int i;
	bool any;
	int err;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.core < 0 || request.count > DECOUPLE_TURNS_MAX)
		return -EINVAL;
	any = ns_capable_noaudit(&init_user_ns, CAP_SYS_NICE);

	spin_lock(&decouple_lock);
	core = decouple_named_core(request.core);
	err = IS_ERR(core) ? PTR_ERR(core) : check_turns(core, &request, any);
	if (!err) {
		for (i = 0; i < request.count; i++)
			core->turns[i] = find_tid(core, request.tids[i]);
		core->turn_count = request.count;
		put_in_order(core);
	}
	spin_unlock(&decouple_lock);
	return err;
}
