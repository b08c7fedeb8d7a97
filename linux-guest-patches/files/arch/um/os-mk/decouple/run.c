// SPDX-License-Identifier: GPL-2.0
/*
 * The way of a decoupled thread into its program and back. It is the way of every thread
 * (../run.c), but the microkernel gives the CPU's interrupts to a service core meanwhile (aside.c).
 *
 * Invariant: only one thread at a time runs user code on a CPU, also while the core is occupied.
 * So per-CPU data of programs stay exact, and one user context is enough for a vCPU.
 */
#include <linux/mm.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/decouple.h>
#include "../run.h"
#include "account.h"
#include "answers.h"
#include "team.h"

/* A thread leaves the CPU's other tasks to the deputy, unless they have waited for so long. */
#define DEFERRAL_NS	(100 * NSEC_PER_USEC)

/* The first tries of time_way() fill the caches. */
#define TRIES_OF_WAY	4

/* @t is about to lose its address space, by exit or exec: it must leave its core first. */
void __decouple_leave_mm(struct task_struct *t)
{
	if (t != current)
		return;
	scoped_guard(spinlock, &decouple_lock)
		if (decouple_seat_of(t))
			decouple_take_away(t);
	decouple_end_answers();
}

/*
 * The scheduler wants to run another task. True: that is Linux's own work, so @me may return to its
 * program first, and an interrupt on the deputy then calls the scheduler. Interrupts are off.
 */
bool decouple_defers_schedule(struct task_struct *me)
{
	struct decouple_seat *seat = decouple_seat_of(me);
	u64 now;

	if (!seat || seat->shares || me->migration_pending || me->migration_flags ||
	    mk_this_vcpu()->mk_is_crowded || decouple_lacks_quota(me))
		return false;
	now = mk_rdtsc();
	me->thread.deferred_tsc = me->thread.deferred_tsc ?: now;
	if (mk_ticks_to_ns(now - me->thread.deferred_tsc) > DEFERRAL_NS)
		return false;
	mk_raise(MK_PENDING_RESCHEDULE_BIT);
	return true;
}

/* True if the cpuset of current still permits @core. */
static bool may_keep(unsigned int core)
{
	struct cpumask allowed;

	decouple_allowed_cores(current, &allowed);
	return cpumask_test_cpu(core, &allowed);
}

/* Brings current onto the CPU of its seat, and lets it run there. Interrupts are on. */
static void enter(struct task_struct *me)
{
	struct decouple_seat *seat;
	unsigned int core;
	bool is_first;
	s64 claim;
	int err;

	WRITE_ONCE(me->thread.is_rebound, false);
	/* Either may_keep() sees a new cpuset, or its change sets the flag again. */
	smp_mb();
	scoped_guard(spinlock, &decouple_lock) {
		seat = decouple_seat_of(me);
		if (!seat)
			return;
		if (seat->leave) {
			decouple_take_away(me);
			return;
		}
		core = seat->core->number;
		claim = seat->claim;
		is_first = !seat->entered;
		WRITE_ONCE(seat->place, DECOUPLE_IN_LINUX);
	}
	if (is_first)
		decouple_end_answers();
	if (!may_keep(core)) {
		decouple_displace(me, seat, false);
		return;
	}
	if (mk_cpu() != core) {
		sched_move_current();
		return;
	}
	err = decouple_appoint_deputy();

	guard(spinlock)(&decouple_lock);
	if (decouple_seat_of(me) != seat || seat->claim != claim)
		return;
	if (err) {
		pr_err_ratelimited("decouple: core %u has no deputy (error %d), so PID %d returns to Linux\n",
				   core, err, task_pid_nr(me));
		decouple_take_away(me);
		return;
	}
	me->thread.claim = claim;
	WRITE_ONCE(seat->place, claim);
	if (!seat->entered) {
		seat->entered = true;
		atomic_inc(&me->mm->context.decoupled);
		wake_up_all(&decouple_changed);
	}
}

/* True if current was killed or stopped. A stop waits as a signal until a thread takes it. */
static __always_inline bool must_halt(void)
{
	return unlikely(task_sigpending(current)) &&
	       (__fatal_signal_pending(current) || current->jobctl & JOBCTL_PENDING_MASK ||
		sigismember(&current->pending.signal, SIGSTOP) ||
		sigismember(&current->signal->shared_pending.signal, SIGSTOP));
}

/*
 * Linux interrupts a CPU as soon as its thread is killed or stopped. A decoupled thread runs on
 * until the deputy has its core, and may reach a system call meanwhile. That call must not begin,
 * so the trap becomes a stop just before the SYSCALL instruction.
 */
static void take_back_call(struct mk_trap_frame *frame)
{
	frame->regs.rip -= 2;
	frame->trapno = MK_TRAP_STOP;
}

/* True if the core itself takes the CPU's interrupts while current runs, like a service core. */
static bool needs_interrupts(struct mk_vcpu_state *vcpu)
{
	if (unlikely(vcpu->mk_is_crowded)) {
		if (!single_task_running())
			return true;
		vcpu->mk_is_crowded = false;
	}
	/* A profiler's timer needs the registers of the moment. */
	return decouple_is_profiled();
}

static __always_inline void await_trap(struct task_struct *me, struct mk_vcpu_state *vcpu,
				       struct decouple_seat *seat, long status)
{
	if (unlikely(status == MK_VCPU_ASIDE)) {
		decouple_stay_aside(seat);
		status = 0;
	}
	mk_user_stopped(me, vcpu, status);
}

static void run_program(struct task_struct *me, struct mk_vcpu_state *vcpu, struct decouple_seat *seat)
{
	u64 operation = needs_interrupts(vcpu) ? MK_RESUME_USER : MK_RESUME_DECOUPLED;

	await_trap(me, vcpu, seat, mk_enter_user(me, vcpu, operation));
}

/*
 * Measures the way of a trap to Linux and back, once for each seat. The program has just made a
 * system call, which has not begun. So it can make that call a few times more, without an effect.
 */
static noinline void time_way(struct task_struct *me, struct mk_vcpu_state *vcpu,
			      struct decouple_seat *seat)
{
	u64 least = U64_MAX, begin;
	unsigned int tries = 0;

	vcpu->answers = 0;
	while (vcpu->frame.trapno == MK_TRAP_SYSCALL && !me->ptrace && !needs_interrupts(vcpu) &&
	       !(read_thread_flags() & _TIF_WORK_MASK)) {
		if (tries++ == TRIES_OF_WAY) {
			WRITE_ONCE(seat->way_ticks, least);
			return;
		}
		take_back_call(&vcpu->frame);
		begin = mk_rdtsc();
		run_program(me, vcpu, seat);
		least = min(least, mk_rdtsc() - begin);
	}
}

static __always_inline void accept_trap(struct mk_vcpu_state *vcpu, struct decouple_seat *seat)
{
	if (must_halt() && vcpu->frame.trapno == MK_TRAP_SYSCALL)
		take_back_call(&vcpu->frame);
	decouple_count_trap(seat, &vcpu->frame);
}

/* Runs the program of @me until a trap, which is then in the vCPU's frame. @me holds @seat. */
static void compute(struct task_struct *me, struct mk_vcpu_state *vcpu, struct decouple_seat *seat)
{
	/* The program has chosen the number. */
	if (seat->trap_tsc)
		decouple_count_answer(seat, array_index_nospec(min(seat->call, DECOUPLE_SYSCALLS),
							       DECOUPLE_SYSCALLS + 1));
	if (likely(!need_resched()))
		me->thread.deferred_tsc = 0;
	vcpu->answers = me->thread.answers ? __pa(seat->answers) : 0;
	if (decouple_is_logged(seat)) {
		/* Linux cannot time the mapping within a resume, which is a fifth of a fault. */
		mk_apply_note(me);
		decouple_log_departure(seat);
	}
	run_program(me, vcpu, seat);
	if (unlikely(!seat->way_ticks))
		time_way(me, vcpu, seat);
	accept_trap(vcpu, seat);
	if (decouple_is_logged(seat))
		decouple_log_arrival(seat, &vcpu->frame);
}

/* The same for a thread whose traps the deputy handles. Returns on the deputy. */
static noinline void compute_remotely(struct task_struct *me, struct mk_vcpu_state *vcpu,
				      struct decouple_seat *seat)
{
	u64 begin = mk_rdtsc(), ticks;

	mk_come_home();
	ticks = mk_rdtsc() - begin;
	compute(me, vcpu, seat);
	mk_fpu_save(me);
	mk_go_away();
	ticks += mk_rdtsc() - seat->trap_tsc;
	/* The two cores' counters may differ a little. */
	WRITE_ONCE(seat->remote_ticks, seat->remote_ticks + max_t(s64, ticks, 0));
}

/* True if a system call needs decouple_system_call(), and so its registers in thread.regs. */
static bool is_special(u32 flags, unsigned int number)
{
	if (decouple_is_poll(number))
		return !(flags & (DECOUPLE_ALL_CALLS | DECOUPLE_SHARE));
	return number == __NR_sched_yield && flags & DECOUPLE_SHARE;
}

/* The calls for which is_special() can be true. */
static const bool may_be_special[NR_syscalls] = {
	[__NR_poll] = true, [__NR_ppoll] = true, [__NR_epoll_wait] = true, [__NR_epoll_pwait] = true,
	[__NR_sched_yield] = true,
};

/* Tells the answers @a of current of a call. False: current has slept, so the frame is no longer its own. */
static noinline bool announce(struct decouple_answers *a, unsigned int number, struct mk_regs *regs)
{
	unsigned long first = regs->rdi, second = regs->rsi;

	local_irq_enable();
	decouple_guard_polls(a, number, first, second);
	local_irq_disable();
	return mk_vcpu_has_regs();
}

/*
 * True if @me may skip the checks of decouple_run() after a call or fault, and holds @seat again. Its
 * registers are still in the frame, so it has neither slept nor moved, and has no new program. A
 * deputy that is out of date stops the program at its next interrupt.
 */
static __always_inline bool may_go_on(struct task_struct *me, struct mk_vcpu_state *vcpu,
				      struct decouple_seat *seat)
{
	if (unlikely(decouple_seat_of(me) != seat || me->thread.fpu.where.home != FPU_VCPU ||
		     !decouple_hold_seat(seat)))
		return false;
	if (likely(!(READ_ONCE(seat->leave) | READ_ONCE(me->thread.is_rebound)) &&
		   !vcpu->mk_is_crowded && !decouple_is_profiled()))
		return true;
	decouple_let_go(seat);
	return false;
}

/*
 * Handles the trap in the vCPU's frame; @me holds @seat. The loop is the shortest way from one call
 * or fault to the next: it does what decouple_run() would do, as long as nothing else happens.
 * A thread with a log leaves the loop after each trap, so that the others pay nothing for logs here.
 */
static noinline void serve(struct task_struct *me, struct mk_vcpu_state *vcpu, struct decouple_seat *seat)
{
	struct decouple_answers *a = me->thread.answers;
	u32 flags = seat->flags;
	/* The seat may be freed during a call. So it counts only while it is still the thread's. */
	struct decouple_seat *plain = flags & DECOUPLE_REMOTE_CALLS || seat->shares || !seat->way_ticks ||
				      me->thread.deferred_tsc || decouple_is_logged(seat) ?
				      ERR_PTR(-EBUSY) : seat;

	for (;;) {
		unsigned long number = mk_short_number(vcpu);
		bool is_undisturbed;
		long result;

		decouple_let_go(seat);
		if (likely(mk_is_short_syscall(me, vcpu))) {
			if ((unlikely(may_be_special[number]) && is_special(flags, number)) ||
			    (!decouple_is_harmless[number] && a && !announce(a, number, &vcpu->frame.regs)))
				break;
			is_undisturbed = mk_short_syscall(me, vcpu, number, &result);
			/* The call may have ended the answers. */
			if (a && unlikely(!me->thread.answers))
				return;
			if (a)
				decouple_after_call(a, number, result);
			if (unlikely(!is_undisturbed || !may_go_on(me, vcpu, plain)))
				return;
			decouple_count_answer(seat, number);
		} else if (vcpu->frame.trapno == X86_TRAP_PF) {
			if (!mk_short_fault(me, vcpu) || !may_go_on(me, vcpu, plain))
				return;
			decouple_count_answer(seat, DECOUPLE_SYSCALLS);
		} else {
			break;
		}
		await_trap(me, vcpu, seat, mk_resume_frame(me, vcpu, MK_RESUME_DECOUPLED));
		accept_trap(vcpu, seat);
	}
	mk_handle_trap();
}

/* decouple_run() for a thread that has no seat. */
static noinline bool step_aside(struct task_struct *me)
{
	if (!me->thread.answers)
		return decouple_leaves_cpu();
	local_irq_enable();
	decouple_end_answers();
	return true;
}

/* True if @me must go through enter() before it runs on @seat, which it holds. */
static bool is_unsettled(struct task_struct *me, struct decouple_seat *seat)
{
	return READ_ONCE(seat->leave) || READ_ONCE(me->thread.is_rebound) ||
	       seat->core->number != mk_cpu() || !decouple_has_deputy();
}

/**
 * decouple_run() - run the program of current, and handle its next trap
 * @me: current, which has a seat, has had one, or is on a compute core. Interrupts are off.
 *
 * Return: false if @me is to run like any other thread; interrupts have stayed off then. After
 * true the caller must look for the thread's pending work again.
 */
bool decouple_run(struct task_struct *me)
{
	struct decouple_seat *seat = decouple_seat_of(me);
	struct mk_vcpu_state *vcpu = mk_this_vcpu();
	bool is_held = seat && decouple_hold_seat(seat);

	if (unlikely(!seat)) {
		if (step_aside(me))
			return true;
		mk_come_home();
		return false;
	}
	if (unlikely(!is_held || is_unsettled(me, seat))) {
		if (is_held)
			decouple_let_go(seat);
		local_irq_enable();
		enter(me);
		return true;
	}
	if (unlikely(me->thread.answers && decouple_is_observed())) {
		decouple_let_go(seat);
		return step_aside(me);
	}
	if (unlikely(seat->shares) && !decouple_has_turn(seat)) {
		local_irq_enable();
		decouple_await_turn(seat);
		decouple_let_go(seat);
		return true;
	}
	if (unlikely(seat->flags & DECOUPLE_REMOTE_CALLS)) {
		compute_remotely(me, vcpu, seat);
	} else {
		mk_come_home();
		compute(me, vcpu, seat);
	}
	serve(me, vcpu, seat);
	return true;
}

/* This CPU is about to wait for an interrupt. */
void decouple_before_idle(void)
{
	/* The sibling of a rank leaves its interrupts and kernel threads to a deputy, too. */
	if (decouple_is_shielded(mk_cpu()) && (decouple_has_deputy() || !decouple_appoint_deputy())) {
		if (!mk_this_vcpu()->mk_is_away)
			mk_go_away();
		return;
	}
	/*
	 * If the scheduler prefers to idle, a quota has throttled the thread whose program runs on.
	 * And only the sleep of a call that the deputy executes belongs on the service core.
	 */
	if (mk_this_vcpu()->mk_aside || !cpumask_test_cpu(mk_cpu(), &decouple_occupied) ||
	    !decouple_has_deputy())
		mk_come_home();
}
