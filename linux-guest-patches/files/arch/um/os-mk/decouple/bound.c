// SPDX-License-Identifier: GPL-2.0
/*
 * Tasks that are bound to the same single CPU, their *home*, never run at once, and programs guard
 * data by that. A rank can drive some of them from their home, while others stay there, borrow it,
 * or go to another cpuset's CPU. So each home has a *baton*, and such a task runs user code only on
 * the CPU that holds it. A CPU keeps the baton until its next switch, or until another one seizes it.
 */
#include <linux/delay.h>
#include <linux/sched/rt.h>
#include <linux/sched/stat.h>
#include <linux/smp.h>
#include <linux/timekeeping.h>
#include "decouple.h"

#define NOBODY		-1
/* A switch cannot wake anybody, so a task polls for the baton during its holder's time slice. */
#define POLL_US		100
#define SLICE_NS	(3 * NSEC_PER_MSEC)

struct baton {
	int holder;		/* a CPU, or NOBODY */
	u64 earned_until;	/* a holder that has waited keeps the baton for as long, up to a slice */
	bool is_hogged;		/* real-time tasks at home have kept it for a whole slice */
	atomic_t on_hold;	/* real-time tasks at home that sleep only until the rank has stopped */
	spinlock_t seizure;	/* held until the last holder has stopped */
};

static DEFINE_PER_CPU_ALIGNED(struct baton, batons);
/* The baton that this CPU has taken last, if the CPU has not switched since. */
static DEFINE_PER_CPU(struct baton *, taken);

/* Interrupts are off. */
void decouple_drop_baton(void)
{
	struct baton *baton = __this_cpu_read(taken);

	if (!baton)
		return;
	__this_cpu_write(taken, NULL);
	cmpxchg(&baton->holder, mk_cpu(), NOBODY);
}

/* True if @home has a real-time task without a seat. That task would keep all others from running. */
static bool has_urgent_task(unsigned int home)
{
	atomic_t *on_hold = &per_cpu(batons, home).on_hold;
	/* A task may change between the two counts meanwhile, in either direction. */
	bool was_on_hold = atomic_read_acquire(on_hold);
	int count = sched_count_real_time(home);
	struct decouple_seat *seat;
	struct task_struct *rank;

	if (was_on_hold || atomic_read(on_hold))
		return true;
	if (!count)
		return false;
	guard(rcu)();
	for_each_decouple_seat_of(seat, &decouple_cores[home]) {
		rank = READ_ONCE(seat->task);
		if (rank && rt_or_dl_task(rank) && READ_ONCE(rank->on_rq) && task_cpu(rank) == home)
			count -= rank->nr_cpus_allowed == 1 || !READ_ONCE(rank->on_cpu);
	}
	return count > 0;
}

/* As decouple_awaits_loan(), for a CPU on which a rank is awake. A real-time task stays urgent meanwhile. */
bool decouple_awaits_rank(void)
{
	atomic_t *on_hold = &this_cpu_ptr(&batons)->on_hold;
	bool is_urgent = rt_or_dl_task_policy(current) && current->nr_cpus_allowed == 1, has_waited;

	atomic_add(is_urgent, on_hold);
	has_waited = decouple_awaits_loan() || decouple_awaits_core();
	atomic_sub(is_urgent, on_hold);
	return has_waited;
}

/* True if the tasks of @home must return there, where Linux keeps real-time tasks from starving them. */
bool decouple_is_hogged(unsigned int home)
{
	return READ_ONCE(per_cpu(batons, home).is_hogged) && has_urgent_task(home);
}

static bool is_outranked(unsigned int home)
{
	return home != mk_cpu() && has_urgent_task(home);
}

/* Interrupts are off. */
static bool try_to_hold(struct baton *baton)
{
	if (READ_ONCE(baton->holder) == mk_cpu())
		return true;
	decouple_drop_baton();
	if (cmpxchg(&baton->holder, NOBODY, mk_cpu()) != NOBODY)
		return false;
	__this_cpu_write(taken, baton);
	WRITE_ONCE(baton->earned_until, 0);
	return true;
}

static void do_nothing(void *unused)
{
}

/* The interrupt makes the last holder's task come to decouple_awaits_baton() again. */
static void seize(struct baton *baton, u64 earned_until)
{
	int last;

	guard(spinlock)(&baton->seizure);
	scoped_guard(irq) {
		decouple_drop_baton();
		last = xchg(&baton->holder, mk_cpu());
		__this_cpu_write(taken, baton);
		WRITE_ONCE(baton->earned_until, earned_until);
	}
	if (last != NOBODY)
		smp_call_function_single(last, do_nothing, NULL, true);
}

/* As on one CPU, a task that has just woken goes first, but cannot starve the others. */
static void contend(struct baton *baton, unsigned int home, bool must_yield)
{
	u64 begin = ktime_get_ns(), now = begin;
	u64 end = must_yield ? begin + SLICE_NS : READ_ONCE(baton->earned_until);

	while (now < end && (READ_ONCE(baton->holder) != NOBODY || is_outranked(home))) {
		usleep_range(POLL_US, POLL_US + POLL_US / 10);
		now = ktime_get_ns();
	}
	if (is_outranked(home))
		WRITE_ONCE(baton->is_hogged, must_yield);
	else
		seize(baton, now + min(now - begin, (u64)SLICE_NS));
}

/*
 * current has no seat, and its CPU is open to it. Returns true after it has waited for the baton of
 * its home. Otherwise it may run user code, and interrupts have stayed off.
 */
bool decouple_awaits_baton(void)
{
	unsigned int home = decouple_only_cpu(current);
	bool is_robbed, must_yield;
	struct baton *baton;

	/* The affinity may be changing, too. A thread of io_uring runs no user code. */
	if (home >= nr_cpu_ids || current->flags & PF_USER_WORKER)
		return false;
	baton = per_cpu_ptr(&batons, home);
	is_robbed = __this_cpu_read(taken) == baton;
	must_yield = is_outranked(home);
	if (likely(!must_yield && try_to_hold(baton))) {
		if (unlikely(READ_ONCE(baton->is_hogged)) && home != mk_cpu())
			WRITE_ONCE(baton->is_hogged, false);
		return false;
	}
	local_irq_enable();
	if (rt_or_dl_task_policy(current))
		seize(baton, 0);
	else
		contend(baton, home, must_yield || is_robbed);
	return true;
}

void __init decouple_batons_init(void)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu) {
		per_cpu(batons, cpu).holder = NOBODY;
		spin_lock_init(&per_cpu(batons, cpu).seizure);
	}
}
