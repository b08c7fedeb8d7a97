// SPDX-License-Identifier: GPL-2.0
/*
 * Threads that take upcalls. The core of such a thread listens for as long as it has the thread.
 */
#include <linux/hashtable.h>
#include <linux/moduleparam.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include "core/core.h"
#include "upcalls.h"

static bool has_upcalls = true;
module_param_named(upcalls, has_upcalls, bool, 0444);
MODULE_PARM_DESC(upcalls, "compute cores deliver upcalls; 0: Linux does, by signals");

/* At most one for each thread, so that no user can lengthen another's search. Under decouple_lock. */
static DEFINE_HASHTABLE(receivers, 10);

/* An empty bucket shows without the lock that current has none. */
static bool may_be_receiver(void)
{
	return !hlist_empty(&receivers[hash_min((unsigned long)current, HASH_BITS(receivers))]);
}

/* Takes a receiver out of the table whose thread exits, or has executed another program. */
static struct decouple_receiver *own_receiver(void)
{
	struct decouple_receiver *receiver;

	lockdep_assert_held(&decouple_lock);
	hash_for_each_possible(receivers, receiver, node, (unsigned long)current) {
		if (receiver->task != current)
			continue;
		if (decouple_receiver_lives(receiver))
			return receiver;
		hash_del(&receiver->node);
		break;
	}
	return NULL;
}

bool decouple_takes_upcalls(void)
{
	bool found;

	if (!may_be_receiver())
		return false;
	spin_lock(&decouple_lock);
	found = own_receiver();
	spin_unlock(&decouple_lock);
	return found;
}

/* current exits. Its descriptor may stay open for long. */
void decouple_forget_receiver(void)
{
	decouple_takes_upcalls();
}

static void tell_core(struct decouple_seat *seat, u64 entry, u64 deadline, u64 period)
{
	struct mk_upcalls *upcalls = &seat->link->upcalls;

	WRITE_ONCE(upcalls->entry, entry);
	WRITE_ONCE(upcalls->deadline, deadline);
	WRITE_ONCE(upcalls->period, period);
	/* Linux clears this feature for microcode whose timer is wrong. */
	WRITE_ONCE(upcalls->has_tsc_deadline, boot_cpu_has(X86_FEATURE_TSC_DEADLINE_TIMER));
	decouple_ask(seat, MK_LINK_UPCALLS);
	decouple_await(seat);
}

/**
 * decouple_connect_receiver() - let the core listen if current takes upcalls, and is decoupled there
 * @seat: the thread's seat
 * @admitted_sigurg: SIGURG was not blocked when the thread last went to Linux's own code
 *
 * A signal's handler that blocks SIGURG gets no upcall, as on Linux. The core does not listen
 * meanwhile, so a SIGURG is pending, whose delivery brings the thread here again.
 */
void decouple_connect_receiver(struct decouple_seat *seat, bool admitted_sigurg)
{
	struct decouple_receiver *receiver;

	if (!may_be_receiver())
		return;
	spin_lock(&decouple_lock);
	receiver = seat->task == current && seat->lent ? own_receiver() : NULL;
	if (receiver)
		receiver->is_held = !decouple_admits_sigurg() && (receiver->is_held || admitted_sigurg);
	/* The handler of SIGURG itself, which has the number in RDI, must not raise the next one. */
	if (receiver && receiver->is_held && admitted_sigurg && task_pt_regs(current)->di != SIGURG)
		decouple_disconnect_receiver(seat);
	if (receiver && !receiver->is_held && !seat->receiver) {
		decouple_shield();
		spin_lock(&receiver->lock);
		tell_core(seat, receiver->entry, 0, 0);
		receiver->seat = seat;
		spin_unlock(&receiver->lock);
		seat->receiver = receiver;
	}
	spin_unlock(&decouple_lock);
}

/* decouple_lock is held. The signal stands for the timer and the interrupts that the core drops. */
void decouple_disconnect_receiver(struct decouple_seat *seat)
{
	struct decouple_receiver *receiver = seat->receiver;

	if (!receiver)
		return;
	seat->receiver = NULL;
	spin_lock(&receiver->lock);
	decouple_recall_slots(receiver);
	receiver->seat = NULL;
	spin_unlock(&receiver->lock);
	tell_core(seat, 0, 0, 0);
	decouple_unshield();
	if (decouple_receiver_lives(receiver))
		send_sig(SIGURG, receiver->task, 1);
}

static void end(struct decouple_receiver *receiver)
{
	decouple_revoke(receiver);
	spin_lock(&decouple_lock);
	hash_del(&receiver->node);
	if (receiver->seat)
		decouple_disconnect_receiver(receiver->seat);
	spin_unlock(&decouple_lock);
}

static long set_alarm(struct decouple_receiver *receiver, u64 deadline, u64 period)
{
	struct decouple_seat *seat;

	spin_lock(&receiver->lock);
	seat = receiver->seat;
	if (seat) {
		tell_core(seat, receiver->entry, deadline, period);
		decouple_answer_requests(seat);
	}
	spin_unlock(&receiver->lock);
	return seat ? 0 : -ENOTCONN;
}

static long control(void *object, unsigned int request, unsigned long argument)
{
	struct decouple_receiver *receiver = object;

	if (receiver->task != current)
		return -EPERM;
	switch (request) {
	case DECOUPLE_ALARM:
		/* A core reads no memory of its thread, so the period is the call's fourth argument. */
		return set_alarm(receiver, argument, task_pt_regs(current)->r10);
	case DECOUPLE_DOORBELL:
		return decouple_open_permit(receiver, (u32 __user *)argument);
	case DECOUPLE_REVOKE:
		decouple_revoke(receiver);
		return 0;
	case DECOUPLE_END_UPCALLS:
		end(receiver);
		return 0;
	default:
		return -ENOTTY;
	}
}

static void release(void *receiver)
{
	end(receiver);
	decouple_put_receiver(receiver);
}

static const struct decouple_file_kind kind = { "[decouple-upcalls]", control, release };

/* DECOUPLE_UPCALLS */
long decouple_start_upcalls(struct decouple_upcalls __user *user)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	struct decouple_receiver *receiver;
	struct decouple_upcalls request;
	int result;

	if (!has_upcalls)
		return -ENOTTY;
	if (copy_from_user(&request, user, sizeof(request)) || put_user(tsc_khz, &user->tsc_khz))
		return -EFAULT;
	if (request.flags || !request.entry || request.entry >= TASK_SIZE_MAX)
		return -EINVAL;
	if (decouple_takes_upcalls())
		return -EALREADY;
	receiver = decouple_new_receiver(request.entry);
	if (!receiver)
		return -ENOMEM;
	spin_lock(&decouple_lock);
	hash_add(receivers, &receiver->node, (unsigned long)current);
	spin_unlock(&decouple_lock);
	result = decouple_open_file(&kind, receiver);
	if (result >= 0 && seat)
		decouple_connect_receiver(seat, false);
	return result;
}
