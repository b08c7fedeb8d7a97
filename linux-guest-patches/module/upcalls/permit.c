// SPDX-License-Identifier: GPL-2.0
/*
 * A permit is a file: the right to interrupt one receiver. The first ring of a decoupled thread
 * comes here, and leaves the right in a slot of that thread's core. The core's own kernel answers
 * the later rings. microkernel/model/src/rings.rs has the interleavings with a revocation.
 * The released interface calls a permit a "doorbell".
 */
#include <linux/idr.h>
#include <linux/random.h>
#include <linux/sched/task.h>
#include <linux/slab.h>
#include <asm/apic.h>
#include <asm/unistd.h>
#include "core/core.h"
#include "upcalls.h"

struct decouple_permit {
	struct decouple_receiver *receiver;
};

static DEFINE_IDA(numbers);

/* A receiver for current, or NULL. */
struct decouple_receiver *decouple_new_receiver(u64 entry)
{
	struct decouple_receiver *receiver = kzalloc(sizeof(*receiver), GFP_KERNEL_ACCOUNT);

	if (!receiver)
		return NULL;
	receiver->number = ida_alloc(&numbers, GFP_KERNEL);
	if (receiver->number < 0) {
		kfree(receiver);
		return NULL;
	}
	kref_init(&receiver->references);
	spin_lock_init(&receiver->lock);
	receiver->task = get_task_struct(current);
	receiver->program = current->self_exec_id;
	receiver->entry = entry;
	return receiver;
}

static void free_receiver(struct kref *references)
{
	struct decouple_receiver *receiver = container_of(references, typeof(*receiver), references);

	ida_free(&numbers, receiver->number);
	put_task_struct(receiver->task);
	kfree(receiver);
}

void decouple_put_receiver(struct decouple_receiver *receiver)
{
	kref_put(&receiver->references, free_receiver);
}

static u64 right_of(struct decouple_receiver *receiver)
{
	return (u64)receiver->key << 32 | per_cpu(x86_cpu_to_apicid, receiver->seat->core->number);
}

/* On return no core sends to the receiver's core, and none was interrupted. Its lock is held. */
void decouple_recall_slots(struct decouple_receiver *receiver)
{
	unsigned int core, i;

	for_each_set_bit(core, receiver->senders, MK_MAX_CORES) {
		struct decouple_seat *sender = decouple_cores[core].seats;
		struct mk_upcalls *upcalls = &sender->link->upcalls;

		for (i = 0; i < MK_UPCALL_SLOTS; i++)
			if (READ_ONCE(upcalls->slots[i]) == right_of(receiver))
				cmpxchg(&upcalls->slots[i], right_of(receiver), 0);
		decouple_await_ring(sender);
	}
	bitmap_zero(receiver->senders, MK_MAX_CORES);
}

/* Lets the core answer rings, probes and alarms, unless an observer has ended local calls. */
void decouple_answer_requests(struct decouple_seat *seat)
{
	u64 *numbers = &seat->frame->local.numbers[0], old = READ_ONCE(*numbers);

	BUILD_BUG_ON(DECOUPLE_RING != MK_UPCALL_RING || DECOUPLE_PROBE != MK_UPCALL_PROBE ||
		     DECOUPLE_ALARM != MK_UPCALL_ALARM);
	seat->link->constants[__NR_ioctl] = MK_LINK_FOR_UPCALLS;
	if (old & BIT(__NR_getpid))
		cmpxchg(numbers, old, old | BIT(__NR_ioctl));
}

/* The seat's thread has left, and takes its rights and its interceptor along. */
void decouple_empty_slots(struct decouple_seat *seat)
{
	spin_lock(&seat->slots_lock);
	memset(seat->link->upcalls.slots, 0, sizeof(seat->link->upcalls.slots));
	memset(seat->frame->local.numbers, 0, sizeof(seat->frame->local.numbers));
	spin_unlock(&seat->slots_lock);
}

/* The core looks at the key's own slot first, and then at all others. */
static u64 *slot_for(struct mk_upcalls *upcalls, u32 key)
{
	u64 *slot, *empty = NULL;
	unsigned int i;

	for (i = 0; i < MK_UPCALL_SLOTS; i++) {
		slot = &upcalls->slots[(key + i) % MK_UPCALL_SLOTS];
		if (READ_ONCE(*slot) >> 32 == key)
			return slot;
		if (!empty && !READ_ONCE(*slot))
			empty = slot;
	}
	return empty ?: &upcalls->slots[key % MK_UPCALL_SLOTS];
}

static void fill_slot(struct decouple_receiver *receiver)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	u64 *slot;

	if (!seat)
		return;
	spin_lock(&seat->slots_lock);
	if (READ_ONCE(seat->entered) && READ_ONCE(seat->task) == current) {
		__set_bit(seat->core->number, receiver->senders);
		slot = slot_for(&seat->link->upcalls, receiver->key);
		WRITE_ONCE(*slot, right_of(receiver));
		decouple_answer_requests(seat);
	}
	spin_unlock(&seat->slots_lock);
}

static long ring(void *object, unsigned int request, unsigned long key)
{
	struct decouple_permit *permit = object;
	struct decouple_receiver *receiver = permit->receiver;
	long err = 0;

	if (request != DECOUPLE_RING && request != DECOUPLE_PROBE)
		return -ENOTTY;
	spin_lock(&receiver->lock);
	if (receiver->permit != permit || !decouple_receiver_lives(receiver)) {
		err = -EPIPE;
	} else if (!receiver->seat) {
		err = -ENOTCONN;
	} else {
		fill_slot(receiver);
		if (request == DECOUPLE_RING)
			decouple_send(APIC_DM_FIXED | MK_UPCALL_VECTOR,
				      receiver->seat->core->number);
	}
	spin_unlock(&receiver->lock);
	return err;
}

/* The receiver's lock is held. */
static void replace(struct decouple_receiver *receiver, struct decouple_permit *permit, u32 key)
{
	decouple_recall_slots(receiver);
	receiver->permit = permit;
	receiver->key = key;
}

void decouple_revoke(struct decouple_receiver *receiver)
{
	spin_lock(&receiver->lock);
	replace(receiver, NULL, 0);
	spin_unlock(&receiver->lock);
}

static void free_permit(void *object)
{
	struct decouple_permit *permit = object;
	struct decouple_receiver *receiver = permit->receiver;

	spin_lock(&receiver->lock);
	if (receiver->permit == permit)
		replace(receiver, NULL, 0);
	spin_unlock(&receiver->lock);
	decouple_put_receiver(receiver);
	kfree(permit);
}

static const struct decouple_file_kind kind = { "[decouple-doorbell]", ring, free_permit };

/* A key only names one of the rights that a core has, so it need not be secret. It is never 0. */
static u32 new_key(struct decouple_receiver *receiver)
{
	static atomic_t opened;

	/* A sender may still have keys from before `tacet off`, so the count begins anywhere. */
	atomic_cmpxchg(&opened, 0, get_random_u32());
	return BIT(31) | (u32)atomic_inc_return(&opened) * MK_UPCALL_SLOTS |
	       receiver->number % MK_UPCALL_SLOTS;
}

long decouple_open_permit(struct decouple_receiver *receiver, u32 __user *user)
{
	struct decouple_permit *permit;
	u32 key = new_key(receiver);

	if (put_user(key, user))
		return -EFAULT;
	permit = kmalloc(sizeof(*permit), GFP_KERNEL_ACCOUNT);
	if (!permit)
		return -ENOMEM;
	kref_get(&receiver->references);
	permit->receiver = receiver;
	spin_lock(&receiver->lock);
	replace(receiver, permit, key);
	spin_unlock(&receiver->lock);
	return decouple_open_file(&kind, permit);
}
