// SPDX-License-Identifier: GPL-2.0
/*
 * A context that lingers keeps its CPU, and waits there by MWAIT. It takes nothing from the CPU's
 * sibling, and the next trap needs neither an interrupt nor the scheduler.
 *
 * But the CPU keeps its tick. So a context lingers until the first interrupt after twice the
 * pauses that its thread has lately made between traps, and then sleeps.
 */
#include <linux/jiffies.h>
#include <linux/rcupdate.h>
#include <linux/sched/isolation.h>
#include <linux/sched/signal.h>
#include <linux/sched/stat.h>
#include <asm/segment.h>
#include "core/core.h"
#include "counters/counters.h"
#include "steer/steer.h"
#include "thread.h"

/* The ticks of a longer pause would take more time from the thread than a wake does. */
#define LONGEST_PAUSE_MS	125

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
	t->may_linger = is_free && decouple_has_mwait() && housekeeping_cpu(cpu, HK_TYPE_TICK) &&
			current->prio >= MAX_RT_PRIO && !decouple_has_cpu_timer(current) &&
			!decouple_has_events(current);
}

/* The thread has computed for so many ticks of the TSC. One long pause does not make a habit. */
void decouple_note_pause(struct decouple_thread *t, u64 ticks)
{
	if (ticks > (u64)LONGEST_PAUSE_MS * tsc_khz) {
		t->patience = 0;
		t->long_pause = 0;
		return;
	}
	t->patience = max(t->patience - t->patience / 8, 2 * min(ticks, t->long_pause));
	t->long_pause = max(t->long_pause - t->long_pause / 8, ticks);
}

/* Returns after a store to the state's cache line, or after an interrupt. */
static __always_inline void await_store(struct mk_decoupled_frame *frame)
{
	static const u16 selector = __KERNEL_DS;

	/* Linux's tracing of the interrupt flag would not see the STI, so it must see neither change. */
	raw_local_irq_disable();
	asm volatile("monitor" : : "a" (&frame->state), "c" (0), "d" (0) : "memory");
	/*
	 * As in Linux's idle loop, VERW keeps the store buffer's content from the sibling (MSBDS,
	 * TSA). No interrupt comes between STI and the next instruction.
	 */
	if (!decouple_has_trapped(frame) && !need_resched())
		asm volatile("verw %0; sti; mwait" : : "m" (selector), "a" (0), "c" (0)
			     : "cc", "memory");
	raw_local_irq_enable();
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
 * The scheduler charges current for this time.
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
		/* Without a tick the cause was mostly the core, which has taken the frame. */
		if (READ_ONCE(current->stime) != system_ns) {
			system_ns = decouple_convert_ticks(t, system_ns);
			cond_resched_tasks_rcu_qs();
			decouple_review_lingering(t);
			if (!t->may_linger || rdtsc() - begin > t->patience)
				break;
		}
		if (decouple_has_trapped(frame))
			return true;
	}
	return decouple_has_trapped(frame);
}
