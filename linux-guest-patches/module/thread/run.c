// SPDX-License-Identifier: GPL-2.0
/*
 * The main loop of a decoupled thread. The core runs the thread until it traps, the thread's Linux
 * context handles the trap (answer.c, fault.c), and the core continues.
 * docs/design/system-call.md follows one trap, and docs/design/waiting.md explains the waits.
 */
#ifdef HAS_ENTRY_VIRT
#include <linux/entry-virt.h>
#else
#include <linux/entry-kvm.h>
#include <linux/kvm_host.h>
#endif
#include <linux/module.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/debugreg.h>
#include <asm/fsgsbase.h>
#include <asm/trapnr.h>
#include "core/core.h"
#include "counters/counters.h"
#include "upcalls/upcalls.h"
#include "log.h"
#include "thread.h"
#define CREATE_TRACE_POINTS
#include "trace.h"

/* On a sibling the polling slows the thread down. There it lasts a fifth, and only without MWAIT. */
static unsigned int spin_us = 50;
module_param(spin_us, uint, 0644);
MODULE_PARM_DESC(spin_us, "microseconds to wait for a trap before sleeping");

/* Short stays on the core are charged together, once they add up to so many ticks of the TSC. */
#define CHARGED_TOGETHER	100000

#ifndef HAS_ENTRY_VIRT
/* Linux 6 wants a vCPU of KVM, to count its exits by signals. */
static struct kvm_run nobodys_run;
static struct kvm_vcpu nobody = { .run = &nobodys_run };
#define xfer_to_guest_mode_handle_work()	xfer_to_guest_mode_handle_work(&nobody)
#endif

/* Looks at the state a few times in quick succession. True as soon as the thread has trapped. */
static __always_inline bool poll_briefly(struct mk_decoupled_frame *frame)
{
	asm goto(".rept 4; pause; cmpl %1, %0; je %l[found]; .endr"
		 : : "m" (frame->state), "i" (MK_FRAME_TRAPPED) : "cc", "memory" : found);
	return false;
found:
	return true;
}

/*
 * The same for a longer wait, with more time between the looks: each look takes the cache line
 * from the core, which is about to write it.
 */
static __always_inline bool poll_slowly(struct mk_decoupled_frame *frame)
{
	asm goto(".rept 4; .rept 8; pause; .endr; cmpl %1, %0; je %l[found]; .endr"
		 : : "m" (frame->state), "i" (MK_FRAME_TRAPPED) : "cc", "memory" : found);
	return false;
found:
	return true;
}

/* Adds the time that current has spent on its core since *@until to one of its sums. */
static __always_inline void count_time(struct decouple_thread *t, u64 *sum, u64 now, u64 *until)
{
	if ((s64)(now - *until) <= 0)
		return;
	*sum += now - *until;
	t->unsampled += now - *until;
	*until = now;
	if (*sum >= CHARGED_TOGETHER)
		decouple_charge(t);
}

/* The time for which current has been runnable without a CPU, as /proc/PID/schedstat has it. */
static __always_inline u64 waited_ns(void)
{
#ifdef CONFIG_SCHED_INFO
	return READ_ONCE(current->sched_info.run_delay);
#else
	return 0;
#endif
}

/*
 * The scheduler charges a context that waits for its trap on a CPU. It leaves out the time in which
 * another task had that CPU, although the thread computed until its trap. @before is waited_ns() at
 * the beginning of the wait.
 */
static __always_inline void count_preemption(struct decouple_thread *t, u64 before)
{
	struct mk_decoupled_frame *frame = t->seat->frame;
	u64 ns = waited_ns() - before, now, since;

	if (likely(!ns))
		return;
	now = rdtsc();
	since = now - mk_ns_to_ticks(ns);
	count_time(t, &t->uncharged, decouple_has_trapped(frame) ? frame->trap_tsc : now, &since);
}

/* Polls for a trap as long as no other task needs this CPU, and for spin_us at most. */
static __always_inline bool spin(struct mk_decoupled_frame *frame, u64 begin)
{
	if (poll_briefly(frame))
		return true;
	while (!poll_slowly(frame))
		if (need_resched() || !single_task_running() ||
		    (rdtsc() - begin) * (decouple_on_siblings ? 5000 : 1000) >=
		    (u64)READ_ONCE(spin_us) * tsc_khz)
			return false;
	return true;
}

/* The nanoseconds until the context must look at its core: 0 for a sample, or KTIME_MAX. */
static ktime_t longest_sleep(struct decouple_thread *t)
{
	ktime_t ns = decouple_has_cpu_timer(current) ? TICK_NSEC : KTIME_MAX;
	s64 period = decouple_sample_period(current);

	if (period)
		return clamp_t(s64, period - mk_ticks_to_ns(t->unsampled), 0, ns);
	t->unsampled = 0;
	return ns;
}

static __always_inline void sleep_for(struct decouple_thread *t, ktime_t ns, u64 *counted)
{
	struct decouple_seat *seat = t->seat;
	unsigned int sibling = decouple_places[seat->core->number].linux_cpu;

	/* The scheduler tries this CPU first at the next wake. The affinity stays as it is. */
	if (decouple_on_siblings && cpumask_test_cpu(sibling, current->cpus_ptr))
		WRITE_ONCE(current->wake_cpu, sibling);
	if (ns != KTIME_MAX) {
		schedule_hrtimeout(&ns, HRTIMER_MODE_REL);
		return;
	}
	WRITE_ONCE(seat->charged_until, *counted);
	schedule();
	*counted = xchg(&seat->charged_until, 0);
}

static __always_inline void sleep_until_trap(struct decouple_thread *t, u64 *counted)
{
	struct decouple_seat *seat = t->seat;
	ktime_t ns;

	decouple_unlock_vma(t);
	count_time(t, &t->polled, rdtsc(), counted);
	seat->stay.asleep_since = *counted;
	prepare_to_rcuwait(&seat->wait);
	while (!decouple_has_trapped(seat->frame)) {
		decouple_check_life(seat);
		count_time(t, &t->uncharged, rdtsc(), counted);
		ns = longest_sleep(t);
		set_current_state(TASK_INTERRUPTIBLE);
		decouple_set_bell(seat);
		if (!ns || signal_pending(current) || READ_ONCE(seat->leave) ||
		    (ns != KTIME_MAX && decouple_cpu_timer_due(t))) {
			__set_current_state(TASK_RUNNING);
			decouple_interrupt(seat);
			break;
		}
		if (!decouple_has_trapped(seat->frame))
			sleep_for(t, ns, counted);
	}
	finish_rcuwait(&seat->wait);
	WRITE_ONCE(seat->link->bell, 0);
	count_time(t, &t->uncharged, seat->frame->trap_tsc, counted);
	decouple_begin_turn(t, rdtsc());
	decouple_review_lingering(t);
}

/*
 * Only a tick charges a context that lingers. A CPU timer that starts in between would take the
 * core's time from clock.c, and then again from that tick. So a context sleeps beside that offer.
 */
static __always_inline bool lingers(struct decouple_thread *t)
{
	return t->may_linger && !(t->answers && t->answers->owes_time);
}

/*
 * Waits for the next trap. The core has got the frame at @begin. A sleep and its wake cost the
 * thread microseconds, so the context first tries the one cheaper way that harms no other task.
 */
static __always_inline void await_trap(struct decouple_thread *t, struct pt_regs *regs, u64 begin)
{
	struct mk_decoupled_frame *frame = t->seat->frame;
	u64 counted = begin, waited = waited_ns();
	u8 *predictor = NULL;

	if (unlikely((s64)(begin - t->turn_review) > 0) && decouple_give_way(t, regs, begin)) {
		/* The turn of this context was over, and it has slept for another context. */
		count_time(t, &t->uncharged, decouple_has_trapped(frame) ? frame->trap_tsc : rdtsc(),
			   &counted);
		counted = rdtsc();
		waited = waited_ns();
	} else if (!decouple_on_siblings && !single_task_running() && READ_ONCE(spin_us)) {
		/* Other tasks want this service core, so only a quick trap is worth a wait. */
		predictor = decouple_predictor_after(t, regs);
		if (decouple_await_quick_trap(t, predictor, begin)) {
			count_time(t, &t->polled, frame->trap_tsc, &counted);
			count_preemption(t, waited);
			goto trapped;
		}
	} else if (!(decouple_on_siblings && lingers(t)) && spin(frame, begin)) {
		/* No other task has wanted this CPU, and the trap has come during the polling. */
		count_time(t, &t->polled, frame->trap_tsc, &counted);
		return count_preemption(t, waited);
	} else if (lingers(t)) {
		/* The context keeps its CPU, and halts it by MWAIT until the trap (linger.c). */
		if (!decouple_on_siblings)
			count_time(t, &t->polled, rdtsc(), &counted);
		if (decouple_linger(t, begin)) {
			count_preemption(t, waited);
			goto trapped;
		}
		counted = rdtsc();
	}
	count_preemption(t, waited);
	sleep_until_trap(t, &counted);
trapped:
	if (predictor)
		decouple_train_predictor(predictor, mk_ticks_between(begin, frame->trap_tsc));
	if ((s64)(frame->trap_tsc - begin) >= CHARGED_TOGETHER)
		decouple_note_pause(t, frame->trap_tsc - begin);
}

/* Gives the registers to the core, and takes them back when the thread has trapped. */
static __always_inline void run_on_core(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_seat *seat = t->seat;
	struct mk_decoupled_frame *frame = seat->frame;
	struct mk_regs *there = &frame->frame.regs;
	u64 fs = there->fs_base, gs = there->gs_base, counted = rdtsc();
	u32 answer = 0;

	BUILD_BUG_ON(offsetof(struct mk_regs, fs_base) != sizeof(*regs));
	if (trace_decouple_answer_enabled() && t->trap.tsc)
		trace_decouple_answer(seat->core->number, regs->ax,
				      mk_ticks_to_ns(mk_ticks_between(t->trap.tsc, counted)));
	*(struct pt_regs *)there = *regs;
	if (unlikely(t->xstate_here)) {
		decouple_xstate_to_core(t);
		answer = MK_ANSWER_XSTATE;
	}
	decouple_give_frame(seat, answer);
	await_trap(t, regs, counted);
	seat->delay_ticks += mk_ticks_between(frame->trap_tsc - frame->run_tsc, rdtsc() - counted);
	if (t->answers)
		decouple_recall_answers(t->answers, frame->trap_tsc);
	if (unlikely(t->is_checked))
		t->noted = xchg(&seat->link->answers.noted, 0);

	t->trap = (struct decouple_trap) {
		frame->frame.trapno, frame->frame.error, frame->frame.address, frame->trap_tsc
	};
	*regs = *(struct pt_regs *)there;
	trace_decouple_trap(seat->core->number, &frame->frame, regs->ax);
	regs->orig_ax = -1;
	if (there->fs_base != fs) {
		wrfsbase(there->fs_base);
		current->thread.fsbase = there->fs_base;
	}
	if (there->gs_base != gs) {
		wrmsrq(MSR_KERNEL_GS_BASE, there->gs_base);
		current->thread.gsbase = there->gs_base;
	}
}

/* System calls obey PKRU, which is a part of the extended state. Key 0 is always allocated. */
static bool has_protection_keys(struct mm_struct *mm)
{
#ifdef CONFIG_X86_INTEL_MEMORY_PROTECTION_KEYS
	return READ_ONCE(mm->context.pkey_allocation_map) > 1;
#else
	return false;
#endif
}

/* Only Linux's own code can report single steps and the hits of a debugger's watchpoints. */
static bool is_debugged(struct pt_regs *regs)
{
	return regs->flags & X86_EFLAGS_TF ||
	       current->thread.ptrace_dr7 & (DR_LOCAL_ENABLE_MASK | DR_GLOBAL_ENABLE_MASK);
}

/* decouple_enter() after a trap. The lock is needed only if current is to lose its core. */
static __always_inline bool enter_again(struct decouple_thread *t)
{
	struct decouple_seat *seat = t->seat;
	s64 claim = t->claim;

	return (!READ_ONCE(seat->leave) && try_cmpxchg(&seat->place, &claim, DECOUPLE_AWAY)) ||
	       decouple_enter(t);
}

/* The compiler makes two loops of this one, so a thread without perf's events and a log pays for neither. */
static __always_inline void answer_traps(struct decouple_thread *t, struct pt_regs *regs,
					 bool has_events, bool has_log)
{
	struct decouple_seat *seat = t->seat;
	bool repeats;

	do {
		/* A request that comes after this read stops the thread before it runs. */
		if (READ_ONCE(t->restart)) {
			WRITE_ONCE(t->restart, false);
			decouple_rseq_restart();
			return decouple_go_natively(t, 0);
		}
		if (__xfer_to_guest_mode_work_pending()) {
			decouple_unlock_vma(t);
			seat->frame->frame.regs.gs_base = decouple_rseq_abort_for_upcall();
			if (xfer_to_guest_mode_handle_work())
				return decouple_go_natively(t, 0);
			decouple_rseq_to_core(t);
			if (!has_events && decouple_has_events(current))
				return decouple_go_natively(t, 0);
			decouple_set_class(seat, current);
		}
		if (t->answers)
			decouple_offer_answers(t->answers);
		if (has_events)
			decouple_begin_stay(seat);
		if (has_log)
			decouple_time_answer(t, regs);
		run_on_core(t, regs);
		repeats = has_log && decouple_time_trap(t, regs);
		if (has_events)
			decouple_end_stay(seat);
		/* From this store on, other threads may take the core. So it follows the reads. */
		smp_store_release(&seat->place, t->claim);
		if (repeats)
			continue;
		if (unlikely(has_protection_keys(t->mm)))
			decouple_xstate_to_linux(t);
		if (!(t->trap.number == X86_TRAP_PF ? decouple_page_fault(t, regs) :
						      decouple_answer(t, regs)))
			return decouple_go_natively(t, regs->ip);
		if (has_events && t->trap.number == X86_TRAP_PF)
			decouple_count_fault();
	} while (enter_again(t));
	decouple_unlock_vma(t);
}

static noinline void answer_traps_and_count(struct decouple_thread *t, struct pt_regs *regs)
{
	answer_traps(t, regs, decouple_has_events(current), decouple_is_logged(t->seat));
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
	/* sigreturn and ptrace set any address, and Linux's own code reports a wrong one. */
	if (regs->ip >= TASK_SIZE_MAX || is_debugged(regs))
		return decouple_go_natively(t, regs->ip);
	/* Only user code and natively executed calls change these two. */
	seat->frame->frame.regs.fs_base = rdfsbase();
	rdmsrq(MSR_KERNEL_GS_BASE, seat->frame->frame.regs.gs_base);
	decouple_set_class(seat, current);
	decouple_connect_receiver(seat, t->admitted_sigurg);
	decouple_connect_interceptor(seat);
	decouple_begin_turn(t, rdtsc());
	decouple_review_lingering(t);
	if (decouple_has_events(current) || decouple_is_logged(seat))
		answer_traps_and_count(t, regs);
	else
		answer_traps(t, regs, false, false);
	t->admitted_sigurg = decouple_admits_sigurg();
	decouple_end_answers(t);
	decouple_rseq_abort_for_upcall();
}
