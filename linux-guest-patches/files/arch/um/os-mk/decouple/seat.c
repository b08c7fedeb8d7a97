// SPDX-License-Identifier: GPL-2.0
/*
 * Seats: decoupled Threads of the microkernel, each with its frame, and the
 * doorbells that signal their traps to Linux.
 */
#include <linux/cpumask.h>
#include <linux/gfp.h>
#include <linux/init.h>
#include <linux/moduleparam.h>
#include <linux/mutex.h>
#include <linux/rcupdate.h>
#include <linux/slab.h>
#include <linux/smp.h>
#include <linux/workqueue.h>
#include "job.h"

/* For each CPU, the slot of a capability that sets its doorbell bit. */
static int doorbell_slot[NR_CPUS] __ro_after_init;

/* Wakes the Linux contexts that wait on this CPU and whose threads have trapped. */
static void wake_trapped(struct decouple_seat *except)
{
	int cpu = smp_processor_id();
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (seat != except && READ_ONCE(seat->doorbell) == cpu &&
		    decouple_trapped(seat))
			rcuwait_wake_up(&seat->wait);
}

/*
 * Hard interrupt context. All threads whose contexts wait on this CPU share the bit, so
 * any of them may have trapped.
 */
static void doorbell(unsigned int bit)
{
	wake_trapped(NULL);
}

static int ring_on(struct decouple_seat *seat, int cpu)
{
	int err = mk_invoke(seat->thread, MK_THREAD_DOORBELL, doorbell_slot[cpu],
			    0, 0, 0);

	if (!err)
		WRITE_ONCE(seat->doorbell, cpu);
	return err;
}

/**
 * decouple_ring_here() - have the thread's traps signalled to this CPU
 * @seat: the seat of current, which is about to wait; interrupts are off
 *
 * The doorbell of another CPU would have to wake this one by a second interrupt.
 * (That also works, and happens if the microkernel refuses the change.)
 */
void decouple_ring_here(struct decouple_seat *seat)
{
	int cpu = smp_processor_id();

	if (unlikely(seat->doorbell != cpu))
		ring_on(seat, cpu);
}

/* @cpu goes offline. Called under stop_machine(), so no other CPU uses the doorbells now. */
void decouple_leave_cpu(unsigned int cpu)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core) {
		if (seat->doorbell != cpu)
			continue;
		ring_on(seat, cpumask_first(cpu_online_mask));
		/* Its last ring may have gone to the CPU that no longer listens. */
		if (decouple_trapped(seat))
			rcuwait_wake_up(&seat->wait);
	}
}

/**
 * decouple_take_doorbell() - spare the interrupt after a trap that was seen by polling
 * @seat: the seat of the trapped thread; interrupts are off
 *
 * Clears the doorbell's bit, and wakes the contexts of all other trapped threads as the
 * interrupt would have done. A thread that traps after the bit was cleared sets it again.
 */
void decouple_take_doorbell(struct decouple_seat *seat)
{
	struct mk_vcpu_state *vcpu = mk_this_vcpu();

	/* The microkernel writes `pending` from other cores: lock it even without SMP. */
	asm volatile("lock; btrq %1, %0"
		     : "+m" (vcpu->pending)
		     : "Ir" ((u64)MK_PENDING_DOORBELL_BIT) : "memory", "cc");
	wake_trapped(seat);
}

/* Makes the microkernel's Thread of @seat, and binds it to @core. */
static int make_thread(struct decouple_seat *seat, unsigned int core)
{
	u64 offset = (unsigned long)seat->frame - MK_LINUX_BASE;
	int thread = mk_slot_alloc();
	long err;

	if (thread < 0)
		return thread;
	/* Page tables come from the same Untyped: free some if it is used up. */
	do {
		err = mk_invoke(MK_LINUX_CAP_UNTYPED, MK_UNTYPED_RETYPE,
				MK_KIND_THREAD, 0, thread, 0);
	} while (err == -ENOMEM && mk_drop_tables());
	if (err)
		goto out_slot;

	err = mk_invoke(thread, MK_THREAD_BIND, MK_LINUX_CAP_CPU + core,
			MK_LINUX_CEILING, 0, 0);
	if (!err)
		err = mk_invoke(thread, MK_THREAD_DECOUPLE, MK_LINUX_CAP_MEMORY,
				offset, doorbell_slot[0], 0);
	if (!err) {
		seat->thread = thread;
		return 0;
	}
	mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_DELETE, thread, 0, 0, 0);
out_slot:
	mk_slot_free(thread);
	return err;
}

static void free_seat(struct decouple_seat *seat)
{
	if (seat->thread) {
		WARN_ON(mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_DELETE, seat->thread, 0, 0, 0));
		mk_slot_free(seat->thread);
	}
	if (seat->tiles)
		free_pages_exact(seat->tiles, MK_TILES_AREA);
	free_page((unsigned long)seat->frame);
	kfree(seat);
}

static struct decouple_seat *make_seat(struct decouple_core *core)
{
	struct decouple_seat *seat = kzalloc(sizeof(*seat), GFP_KERNEL);

	if (!seat)
		return NULL;
	seat->core = core;
	seat->frame = (void *)get_zeroed_page(GFP_KERNEL);
	seat->tiles = mk_tiles_area();
	if (!seat->frame || !seat->tiles != !mk_has_tiles() ||
	    make_thread(seat, core->number)) {
		free_seat(seat);
		return NULL;
	}
	rcuwait_init(&seat->wait);
	return seat;
}

/*
 * Each core has one permanent seat. The additional seats of a shared core are made when
 * they are needed, and freed when no thread has the core any more. Each costs a slot of
 * Linux's capability space, and every process needs such a slot, too.
 */
#define SHARED_MAX	(MK_LINUX_CSPACE_SLOTS / 4)

static DEFINE_MUTEX(making);
static unsigned int shared_seats;

/**
 * decouple_add_seat() - add a seat to a core, for one more thread
 * @core: the core
 *
 * Return: 0, -ENOMEM, or -EBUSY: the core, or all cores together, have as many seats as
 * allowed.
 */
int decouple_add_seat(struct decouple_core *core)
{
	struct decouple_seat **last = &core->seats, *seat;
	unsigned int count = 0;
	int err = -EBUSY;

	mutex_lock(&making);
	for (; *last; last = &(*last)->next)
		count++;
	if (count == DECOUPLE_TURNS_MAX || (count && shared_seats == SHARED_MAX))
		goto out;
	err = -ENOMEM;
	seat = make_seat(core);
	if (!seat)
		goto out;
	/*
	 * Flushes must wait for the map items in this frame only if the thread has its core
	 * alone: on a shared core THREAD_RUN applies the items before it returns.
	 */
	seat->inflight.item_count = &seat->frame->item_count;
	if (count)
		shared_seats++;
	else
		mk_inflight_register(&seat->inflight, core->number);
	smp_store_release(last, seat);
	err = 0;
out:
	mutex_unlock(&making);
	return err;
}

/* Removes all seats but the first from the core's list, if no thread has the core. */
static struct decouple_seat *take_seats(struct decouple_core *core)
{
	struct decouple_seat *seat = NULL;
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	if (!core->taken) {
		seat = core->seats->next;
		WRITE_ONCE(core->seats->next, NULL);
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
	return seat;
}

static void free_seats(struct work_struct *work)
{
	struct decouple_seat *seat, *next;
	struct decouple_core *core;

	mutex_lock(&making);
	for_each_decouple_core(core) {
		seat = take_seats(core);
		/* Interrupt handlers and others walk the list without a lock. */
		if (seat)
			synchronize_rcu();
		for (; seat; seat = next) {
			next = seat->next;
			free_seat(seat);
			shared_seats--;
		}
	}
	mutex_unlock(&making);
}

static DECLARE_DELAYED_WORK(free_work, free_seats);

/* No thread has @core any more. Wait a second: the next job may need the seats again. */
void decouple_free_seats_soon(struct decouple_core *core)
{
	lockdep_assert_held(&decouple_lock);
	if (core->seats->next)
		schedule_delayed_work(&free_work, HZ);
}

/* Set by the root task on the command line if devices reach no memory but Linux's. */
static bool dma_confined;
#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "mk."
module_param(dma_confined, bool, 0);

bool decouple_dma_confined(void)
{
	return dma_confined;
}

/**
 * decouple_seat_taken() - a thread has got a seat
 * @seat: the seat, with its claim and the request's options. decouple_lock is held.
 */
void decouple_seat_taken(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;

	decouple_set_slice(seat);
	if (seat->core->taken == 1) {
		seat->core->seats->reclaims = 0;
		seat->core->seats->samples = 0;
	}
	seat->timer_due = false;
	seat->sampled_ns = seat->ran_ns;
	seat->sample_due_ns = 0;
	seat->linux_ticks = 0;
	seat->seen_runtime = task->se.sum_exec_runtime;
	seat->urgent = true;
	sched_urgency_changed(task);
	decouple_tell_cpu(task);
	decouple_note_core(task, seat->core->number);
	decouple_monitor();
}

/**
 * decouple_seat_left() - a thread is about to lose its seat
 * @seat: the seat, whose context is no longer on the core. decouple_lock is held.
 */
void decouple_seat_left(struct decouple_seat *seat)
{
	struct task_struct *task = seat->task;

	decouple_charge_cgroup(seat);
	sched_urgency_changed(task);
	decouple_tell_cpu(task);
	decouple_note_core(task, -1);
	decouple_end_turns(seat);
	if (!seat->core->taken)
		decouple_free_seats_soon(seat->core);
}

/* A job's watcher must not undo what a user or the program has asked for. */
void decouple_note_detach(struct task_struct *task, u32 flags)
{
	if (!(flags & DECOUPLE_HAND_OVER))
		decouple_note_return(task);
}

/* Called at the last close of @file. */
void decouple_end_job(struct decouple_file *file)
{
	decouple_close_job(file);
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
	unsigned long flags;

	spin_lock_irqsave(&decouple_lock, flags);
	seat = current->thread.decoupled;
	if (seat && ++seat->core->lost == LOST_MAX) {
		kthreadd.owner = find_pid_ns(2, &init_pid_ns);
		seat->core->reserved = &kthreadd;
		pr_err("decouple: core %u has met %u pages that were lost, and gets no more threads\n",
		       seat->core->number, LOST_MAX);
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
}

static int __init init_doorbells(void)
{
	unsigned int cpu;
	int err = 0;

	for_each_possible_cpu(cpu) {
		int slot = mk_slot_alloc();

		doorbell_slot[cpu] = slot;
		if (!err)
			err = slot < 0 ? slot :
				mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_COPY,
					  MK_LINUX_CAP_VCPU + cpu, slot,
					  MK_RIGHT_WRITE,
					  1ULL << MK_PENDING_DOORBELL_BIT);
	}
	if (!err)
		mk_bit_handler(MK_PENDING_DOORBELL_BIT, doorbell);
	return err;
}

static int __init decouple_init(void)
{
	int err = init_doorbells();

	if (err) {
		pr_err("decouple: no doorbells: %d\n", err);
		return err;
	}
	err = decouple_monitor_init() ?: decouple_make_cores() ?: decouple_sysfs_init() ?:
	      decouple_make_device();
	if (err)
		pr_err("decouple: not started: error %d\n", err);
	return err;
}
device_initcall(decouple_init);
