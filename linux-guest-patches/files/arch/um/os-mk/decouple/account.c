// SPDX-License-Identifier: GPL-2.0
/*
 * The counters of a core's traps (account.h), for sysfs, for tracers and for a job's log.
 */
#include <linux/sysfs.h>
#include "account.h"

#define CREATE_TRACE_POINTS
#include "trace.h"

/* A line for each cause that has disturbed the present or last threads of the core of @first. */
ssize_t decouple_show_interruptions(struct decouple_seat *first, char *buf)
{
	u64 reclaims = READ_ONCE(first->reclaims), samples = READ_ONCE(first->samples);
	u64 crowdings = READ_ONCE(first->crowdings), bindings = READ_ONCE(first->bindings);
	ssize_t len = 0;

	if (reclaims)
		len += sysfs_emit_at(buf, len, "reclaim %llu\n", reclaims);
	if (samples)
		len += sysfs_emit_at(buf, len, "profiler %llu\n", samples);
	if (crowdings)
		len += sysfs_emit_at(buf, len, "cpuset %llu\n", crowdings);
	if (bindings)
		len += sysfs_emit_at(buf, len, "binding %llu\n", bindings);
	return len;
}

/* The time that the present thread of @core has lost; 0 for -1. decouple_lock is held. */
u64 decouple_delay_ns(int core)
{
	struct decouple_seat *seat = core < 0 ? NULL : decouple_cores[core].seats;
	struct decouple_stats *stats;

	/* The counters of a shared core do not tell whose traps they are. */
	if (!seat || seat->shares)
		return 0;
	stats = &seat->core->stats;
	return mk_ticks_to_ns(READ_ONCE(seat->remote_ticks) + READ_ONCE(seat->way_ticks) *
			      (stats->syscalls + stats->faults + stats->traps));
}

void decouple_trace_trap(struct decouple_seat *seat, struct mk_trap_frame *frame)
{
	trace_decouple_trap(seat->core->number, frame,
			    frame->trapno == MK_TRAP_SYSCALL ? seat->call : -1);
}

void decouple_trace_answer(struct decouple_seat *seat, u64 ticks)
{
	trace_decouple_answer(seat->core->number, PT_REGS_AX(current_pt_regs()), mk_ticks_to_ns(ticks));
}

/* Linux sees neither a trap's way in nor its way out, so each gets half of their known sum. */
void decouple_log_arrival(struct decouple_seat *seat, struct mk_trap_frame *frame)
{
	decouple_log_trap(seat, frame, seat->call, seat->trap_tsc - seat->way_ticks / 2);
}

void decouple_log_departure(struct decouple_seat *seat)
{
	unsigned long sp = mk_vcpu_has_regs() ? mk_this_vcpu()->frame.regs.rsp :
						PT_REGS_SP(&current->thread.regs);

	decouple_log_resume(seat, sp, seat->way_ticks / 2);
}

/* current has flushed @mm since @begin. */
void decouple_log_flushes(struct mm_struct *mm, u64 begin)
{
	struct decouple_seat *seat;
	unsigned int cpu;

	guard(rcu)();
	for_each_cpu_and(cpu, mm_cpumask(mm), &decouple_occupied)
		for_each_decouple_seat_of(seat, &decouple_cores[cpu])
			if (decouple_is_logged(seat))
				decouple_log_flush(seat, mm, begin);
}
