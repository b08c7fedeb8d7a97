// SPDX-License-Identifier: GPL-2.0
/*
 * Requests to the microkernel on a compute core, and the waits for them.
 * docs/reference/abi-reference.md has the protocols of the link and of the frame.
 * No function here sleeps.
 */
#include <linux/panic.h>
#include <linux/smp.h>
#include <asm/apic.h>
#include "core.h"

/* An NMI may be lost. The first repetition comes after so many microseconds, later ones later. */
#define REPEAT_US	100
/* Without this bound on the pauses, a series of lost NMIs would keep Linux waiting for seconds. */
#define MAX_REPEAT_US	1000
/* A core that ignores all NMIs for so long is dead. */
#define TIMEOUT_MS	30000

/* The state of one wait for a core. */
struct wait {
	u64 kicked;
	unsigned int repeats;
};

/**
 * decouple_send() - send an interrupt to a core
 * @what: the lower half of the APIC's command register
 * @cpu: the core's number
 */
void decouple_send(u32 what, unsigned int cpu)
{
	unsigned long flags;

	/* Interrupt handlers must not send between the wait and the command. */
	local_irq_save(flags);
	/* The x2APIC's command does not wait for earlier stores, which the core must see. */
	weak_wrmsr_fence();
	if (apic->wait_icr_idle)
		apic->wait_icr_idle();
	apic->icr_write(what, per_cpu(x86_cpu_to_apicid, cpu));
	local_irq_restore(flags);
}

/* Makes the core read Linux's requests now, even if its thread runs. */
void decouple_kick(struct decouple_seat *seat)
{
	decouple_send(APIC_DM_NMI, seat->core->number);
}

/* The microkernel runs with all privileges. After a fault of its own, no memory can be trusted. */
void decouple_check_life(struct decouple_seat *seat)
{
	/* The core writes its text before this value. */
	if (smp_load_acquire(&seat->link->life) == MK_LINK_FAILED)
		panic("decouple: the microkernel has failed on core %u: %.*s", seat->core->number,
		      (int)sizeof(seat->link->text), seat->link->text);
}

/**
 * decouple_remind() - repeat the NMI for a core that is late
 * @seat: the core's seat
 * @late_ms: the sum of this wait's pauses. A clock would also count a virtual machine's stop.
 *
 * A dead core may still use pages that Linux is about to free, so Linux cannot go on without it.
 */
void decouple_remind(struct decouple_seat *seat, unsigned int late_ms)
{
	decouple_check_life(seat);
	if (late_ms >= TIMEOUT_MS)
		panic("decouple: core %u does not answer", seat->core->number);
	decouple_kick(seat);
}

/* Waits between two looks: each takes the cache line from the core, which is about to write it. */
static void relax(struct decouple_seat *seat, struct wait *wait)
{
	u64 pause_us = min(REPEAT_US << min(wait->repeats, 4U), MAX_REPEAT_US);

	asm volatile(".rept 8; pause; .endr" : : : "memory");
	if ((rdtsc() - wait->kicked) * USEC_PER_MSEC < pause_us * tsc_khz)
		return;
	/* Other CPUs of Linux would wait for this one. */
	WARN_ON_ONCE(irqs_disabled());
	decouple_remind(seat, wait->repeats++ * MAX_REPEAT_US / USEC_PER_MSEC);
	wait->kicked = rdtsc();
}

/* True if the core has no translations, and will serve all requests before it runs a thread. */
static bool rests(struct decouple_seat *seat)
{
	return !READ_ONCE(seat->lent) || READ_ONCE(seat->frame->sleeping);
}

/**
 * decouple_ask() - make requests of a core
 * @seat: the core's seat
 * @requests: bits of the link's field of that name
 *
 * Any number of CPUs may ask at once.
 */
void decouple_ask(struct decouple_seat *seat, u32 requests)
{
	atomic_or(requests, (atomic_t *)&seat->link->requests);
	atomic_inc((atomic_t *)&seat->link->asked);
	/* The core clears `sleeping` before it reads the requests: one notices the other. */
	smp_mb__after_atomic();
	if (!rests(seat))
		decouple_kick(seat);
}

/* Waits until the core has served all requests so far, or rests. */
void decouple_await(struct decouple_seat *seat)
{
	u32 asked = READ_ONCE(seat->link->asked);
	struct wait wait = { rdtsc() };

	/* The caller may free pages as soon as it has read this value. */
	while ((s32)(smp_load_acquire(&seat->link->served) - asked) < 0 && !rests(seat))
		relax(seat, &wait);
}

/**
 * decouple_call() - call a method of the microkernel on an idle core
 * @seat: the core's seat, with an address space in `lent`. Only its thread may call.
 * @slot: the capability
 * @method: the method
 * @first: its first argument
 * @second: its second argument
 *
 * A thread that the call starts is stopped before its first instruction.
 *
 * Return: true, or false after a line in the log.
 */
bool decouple_call(struct decouple_seat *seat, u64 slot, u64 method, u64 first, u64 second)
{
	const u64 call[] = { slot, method, first, second };
	struct mk_link *link = seat->link;

	memcpy(link->call, call, sizeof(call));
	decouple_ask(seat, MK_LINK_CALL | MK_LINK_STOP);
	decouple_await(seat);
	if (link->status)
		pr_err_ratelimited("decouple: core %u refuses method %llu (error %lld)\n",
				   seat->core->number, method, link->status);
	return !link->status;
}

/* Waits until Linux has the frame. The core has been told to give it. */
void decouple_await_frame(struct decouple_seat *seat)
{
	struct wait wait = { rdtsc() };

	while (decouple_has_core(seat))
		relax(seat, &wait);
}

/**
 * decouple_interrupt() - have the thread of a seat trap
 * @seat: the seat. On return its thread does not run on the core, or traps before it does.
 */
void decouple_interrupt(struct decouple_seat *seat)
{
	decouple_ask(seat, MK_LINK_STOP);
	decouple_await(seat);
	decouple_await_frame(seat);
}

/* Waits until the core has sent the interrupt of an upcall, if it is sending one. */
void decouple_await_ring(struct decouple_seat *seat)
{
	u32 rings = READ_ONCE(seat->link->upcalls.rings);
	struct wait wait = { rdtsc() };

	while (rings % 2 && READ_ONCE(seat->link->upcalls.rings) == rings)
		relax(seat, &wait);
}
