// SPDX-License-Identifier: GPL-2.0
/*
 * The processor time of decoupled threads. No tick sees a thread on its core, so the thread's
 * context does the tick's work: it charges the time, and lets Linux check the CPU timers.
 */
#include <linux/kernel_stat.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include "thread.h"

static void charge_own_cgroup(u64 ns)
{
	struct cgroup *group;

	if (!has_hidden(__cgroup_account_cputime) || !has_hidden(__cgroup_account_cputime_field))
		return;
	/* These functions write to the present CPU's counters, as the tick does. */
	local_irq_disable();
	rcu_read_lock();
	group = task_dfl_cgroup(current);
	if (cgroup_parent(group)) {
		call_hidden(__cgroup_account_cputime)(group, ns);
		call_hidden(__cgroup_account_cputime_field)(group, CPUTIME_USER, ns);
	}
	rcu_read_unlock();
	local_irq_enable();
}

/* Charges current for the time that it has spent on its core since the last call. */
void decouple_charge(struct decouple_thread *t)
{
	u64 ns = mk_ticks_to_ns(t->uncharged);

	t->uncharged = 0;
	/* The tick adds to the same fields. */
	local_irq_disable();
	current->utime += ns;
	current->se.sum_exec_runtime += ns;
	local_irq_enable();
	account_group_user_time(current, ns);
	account_group_exec_runtime(current, ns);
	charge_own_cgroup(ns);
}

/* The longest sleep of the context, in ticks. With a CPU timer it wakes at every tick. */
long decouple_longest_sleep(void)
{
	struct posix_cputimers *own = &current->posix_cputimers;
	unsigned int i;

	if (READ_ONCE(current->signal->posix_cputimers.timers_active))
		return 1;
	for (i = 0; i < CPUCLOCK_MAX; i++)
		if (own->bases[i].nextevt != U64_MAX)
			return 1;
	return HZ / 10;
}

/* True if a CPU timer is due. Linux sends its signal on the thread's way to user mode. */
bool decouple_cpu_timer_due(void)
{
	if (!has_hidden(run_posix_cpu_timers))
		return false;
	local_irq_disable();
	call_hidden(run_posix_cpu_timers)();
	local_irq_enable();
	return current->posix_cputimers_work.scheduled;
}
