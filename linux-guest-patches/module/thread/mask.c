// SPDX-License-Identifier: GPL-2.0
/*
 * Signal masks. The core knows its thread's mask. After a few changes it may also change the mask,
 * as long as no signal is pending and the mask stays within the one that Linux has.
 *
 * So Linux drops no signal as ignored that the thread has blocked. Linux wakes the queue of
 * signalfd() for each other signal, before it chooses a thread or ends the process. That wake
 * gives Linux the true mask.
 */
#include <linux/sched/signal.h>
#include "answers.h"

/*
 * The core gets the mask only after so many calls with a set, and without a longer pause between
 * them. /proc shows the core's changes late, and the monitor takes the mask back to mend that. So
 * half of a thread's rare changes would reach Linux anyway, and would find its context asleep.
 */
#define FORWARDED_CHANGES	4
#define LONGEST_PAUSE_MS	20

#define FLAGS	(MK_MASK_IS_KNOWN | MK_MASK_MAY_CHANGE)

/* No signal is pending, so the smaller mask makes none deliverable. */
static void collect(struct decouple_answers *a)
{
	atomic64_t *mask = (atomic64_t *)&a->shared->mask;
	unsigned long flags;

	raw_spin_lock_irqsave(&a->mask_lock, flags);
	if (a->core_has_mask) {
		a->task->blocked.sig[0] = atomic64_fetch_andnot(MK_MASK_MAY_CHANGE, mask) & ~FLAGS;
		a->mask_tsc = rdtsc();
	}
	a->core_has_mask = false;
	raw_spin_unlock_irqrestore(&a->mask_lock, flags);
}

static int signalled(struct wait_queue_entry *entry, unsigned int mode, int sync, void *key)
{
	collect(container_of(entry, struct decouple_answers, signals));
	return 0;
}

static bool changes_often(struct decouple_answers *a)
{
	u64 now = rdtsc();

	if (mk_ticks_between(a->mask_tsc, now) > (u64)LONGEST_PAUSE_MS * tsc_khz)
		a->mask_changes = 0;
	a->mask_tsc = now;
	return ++a->mask_changes >= FORWARDED_CHANGES;
}

/* current has called sigprocmask(). */
void decouple_offer_mask(struct decouple_answers *a)
{
	struct sighand_struct *sighand = current->sighand;

	if (!IS_ENABLED(CONFIG_SIGNALFD) || !task_pt_regs(current)->si || !changes_often(a) ||
	    sigisemptyset(&current->blocked))
		return;
	init_waitqueue_func_entry(&a->signals, signalled);
	spin_lock_irq(&sighand->siglock);
	if (sigisemptyset(&current->pending.signal) &&
	    sigisemptyset(&current->signal->shared_pending.signal)) {
		a->shared->mask_limit = current->blocked.sig[0];
		WRITE_ONCE(a->shared->mask, current->blocked.sig[0] | FLAGS);
		/* The monitor reads the mask once it has seen this value. */
		smp_store_release(&a->core_has_mask, true);
		a->hears_signals = true;
		add_wait_queue(&sighand->signalfd_wqh, &a->signals);
	}
	spin_unlock_irq(&sighand->siglock);
}

/* current has trapped. */
void decouple_take_mask(struct decouple_answers *a)
{
	collect(a);
	remove_wait_queue(&current->sighand->signalfd_wqh, &a->signals);
	a->hears_signals = false;
}

/* Brings the mask in /proc up to date. */
void decouple_review_mask(struct decouple_answers *a)
{
	if ((READ_ONCE(a->shared->mask) & ~FLAGS) != a->task->blocked.sig[0])
		collect(a);
}
