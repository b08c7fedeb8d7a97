// SPDX-License-Identifier: GPL-2.0
/*
 * The main loop of a decoupled thread. The core runs the thread until it traps, the thread's Linux
 * context handles the trap (answer.c), and the core continues.
 */
#include <linux/entry-kvm.h>
#include <linux/irq.h>
#include <linux/kvm_host.h>
#include <linux/module.h>
#include <linux/rseq.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/apic.h>
#include <asm/fsgsbase.h>
#include <asm/hw_irq.h>
#include <asm/pkru.h>
#include "thread.h"

static unsigned int spin_us = 50;
module_param(spin_us, uint, 0644);
MODULE_PARM_DESC(spin_us, "microseconds to wait for a trap before sleeping");

/* Short stays on the core are charged together, once they add up to so many ticks of the TSC. */
#define CHARGED_TOGETHER	100000

/* xfer_to_guest_mode_handle_work() needs a vCPU of KVM, to count its exits by signals. */
static struct kvm_run nobodys_run;
static struct kvm_vcpu nobody = { .run = &nobodys_run };

static bool trapped(struct resident *r)
{
	/* The core writes the state after the rest of the structure. */
	return smp_load_acquire(&r->state) == RESIDENT_TRAPPED;
}

/* Notes the time that current has spent on its core since *@until. */
static void count_time(struct decouple_thread *t, u64 now, u64 *until)
{
	if ((s64)(now - *until) <= 0)
		return;
	t->uncharged += now - *until;
	*until = now;
	if (t->uncharged >= CHARGED_TOGETHER)
		decouple_charge(t);
}

/* Tells the core which interrupt wakes the context. Linux may have moved it to another CPU. */
static void tell_bell(struct decouple_seat *seat)
{
	struct irq_cfg *cfg = irqd_cfg(irq_get_irq_data(seat->irq));

	seat->resident->bell_command = cfg->vector |
				       (apic->dest_mode_logical ? APIC_DEST_LOGICAL : 0);
	seat->resident->bell_apic = cfg->dest_apicid;
}

/* Polls for a trap as long as no other task needs this CPU, and for spin_us at most. */
static bool spin(struct resident *r, u64 begin)
{
	if (resident_poll_briefly(r, RESIDENT_TRAPPED))
		return true;
	while (!resident_poll(r, RESIDENT_TRAPPED))
		if (need_resched() || !single_task_running() ||
		    (rdtsc() - begin) * 1000 >= (u64)READ_ONCE(spin_us) * tsc_khz)
			return false;
	return true;
}

static void sleep_until_trap(struct decouple_thread *t, u64 *counted)
{
	struct decouple_seat *seat = t->seat;
	struct resident *r = seat->resident;

	prepare_to_rcuwait(&seat->wait);
	while (!trapped(r)) {
		count_time(t, rdtsc(), counted);
		set_current_state(TASK_INTERRUPTIBLE);
		tell_bell(seat);
		/* The core writes its state before it reads `sleeping`: one notices the other. */
		smp_store_mb(r->sleeping, 1);
		if (signal_pending(current) || READ_ONCE(seat->leave) || decouple_cpu_timer_due()) {
			__set_current_state(TASK_RUNNING);
			decouple_interrupt(seat);
			break;
		}
		if (!trapped(r))
			schedule_timeout(decouple_longest_sleep());
	}
	finish_rcuwait(&seat->wait);
	WRITE_ONCE(r->sleeping, 0);
}

/*
 * Tells the core the values that only user code and natively executed calls change. So
 * run_on_core() need not read them each time.
 */
static void give_constants(struct decouple_thread *t)
{
	struct resident *r = t->seat->resident;

	r->fs = rdfsbase();
	rdmsrl(MSR_KERNEL_GS_BASE, r->gs);
	r->user_cr3 = __pa(t->mm->pgd);
	/* From here on, the core is informed when the address space loses pages (flush.c). */
	WRITE_ONCE(r->mm, t->mm);
}

/* Gives the registers to the core, and takes them back when the thread has trapped. */
static void run_on_core(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_seat *seat = t->seat;
	struct resident *r = seat->resident;
	u64 fs = r->fs, gs = r->gs, counted = rdtsc();

	r->regs = *regs;
	/* mprotect() may have changed it, to make pages execute-only. */
	if (cpu_feature_enabled(X86_FEATURE_OSPKE))
		r->pkru = rdpkru();
	/*
	 * The core reads the rest of the structure after the state. It sets `halted` before it
	 * reads the state, so one of the two notices the other.
	 */
	xchg(&r->state, RESIDENT_RUN);
	if (READ_ONCE(r->halted))
		decouple_kick(seat);

	if (!spin(r, counted))
		sleep_until_trap(t, &counted);
	count_time(t, r->trap.tsc, &counted);

	t->trap = r->trap;
	t->error = r->regs.orig_ax;
	*regs = r->regs;
	regs->orig_ax = -1;
	if (r->fs != fs) {
		wrfsbase(r->fs);
		current->thread.fsbase = r->fs;
	}
	if (r->gs != gs) {
		wrmsrl(MSR_KERNEL_GS_BASE, r->gs);
		current->thread.gsbase = r->gs;
	}
	/* This writes the register only if its value differs, because writing takes long. */
	write_pkru(r->pkru);
}

/* decouple_enter() after a trap. The lock is needed only if current is to lose its core. */
static bool enter_again(struct decouple_thread *t)
{
	struct decouple_seat *seat = t->seat;
	s64 claim = t->claim;

	return (!READ_ONCE(seat->leave) && try_cmpxchg(&seat->place, &claim, DECOUPLE_AWAY)) ||
	       decouple_enter(t);
}

/**
 * decouple_run() - run current on its core
 * @t: the context of current, which has its core
 *
 * Returns when Linux must run current natively, or when current is to leave its core.
 */
void decouple_run(struct decouple_thread *t)
{
	struct pt_regs *regs = task_pt_regs(current);
	struct decouple_seat *seat = t->seat;

	regs->orig_ax = -1;
	/* sigreturn and ptrace set any address. The core's IRET faults at a non-canonical one. */
	if (regs->ip >= TASK_SIZE_MAX)
		return decouple_go_natively(t, regs->ip);
	give_constants(t);
	do {
		unsigned long at;

		/*
		 * decouple_restart_sequences() sets `restart`, then `stop`. So `stop` is cleared
		 * first: a later request stays, and the core does not let the thread run.
		 */
		if (READ_ONCE(seat->resident->stop))
			xchg(&seat->resident->stop, 0);
		if (READ_ONCE(t->restart)) {
			WRITE_ONCE(t->restart, false);
			rseq_preempt(current);
			return decouple_go_natively(t, 0);
		}
		if (__xfer_to_guest_mode_work_pending()) {
			if (xfer_to_guest_mode_handle_work(&nobody))
				return decouple_go_natively(t, 0);
			decouple_tell_number(seat->core->number);
		}
		run_on_core(t, regs);
		/* From this store on, other threads may take the core. So it follows the reads. */
		smp_store_release(&seat->place, t->claim);
		if (regs->cs != __USER_CS)
			return decouple_tell_unfit();
		at = regs->ip;
		if (!decouple_answer(t, regs))
			return decouple_go_natively(t, at);
	} while (enter_again(t));
}
