// SPDX-License-Identifier: GPL-2.0
/*
 * A context that lingers keeps its CPU, and waits there by MWAIT. It takes nothing from the CPU's
 * sibling, and the next trap needs neither an interrupt nor the scheduler.
 *
 * But the CPU keeps its timer tick. So a context lingers until the first interrupt after twice the
 * pauses that its thread has lately made between traps, and then sleeps.
 *
 * Invariant: a context is in MWAIT only while no other task can run on its CPU. The scheduler does
 * not interrupt a CPU for a task that would have to wait for its turn anyway. So each wakeup looks
 * for a lingering context on the woken task's CPU, and interrupts it.
 */
#include <linux/jiffies.h>
#include <linux/module.h>
#include <linux/rcupdate.h>
#include <linux/sched/isolation.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/segment.h>
#include "core/core.h"
#include "counters/counters.h"
#include "steer/steer.h"
#include "thread.h"

/* The timer interrupts of a longer pause would take more time from the thread than a wake does. */
#define LONGEST_PAUSE_MS	125

static bool lingering = true;
module_param(lingering, bool, 0644);
MODULE_PARM_DESC(lingering, "a Linux context waits for its thread's next trap by MWAIT");

/* The context that is in MWAIT on this CPU, or on its way there; or NULL. */
static DEFINE_PER_CPU(struct task_struct *, lingerers);

/* True if Linux prepares a CPU for idleness in a way that a context cannot. */
static bool needs_idle_task(void)
{
#ifdef X86_BUG_SMT_RSB
	/* A stopped hardware thread leaves its return predictions to a sibling, which may be Linux's. */
	if (boot_cpu_has_bug(X86_BUG_SMT_RSB) && !decouple_on_siblings)
		return true;
#endif
	/* This kind of IBRS slows the sibling down. Only Linux's idle loop switches it off. */
	return cpu_feature_enabled(X86_FEATURE_KERNEL_IBRS);
}

/* Decides whether current may linger on its present CPU, until it next sleeps or has a tick. */
void decouple_review_lingering(struct decouple_thread *t)
{
	unsigned int cpu = raw_smp_processor_id();
	bool is_free;

	/* The scheduler takes the CPU for busy, so no other work may need the CPU. */
	if (decouple_on_siblings)
		is_free = cpu == decouple_places[t->seat->core->number].linux_cpu &&
			  !decouple_has_overflow();
	else
		is_free = cpumask_weight(&decouple_occupied) <= num_online_cpus();
	/* Only the tick ends a wait for which another CPU has no interrupt. */
	t->may_linger = is_free && READ_ONCE(lingering) && decouple_has_mwait() &&
			!needs_idle_task() && housekeeping_cpu(cpu, HK_TYPE_TICK) &&
			current->prio >= MAX_RT_PRIO && !decouple_has_cpu_timer(current) &&
			!decouple_has_events(current);
}

/* The thread has computed for so many cycles. The timeout grows only after two long pauses. */
void decouple_note_pause(struct decouple_thread *t, u64 cycles)
{
	if (cycles > (u64)LONGEST_PAUSE_MS * tsc_khz) {
		t->linger_timeout = 0;
		t->long_pause = 0;
		return;
	}
	t->linger_timeout = max(t->linger_timeout - t->linger_timeout / 8,
				2 * min(cycles, t->long_pause));
	t->long_pause = max(t->long_pause - t->long_pause / 8, cycles);
}

/* The scheduler has put @task into the queue of a CPU, and holds the lock of that queue. */
void decouple_note_wakeup(struct task_struct *task)
{
	struct task_struct *lingerer;

	if (cpumask_empty(&decouple_occupied))
		return;
	/* Either the context sees the longer queue, or this CPU sees the context. */
	smp_mb();
	lingerer = READ_ONCE(per_cpu(lingerers, task_cpu(task)));
	if (lingerer)
		kick_process(lingerer);
}

/* Returns after a store to the state's cache line, or after an interrupt. */
static __always_inline void await_store(struct mk_decoupled_frame *frame)
{
	static const u16 selector = __KERNEL_DS;
	struct task_struct **lingerer;

	/* Linux's tracing of the interrupt flag would not see the STI, so it must see neither change. */
	raw_local_irq_disable();
	lingerer = raw_cpu_ptr(&lingerers);
	/* See decouple_note_wakeup(). */
	smp_store_mb(*lingerer, current);
	/*
	 * The order is that of Linux's mwait_idle_with_hints(). VERW keeps the store buffer's content
	 * from the sibling (MSBDS, TSA). It comes before MONITOR, because it disarms the monitor on
	 * Zen 3 and 4. No interrupt comes between STI and the next instruction.
	 */
	asm volatile("verw %0" : : "m" (selector) : "cc", "memory");
	asm volatile("monitor" : : "a" (&frame->state), "c" (0), "d" (0) : "memory");
	if (!decouple_has_trapped(frame) && !need_resched() && single_task_running())
		asm volatile("sti; mwait" : : "a" (0), "c" (0) : "memory");
	raw_local_irq_enable();
	/* The interrupt may have preempted current, and another context may linger there now. */
	cmpxchg(lingerer, current, NULL);
}

static __always_inline bool is_wanted_elsewhere(struct decouple_thread *t)
{
	return need_resched() || signal_pending(current) || !single_task_running() ||
	       READ_ONCE(t->seat->leave);
}

/**
 * decouple_linger() - wait for the trap of current without sleeping
 * @t: the context of current, which may linger
 * @begin: the TSC at which the core has got the frame
 *
 * The scheduler charges current for this time, except while another task has the CPU.
 *
 * Return: true if the thread has trapped, and false if the context must sleep.
 */
bool decouple_linger(struct decouple_thread *t, u64 begin)
{
	struct mk_decoupled_frame *frame = t->seat->frame;
	u64 system_ns = READ_ONCE(current->stime);

	decouple_unlock_vma(t);
	while (!is_wanted_elsewhere(t)) {
		await_store(frame);
		t->seat->linger_rounds++;
		/* Without a tick the cause was mostly the core, which has taken the frame. */
		if (READ_ONCE(current->stime) != system_ns) {
			system_ns = decouple_convert_ticks(t, system_ns);
			cond_resched_tasks_rcu_qs();
			decouple_review_lingering(t);
			if (!t->may_linger || rdtsc() - begin > t->linger_timeout)
				break;
		}
		if (decouple_has_trapped(frame))
			return true;
	}
	return decouple_has_trapped(frame);
}
