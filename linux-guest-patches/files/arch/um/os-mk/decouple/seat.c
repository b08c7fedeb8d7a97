// SPDX-License-Identifier: GPL-2.0
/*
 * Seats, and the start of the driver.
 */
#include <linux/gfp.h>
#include <linux/init.h>
#include <linux/mutex.h>
#include <linux/rcupdate.h>
#include <linux/slab.h>
#include <linux/workqueue.h>
#include "answers.h"
#include "job.h"
#include "team.h"

static_assert(sizeof(struct mk_answers) <= PAGE_SIZE);

/*
 * Each core has one permanent seat. The additional seats of a shared core are made when
 * they are needed, and freed when no thread has the core any more.
 */
static DEFINE_MUTEX(making);

static struct decouple_seat *make_seat(struct decouple_core *core)
{
	struct decouple_seat *seat = kzalloc(sizeof(*seat), GFP_KERNEL);

	if (!seat)
		return NULL;
	seat->core = core;
	rcuwait_init(&seat->wait);
	raw_spin_lock_init(&seat->tap.lock);
	INIT_LIST_HEAD(&seat->waiting);
	if (core->seats)
		return seat;
	seat->answers = (void *)get_zeroed_page(GFP_KERNEL);
	if (seat->answers)
		return seat;
	kfree(seat);
	return NULL;
}

/**
 * decouple_add_seat() - add a seat to a core, for one more thread
 * @core: the core
 *
 * Return: 0, -ENOMEM, or -EBUSY: the core has as many seats as allowed.
 */
int decouple_add_seat(struct decouple_core *core)
{
	struct decouple_seat **last = &core->seats, *seat;
	unsigned int count = 0;

	guard(mutex)(&making);
	for (; *last; last = &(*last)->next)
		count++;
	if (count == DECOUPLE_TURNS_MAX)
		return -EBUSY;
	seat = make_seat(core);
	if (!seat)
		return -ENOMEM;
	/* Pairs with the loads of for_each_decouple_seat_of(). */
	smp_store_release(last, seat);
	return 0;
}

/* Removes all seats but the first from the core's list, if no thread has the core. */
static struct decouple_seat *take_seats(struct decouple_core *core)
{
	struct decouple_seat *seat;

	guard(spinlock)(&decouple_lock);
	if (core->taken)
		return NULL;
	seat = core->seats->next;
	WRITE_ONCE(core->seats->next, NULL);
	return seat;
}

static void free_seats(struct work_struct *work)
{
	struct decouple_seat *seat, *next;
	struct decouple_core *core;

	guard(mutex)(&making);
	for_each_decouple_core(core) {
		seat = take_seats(core);
		/* The scheduler, and a thread that has just lost its seat, read it without a lock. */
		if (seat)
			synchronize_rcu();
		for (; seat; seat = next) {
			next = seat->next;
			kfree(seat);
		}
	}
}

static DECLARE_DELAYED_WORK(free_work, free_seats);

bool decouple_dma_confined(void)
{
	return mk_dma_confined;
}

/**
 * decouple_seat_taken() - a thread has got a seat
 * @seat: the seat, with its claim and the request's options. decouple_lock is held.
 */
void decouple_seat_taken(struct decouple_seat *seat)
{
	struct decouple_core *core = seat->core;

	seat->trap_tsc = 0;
	seat->remote_ticks = 0;
	decouple_set_slice(seat);
	if (core->taken == 1) {
		core->seats->reclaims = 0;
		core->seats->samples = 0;
		core->seats->crowdings = 0;
		core->seats->bindings = 0;
		decouple_review_siblings(core->number);
	}
	seat->ticket = 0;
	decouple_close_core(seat);
	if (core->taken == 1)
		decouple_note_host(core->number, seat->task);
	decouple_note_core(seat->task, core->number);
	decouple_note_seated(seat);
	decouple_monitor();
}

/**
 * decouple_seat_left() - a thread is about to lose its seat
 * @seat: the seat, whose thread is in Linux. decouple_lock is held.
 */
void decouple_seat_left(struct decouple_seat *seat)
{
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_note_core(seat->task, -1);
	decouple_end_turns(seat);
	if (!seat->core->taken)
		decouple_note_host(seat->core->number, NULL);
	decouple_end_loan(seat->core->number);
	if (!seat->core->taken) {
		decouple_review_siblings(seat->core->number);
		mk_replan_sleep(seat->core->number);
	}
	/* Wait a second: the next job may need the seats again. */
	if (!seat->core->taken && seat->core->seats->next)
		schedule_delayed_work_on(decouple_housekeeper(), &free_work, HZ);
}

/**
 * decouple_take_away() - make a decoupled thread an ordinary one
 * @task: a thread that is in Linux, perhaps asleep, and is not woken. decouple_lock is held.
 */
void decouple_take_away(struct task_struct *task)
{
	struct decouple_seat *seat = decouple_seat_of(task);

	lockdep_assert_held(&decouple_lock);
	if (seat->entered)
		atomic_dec(&task->mm->context.decoupled);
	seat->entered = false;
	/* The core may lie outside of the thread's affinity. */
	WRITE_ONCE(task->thread.is_astray, true);
	decouple_release(seat);
}

/* A core whose threads met so many lost pages is itself suspected to be faulty. */
#define LOST_MAX	3

/* To call when current accessed memory that is lost (an uncorrectable error). */
void decouple_note_lost(void)
{
	/*
	 * Reserve the core for kthreadd (PID 2): all its descendants are kernel threads, which
	 * cannot be decoupled.
	 */
	static struct decouple_file kthreadd;
	struct decouple_seat *seat;

	guard(spinlock)(&decouple_lock);
	seat = decouple_seat_of(current);
	if (seat && ++seat->core->lost == LOST_MAX) {
		kthreadd.owner = find_pid_ns(2, &init_pid_ns);
		decouple_reserve_core(seat->core, &kthreadd);
		pr_err("decouple: core %u has met %u pages that were lost, and gets no more threads\n",
		       seat->core->number, LOST_MAX);
	}
}

static int __init decouple_init(void)
{
	int err;

	decouple_turns_init();
	decouple_loans_init();
	decouple_batons_init();
	decouple_epoll_init();
	err = decouple_monitor_init() ?: decouple_make_cores() ?: decouple_sysfs_init() ?:
	      decouple_roles_init() ?: decouple_make_device();
	if (err)
		pr_err("decouple: not started: error %d\n", err);
	return err;
}
device_initcall(decouple_init);
