// SPDX-License-Identifier: GPL-2.0
/*
 * Seats: one for each core, with the interrupt by which the core wakes its thread's Linux
 * context.
 */
#include <linux/cpumask.h>
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdomain.h>
#include <linux/module.h>
#include <linux/slab.h>
#include <asm/apic.h>
#include <asm/hw_irq.h>
#include <asm/irqdomain.h>
#include "decouple.h"

static irqreturn_t rung(int irq, void *data)
{
	struct decouple_seat *seat = data;

	rcuwait_wake_up(&seat->wait);
	return IRQ_HANDLED;
}

/* Allocates an interrupt vector of Linux that no device uses. */
static int make_bell(struct decouple_seat *seat)
{
	struct irq_alloc_info info = { };
	int irq, err;

	irq = __irq_domain_alloc_irqs(x86_vector_domain, -1, 1, NUMA_NO_NODE, &info, false, NULL);
	if (irq < 0)
		return irq;
	irq_set_handler(irq, handle_edge_irq);
	err = request_irq(irq, rung, IRQF_NO_THREAD, "decouple", seat);
	if (err)
		irq_dispose_mapping(irq);
	else
		seat->irq = irq;
	return err;
}

void decouple_free_seat(struct decouple_seat *seat)
{
	if (!seat)
		return;
	if (seat->irq) {
		free_irq(seat->irq, seat);
		irq_dispose_mapping(seat->irq);
	}
	kfree(seat);
}

int decouple_add_seat(struct decouple_core *core)
{
	struct decouple_seat *seat;
	int err = -ENOMEM;

	if (core->seats)
		return -EBUSY;
	seat = kzalloc(sizeof(*seat), GFP_KERNEL);
	if (!seat)
		return -ENOMEM;
	seat->core = core;
	rcuwait_init(&seat->wait);
	seat->resident = decouple_make_resident(core->number);
	if (seat->resident)
		err = make_bell(seat);
	if (err) {
		decouple_free_seat(seat);
		return err;
	}
	core->seats = seat;
	return 0;
}

void decouple_seat_taken(struct decouple_seat *seat)
{
	seat->entered = false;
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	seat->resident->new_thread = true;
}

/**
 * decouple_fetch_xstate() - have a core save the extended state of its thread to resident.xstate
 * @seat: the core's seat. Its thread is in Linux.
 */
void decouple_fetch_xstate(struct decouple_seat *seat)
{
	struct resident *r = seat->resident;

	WRITE_ONCE(r->want_xstate, 1);
	while (smp_load_acquire(&r->holds_xstate))
		cpu_relax();
	WRITE_ONCE(r->want_xstate, 0);
}

void decouple_seat_left(struct decouple_seat *seat)
{
	decouple_fetch_xstate(seat);
	decouple_forget_mm(seat);
	seat->mm = NULL;
	seat->entered = false;
	WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	decouple_give_back_soon();
}

/**
 * decouple_interrupt() - have the thread of a seat trap
 * @seat: the seat. On return its thread does not run on the core.
 */
void decouple_interrupt(struct decouple_seat *seat)
{
	struct resident *r = seat->resident;

	WRITE_ONCE(r->stop, 1);
	/* Write `stop` before reading the state: the core reads `stop` before it runs a thread. */
	smp_mb();
	if (READ_ONCE(r->state) == RESIDENT_RUN)
		decouple_kick(seat);
	while (READ_ONCE(r->state) == RESIDENT_RUN)
		cpu_relax();
}

/* Makes the core read Linux's requests now, even if its thread runs. */
void decouple_kick(struct decouple_seat *seat)
{
	decouple_send(APIC_DM_NMI, seat->core->number);
}
