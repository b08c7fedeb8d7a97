// SPDX-License-Identifier: GPL-2.0
/*
 * The processor time of decoupled threads. No tick sees a thread on its core, so the thread's
 * context does the tick's work: it charges the time, and lets Linux check the CPU timers.
 * While the context sleeps, the monitor charges the time.
 */
#include <linux/kernel_stat.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include "compat/warnings.h"
#include "core/core.h"
#include "usage/usage.h"
#include "thread.h"

/* These functions write to the present CPU's counters, as the tick does. */
static void charge_cgroup(struct task_struct *task, u64 ns)
{
	struct cgroup *group;

	rcu_read_lock();
	group = task_dfl_cgroup(task);
	if (cgroup_parent(group)) {
		call_hidden(__cgroup_account_cputime)(group, ns);
		call_hidden(__cgroup_account_cputime_field)(group, CPUTIME_USER, ns);
	}
	rcu_read_unlock();
}

#ifdef CONFIG_CGROUP_CPUACCT
/* A group of the controller cpuacct, which only version 1 has. Linux has no header for it. */
struct accounted {
	struct cgroup_subsys_state css;
	u64 __percpu *usage;
	struct kernel_cpustat __percpu *times;
};

static bool knows_cpuacct;

/* The root group shares its times with /proc/stat. That proves the layout, whatever the kernel. */
void decouple_account_init(void)
{
	struct accounted *root;

	rcu_read_lock();
	root = container_of(task_css(&init_task, cpuacct_cgrp_id), struct accounted, css);
	knows_cpuacct = root->times == &kernel_cpustat;
	rcu_read_unlock();
	if (!knows_cpuacct && !cgroup_subsys_on_dfl(cpuacct_cgrp_subsys))
		decouple_note_loss(decouple_private_row("__cgroup_account_cputime"),
				   " for cpuacct, whose layout is unknown");
	else if (!knows_cpuacct)
		decouple_warn("do not mount cpuacct: it has an unknown layout\n");
}

static void charge_cpuacct(struct task_struct *task, u64 ns)
{
	struct cgroup_subsys_state *css;
	struct accounted *group;

	rcu_read_lock();
	for (css = task_css(task, cpuacct_cgrp_id); css && knows_cpuacct; css = css->parent) {
		group = container_of(css, struct accounted, css);
		__this_cpu_add(*group->usage, ns);
		if (css->parent)
			__this_cpu_add(group->times->cpustat[CPUTIME_USER], ns);
	}
	rcu_read_unlock();
}
#else
void decouple_account_init(void)
{
}

static void charge_cpuacct(struct task_struct *task, u64 ns)
{
}
#endif

/* The tick adds to the same fields. So interrupts are off, and @task is current or cannot wake. */
static void charge(struct task_struct *task, struct decouple_seat *seat, u64 ticks)
{
	u64 ns = mk_ticks_to_ns(ticks);

	task->utime += ns;
	task->se.sum_exec_runtime += ns;
	account_group_user_time(task, ns);
	account_group_exec_runtime(task, ns);
	charge_cgroup(task, ns);
	charge_cpuacct(task, ns);
	decouple_count_busy(task, seat->core->number, ns);
}

/*
 * Linux has charged the time in which the context polled, but as system time, and by whole ticks.
 * The thread computed meanwhile, so that time becomes user time.
 */
static void convert_polled(struct decouple_thread *t)
{
	u64 ns = mk_ticks_to_ns(t->polled);

	if (!decouple_on_siblings)
		decouple_count_busy(current, t->seat->core->number, ns);
	t->polled = 0;
	t->polled_ns += ns;
	ns = min(t->polled_ns, current->stime - t->system_ns);
	t->polled_ns = min_t(u64, t->polled_ns - ns, 2 * TICK_NSEC);
	current->stime -= ns;
	current->utime += ns;
	account_group_system_time(current, -ns);
	account_group_user_time(current, ns);
	t->system_ns = current->stime;
}

/* Charges current for the time that it has spent on its core since the last call. */
void decouple_charge(struct decouple_thread *t)
{
	local_irq_disable();
	if (t->uncharged)
		charge(current, t->seat, t->uncharged);
	convert_polled(t);
	local_irq_enable();
	t->uncharged = 0;
}

/*
 * Turns up to @ns of the system time of current's cgroup into user time. The thread may have
 * changed its group since the tick, and Linux divides by zero if a group's time wraps around.
 */
static void convert_in_cgroup(u64 ns)
{
	struct cgroup *group;

	rcu_read_lock();
	group = task_dfl_cgroup(current);
	if (cgroup_parent(group)) {
		ns = min(ns, this_cpu_ptr(group->rstat_base_cpu)->bstat.cputime.stime);
		call_hidden(__cgroup_account_cputime_field)(group, CPUTIME_SYSTEM, -ns);
		call_hidden(__cgroup_account_cputime_field)(group, CPUTIME_USER, ns);
	}
	rcu_read_unlock();
}

/*
 * Ticks have met the lingering context of current, and have raised its system time from @since_ns
 * on. The thread computed meanwhile, so that time becomes user time. Returns the system time.
 */
u64 decouple_convert_ticks(struct decouple_thread *t, u64 since_ns)
{
	u64 ns;

	local_irq_disable();
	ns = current->stime - since_ns;
	current->stime = since_ns;
	current->utime += ns;
	account_group_system_time(current, -ns);
	account_group_user_time(current, ns);
	convert_in_cgroup(ns);
	decouple_count_idle(ns);
	decouple_count_busy(current, t->seat->core->number, ns);
	local_irq_enable();
	return since_ns;
}

/* Charges the thread of @seat if its context sleeps. The thread keeps the seat meanwhile. */
void decouple_charge_sleeper(struct decouple_seat *seat)
{
	u64 until = READ_ONCE(seat->charged_until), now = rdtsc();
	unsigned long flags;

	/* A thread that has just trapped has computed until then. */
	if (until && decouple_has_trapped(seat->frame))
		now = READ_ONCE(seat->frame->trap_tsc);
	if (!until || (s64)(now - until) <= 0)
		return;
	raw_spin_lock_irqsave(&seat->task->pi_lock, flags);
	if (!task_is_running(seat->task) && !READ_ONCE(seat->task->on_cpu) &&
	    try_cmpxchg(&seat->charged_until, &until, now))
		charge(seat->task, seat, now - until);
	raw_spin_unlock_irqrestore(&seat->task->pi_lock, flags);
}

/* Charges all threads whose contexts sleep. */
void decouple_charge_all(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core)
		decouple_charge_sleeper(seat);
	spin_unlock(&decouple_lock);
}

/* True if the context of @task must wake at every tick. */
bool decouple_has_cpu_timer(struct task_struct *task)
{
	unsigned int i;

	for (i = 0; i < CPUCLOCK_MAX; i++)
		if (READ_ONCE(task->posix_cputimers.bases[i].nextevt) != U64_MAX)
			return true;
	return READ_ONCE(task->signal->posix_cputimers.timers_active);
}

/*
 * True if a CPU timer is due. Linux sends its signal on the thread's way to user mode. A check
 * advances a timer by only one interval, so more checks than ticks would flood the thread.
 */
bool decouple_cpu_timer_due(struct decouple_thread *t)
{
	unsigned long now = jiffies;

	if (t->timers_checked == now)
		return false;
	t->timers_checked = now;
	local_irq_disable();
	call_hidden(run_posix_cpu_timers)();
	local_irq_enable();
	return current->posix_cputimers_work.scheduled;
}
