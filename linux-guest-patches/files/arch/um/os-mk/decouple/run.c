// SPDX-License-Identifier: GPL-2.0
/*
 * The loop of a decoupled thread. Its Linux context fills the frame, lets the compute
 * core run the user code, sleeps until the thread traps, and returns to the common
 * loop in ../run.c, which handles the trap like that of any other thread.
 */
#include <linux/math64.h>
#include <linux/mm.h>
#include <linux/moduleparam.h>
#include <linux/posix-timers.h>
#include <linux/rcupdate.h>
#include <linux/rseq.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/decouple.h>
#include <asm/processor-flags.h>
#include <asm/trap_pf.h>
#include "answers.h"

/*
 * A program often makes its next system call soon after the last one, and to sleep and
 * wake up takes longer than that. So poll for the next trap this long before sleeping,
 * unless another thread wants to run on this CPU.
 */
static unsigned int spin_us = 50;
module_param(spin_us, uint, 0644);
MODULE_PARM_DESC(spin_us, "microseconds to wait for a trap before sleeping");

/* The memory from which the core loads the extended state, and to which it saves it. */
static u8 *xstate_of(struct decouple_seat *seat)
{
	return seat->has_tiles ? seat->tiles : seat->frame->xsave;
}

static void answer(struct decouple_seat *seat)
{
	struct mk_decoupled_frame *frame = seat->frame;

	/*
	 * The exchange is a full fence in every configuration, so `sleeping` is
	 * read after the answer is visible. Either the core sees the answer
	 * before it halts, or this function sees that the core sleeps.
	 */
	xchg(&frame->state, MK_FRAME_ANSWERED);
	if (READ_ONCE(frame->sleeping))
		mk_invoke(seat->thread, MK_THREAD_WAKE, 0, 0, 0, 0);
}

/* Answers a waiting core with @request, and waits until the core has done it. */
static void ask_core(struct decouple_seat *seat, u32 request)
{
	struct mk_decoupled_frame *frame = seat->frame;
	u32 state;

	frame->answer = request;
	answer(seat);
	do {
		cpu_relax();
		state = smp_load_acquire(&frame->state);
	} while (state != MK_FRAME_IDLE &&
		 (request & MK_ANSWER_DETACH || state != MK_FRAME_TRAPPED));
}

/*
 * Has the core write its extended state to memory (MK_ANSWER_SAVE), give up the context
 * (MK_ANSWER_DETACH), or both. After a save alone, the frame is trapped as before. If the
 * microkernel ended the thread meanwhile, the frame is idle. A shared core has already
 * done both at the trap.
 */
static void ask(struct decouple_seat *seat, u32 request)
{
	struct mk_fpu *fpu = &seat->task->thread.fpu;

	if (!seat->shares) {
		/* An idle frame: the core refused to run the thread, and has no state of it. */
		if (seat->frame->state != MK_FRAME_IDLE)
			ask_core(seat, request);
	} else if (request & MK_ANSWER_DETACH) {
		WRITE_ONCE(seat->frame->state, MK_FRAME_IDLE);
	}

	if (request & MK_ANSWER_SAVE)
		memcpy(mk_xstate(fpu), xstate_of(seat), mk_xstate_size(fpu));
}

/*
 * The lock of the extended state (thread.fpu.lock) is held. While the state is on the
 * core, t->thread.decoupled stays, because decouple_take_away() needs this lock.
 */
void decouple_fetch_xstate(struct task_struct *t)
{
	ask(t->thread.decoupled, MK_ANSWER_SAVE);
}

static void take_context(struct decouple_seat *seat)
{
	struct mk_fpu *fpu = &seat->task->thread.fpu;
	u32 request = MK_ANSWER_DETACH;

	raw_spin_lock(&fpu->lock);
	if (fpu_leave_core(&fpu->where) == FPU_SAVE_CORE)
		request |= MK_ANSWER_SAVE;
	seat->frame->item_count = 0;
	ask(seat, request);
	raw_spin_unlock(&fpu->lock);
}

/**
 * decouple_take_away() - bring a decoupled thread back to Linux's CPUs
 * @task: a thread that is in Linux, perhaps asleep. decouple_lock is held.
 *
 * The thread's registers have been in Linux since its trap. This function fetches the
 * rest from the core, so the thread need not run, and is not woken.
 */
void decouple_take_away(struct task_struct *task)
{
	struct decouple_seat *seat = task->thread.decoupled;

	lockdep_assert_held(&decouple_lock);
	if (seat->entered) {
		take_context(seat);
		decouple_unpin_mask(seat->mask);
		atomic_dec(&task->mm->context.decoupled);
		seat->entered = false;
	}
	decouple_release(seat);
}

/* @t is about to lose its address space, by exit or exec: it must leave its core first. */
void __decouple_leave_mm(struct task_struct *t)
{
	unsigned long flags;

	if (t != current)
		return;
	spin_lock_irqsave(&decouple_lock, flags);
	if (t->thread.decoupled)
		decouple_take_away(t);
	spin_unlock_irqrestore(&decouple_lock, flags);
	decouple_end_answers();
}

/* True if a core runs @t's user code. For Linux's scheduler @t sleeps at that time. */
bool __decouple_runs(struct task_struct *t)
{
	struct decouple_seat *seat;
	bool runs;

	rcu_read_lock();
	seat = READ_ONCE(t->thread.decoupled);
	runs = seat && READ_ONCE(seat->task) == t && READ_ONCE(seat->away);
	rcu_read_unlock();
	return runs;
}

/*
 * Moves the context of current to its seat; the next resume() starts it there. Until
 * `entered` is set, another thread may take the seat away again.
 */
static struct decouple_seat *go_over(s64 claim, unsigned int core, bool local_calls)
{
	struct decouple_mask *mask = NULL;
	struct decouple_seat *seat;
	unsigned long flags, local;

	decouple_end_answers();
	mk_fpu_save(current);
	local = local_calls ? decouple_map_local(core, &mask) : 0;

	spin_lock_irqsave(&decouple_lock, flags);
	seat = current->thread.decoupled;
	if (seat && seat->claim != claim)
		seat = NULL;
	if (seat) {
		seat->entered = true;
		seat->away = true;
		decouple_begin_local(seat, local, mask);
	}
	spin_unlock_irqrestore(&decouple_lock, flags);
	if (!seat) {
		decouple_unpin_mask(mask);
		return NULL;
	}

	atomic_inc(&current->mm->context.decoupled);
	wake_up_all(&decouple_changed);
	return seat;
}

/*
 * Returns the seat on which current is to run, or NULL if it is to run on Linux's CPUs:
 * it was asked to leave, or lost its core while it was in Linux.
 */
static struct decouple_seat *enter(void)
{
	bool entered = false, local_calls = false;
	struct decouple_seat *seat;
	unsigned int core = 0;
	unsigned long flags;
	s64 claim = 0;

	spin_lock_irqsave(&decouple_lock, flags);
	seat = current->thread.decoupled;
	if (seat && seat->leave) {
		decouple_take_away(current);
		seat = NULL;
	}
	if (seat && seat->entered) {
		entered = true;
		WRITE_ONCE(seat->away, true);
	} else if (seat && test_thread_flag(TIF_NOTIFY_RESUME)) {
		/* First update the CPU number in the rseq area: see decouple_tell_cpu(). */
		seat = NULL;
	} else if (seat) {
		claim = seat->claim;
		core = seat->core->number;
		local_calls = !seat->all_calls && !seat->shares;
	}
	spin_unlock_irqrestore(&decouple_lock, flags);

	return !seat || entered ? seat : go_over(claim, core, local_calls);
}

/*
 * Switches the seat between threads with and without tiles (AMX). The previous thread of
 * the seat differed from current, or current has just used its first tile.
 */
static void switch_tiles(struct decouple_seat *seat)
{
	seat->has_tiles = !seat->has_tiles;
	ask(seat, MK_ANSWER_DETACH);
	mk_invoke_status(seat->thread, MK_THREAD_TILES,
			 seat->has_tiles ? (unsigned long)seat->tiles - MK_LINUX_BASE : 0, 0, 0, 0);
}

/* Gives the core the extended state of current, unless the core has the newest one. */
static enum fpu_todo give_xstate(struct decouple_seat *seat)
{
	struct mk_fpu *fpu = &current->thread.fpu;
	enum fpu_todo todo;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	todo = fpu_run_on_core(&fpu->where);
	if (todo == FPU_LOAD) {
		if (seat->has_tiles != !!fpu->large)
			switch_tiles(seat);
		memcpy(xstate_of(seat), mk_xstate(fpu), mk_xstate_size(fpu));
	}
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
	return todo;
}

/* The core refused to run current, so it has not done @todo either. */
static void refused(enum fpu_todo todo)
{
	struct mk_fpu *fpu = &current->thread.fpu;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	fpu_refused(&fpu->where, todo);
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
}

/* Fills the frame and lets the core go on. Returns the microkernel's status. */
static long resume(struct decouple_seat *seat, struct uml_pt_regs *regs,
		   enum fpu_todo *todo)
{
	struct mk_decoupled_frame *frame = seat->frame;
	struct mk_inflight *inflight;
	unsigned long flags;
	long task, err = 0;
	bool begins;

	memcpy(&frame->frame.regs, regs->gp, sizeof(frame->frame.regs));
	if (test_thread_flag(TIF_SINGLESTEP))
		frame->frame.regs.rflags |= X86_EFLAGS_TF;
	if (unlikely(current->thread.debug.regs.control | frame->debug.control))
		memcpy(&frame->debug, &current->thread.debug.regs, sizeof(frame->debug));

	*todo = give_xstate(seat);
	frame->answer = *todo == FPU_LOAD ? MK_ANSWER_XSTATE : 0;
	begins = READ_ONCE(frame->state) == MK_FRAME_IDLE;
	decouple_choose_local(seat);
	if (unlikely(!seat->local_on))
		decouple_end_answers();
	decouple_went(seat, !begins);
	decouple_lend_mask(seat);
	if (current->thread.answers && current->thread.answers->idle_set >= 0)
		decouple_offer_poll(current->thread.answers);

	/* Flushes on other CPUs wait for the items made below, so do not delay them. */
	local_irq_save(flags);
	/* Get the Task before the items: flushes ignore an mm without a Task. */
	task = mk_space_until_sleep(current->mm);
	if (unlikely(task < 0)) {
		local_irq_restore(flags);
		return task;
	}
	decouple_ring_here(seat);
	/* On a shared core, THREAD_RUN applies the items before it returns to this CPU. */
	inflight = seat->shares ? mk_this_inflight() : &seat->inflight;
	frame->item_count = mk_take_items(inflight, current, frame->items);
	if (begins || seat->shares) {
		/* On a shared core, each THREAD_RUN queues the thread behind the waiting ones. */
		WRITE_ONCE(frame->state, MK_FRAME_IDLE);
		err = mk_invoke_status(seat->thread, MK_THREAD_RUN, task, 0, 0, 0);
		mk_inflight_publish(inflight);
	} else {
		mk_inflight_publish(inflight);
		answer(seat);
	}
	local_irq_restore(flags);
	return err;
}

/*
 * Polls for the trap with interrupts off, so that the trap's doorbell causes no upcall.
 * Any other interrupt that becomes pending ends the polling.
 */
static bool spin_for_trap(struct decouple_seat *seat)
{
	u64 ticks = READ_ONCE(spin_us) *
		    div_u64(mk_boot->tsc_hz, USEC_PER_SEC);
	u64 start = mk_rdtsc();
	unsigned long flags;
	bool trapped;

	if (!single_task_running())
		return false;

	preempt_disable();
	local_irq_save(flags);
	WRITE_ONCE(seat->polls, true);
	if (need_resched() || signal_pending(current))
		ticks = 0;
	while (!(trapped = decouple_trapped(seat)) &&
	       !decouple_interrupt_pending() && mk_rdtsc() - start < ticks)
		cpu_relax();
	ticks = mk_rdtsc() - start;
	if (trapped)
		decouple_take_doorbell(seat);
	/* A pending tick comes here, and finds `polls` still set. */
	local_irq_restore(flags);
	decouple_polled(seat, ticks);
	preempt_enable();
	return trapped;
}

/* True if the core must be stopped: the thread is to leave it, or perf wants a sample. */
static bool is_wanted(struct decouple_seat *seat)
{
	return READ_ONCE(seat->leave) || READ_ONCE(seat->sample_due_ns);
}

/* True if the context of current must wake for another reason than the trap. */
static bool called(struct decouple_seat *seat)
{
	return is_wanted(seat) || READ_ONCE(seat->timer_due);
}

/*
 * Runs the CPU timers, as a CPU's tick does for the thread that it interrupts. If that
 * sends a signal to current, the next wait ends and the core is stopped. A signal for
 * another thread does not disturb the core.
 */
static void run_cpu_timers(struct decouple_seat *seat)
{
	WRITE_ONCE(seat->timer_due, false);
	local_irq_disable();
	run_posix_cpu_timers();
	local_irq_enable();
}

static void wait_for_trap(struct decouple_seat *seat)
{
	if (spin_for_trap(seat))
		return;

	/* An interruptible sleep counts neither as load nor as a hung task. */
	while (!rcuwait_wait_event(&seat->wait,
				   decouple_trapped(seat) || called(seat),
				   TASK_INTERRUPTIBLE)) {
		if (decouple_trapped(seat))
			return;
		if (READ_ONCE(seat->timer_due))
			run_cpu_timers(seat);
		if (is_wanted(seat))
			break;
	}

	/*
	 * There is a signal, a stop, the freezer, a sample, or a request to leave. If the
	 * thread traps by itself at this moment, that trap serves as well: the thread is in
	 * Linux then. A stop that comes too late only causes one more trap.
	 */
	decouple_stop(seat);
	rcuwait_wait_event(&seat->wait, decouple_trapped(seat), TASK_IDLE);
}

/* True if current was killed or stopped. A stop waits as a signal until a thread takes it. */
static bool must_halt(void)
{
	return task_sigpending(current) &&
	       (__fatal_signal_pending(current) || current->jobctl & JOBCTL_PENDING_MASK ||
		sigismember(&current->pending.signal, SIGSTOP) ||
		sigismember(&current->signal->shared_pending.signal, SIGSTOP));
}

/*
 * A CPU of Linux is interrupted as soon as its thread is killed or stopped. A compute core runs
 * on until the thread's context gets a CPU, and may reach a system call meanwhile. That call must
 * not begin, so the trap becomes a stop just before the SYSCALL instruction.
 */
static void take_back_call(struct uml_pt_regs *regs)
{
	regs->gp[HOST_AX] = regs->gp[HOST_ORIG_AX];
	regs->gp[HOST_ORIG_AX] = -1;
	regs->gp[HOST_IP] -= 2;
	regs->trapno = MK_TRAP_STOP;
}

/**
 * decouple_run() - run the user context of current on its core until a trap
 * @regs: registers, in and out; on return also the trap's number, error and address
 */
void decouple_run(struct uml_pt_regs *regs)
{
	struct decouple_seat *seat = enter();
	struct mk_decoupled_frame *frame;
	bool page_lacks = false;
	enum fpu_todo todo;
	long err;
	int sig;

	/* No longer decoupled: return without an event, and run on Linux's CPUs next. */
	if (!seat) {
		decouple_end_answers();
		regs->trapno = MK_TRAP_STOP;
		return;
	}

	frame = seat->frame;
	err = resume(seat, regs, &todo);
	if (unlikely(err)) {
		frame->frame.trapno = MK_TRAP_REFUSED;
		frame->frame.error = -err;
	} else {
		wait_for_trap(seat);
		page_lacks = decouple_end_local(seat);
	}
	decouple_return_mask(seat);

	memcpy(regs->gp, &frame->frame.regs, sizeof(frame->frame.regs));
	if (test_thread_flag(TIF_SINGLESTEP))
		regs->gp[HOST_EFLAGS] &= ~X86_EFLAGS_TF;
	frame->item_count = 0;
	regs->trapno = frame->frame.trapno;
	regs->error = frame->frame.error;
	regs->address = frame->frame.address;
	regs->is_user = 1;
	if (regs->trapno == MK_TRAP_REFUSED)
		refused(todo);
	else
		mk_items_applied(current);
	/* Other threads use the shared core now: that interrupts an rseq critical section. */
	if (seat->shares) {
		set_bit(RSEQ_EVENT_PREEMPT_BIT, &current->rseq_event_mask);
		rseq_set_notify_resume(current);
	}
	if (unlikely(must_halt()) && regs->trapno == MK_TRAP_SYSCALL)
		take_back_call(regs);
	if (unlikely(READ_ONCE(seat->sample_due_ns)))
		decouple_take_sample(seat);
	/* From here on, other threads may take the context away. */
	decouple_came(seat);
	if (unlikely(page_lacks))
		mk_fault_in(regs->address, regs->error & X86_PF_WRITE ? FAULT_FLAG_WRITE : 0,
			    &sig);
	if (decouple_waits(current->mm))
		__decouple_pass_on(current->mm);
}
