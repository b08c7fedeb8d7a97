// SPDX-License-Identifier: GPL-2.0
/*
 * The periodic work for all decoupled threads. It runs on one CPU, if possible beside no such
 * thread. So the contexts on all other CPUs can sleep for as long as their threads compute.
 */
#include <linux/module.h>
#include <linux/pm_qos.h>
#include <linux/workqueue.h>
#include "compat/hook.h"
#include "core/core.h"
#include "counters/counters.h"
#include "memory/memory.h"
#include "placement/placement.h"
#include "steer/steer.h"
#include "team.h"
#include "thread/thread.h"
#include "usage/usage.h"
#include "main.h"

/* The limits of a thread are read again in one of so many rounds. */
#define ROUNDS_PER_REVIEW	10

static int latency_us = 20;
module_param(latency_us, int, 0644);
MODULE_PARM_DESC(latency_us, "longest wake-up of an idle CPU while threads are decoupled; -1: any");

static struct pm_qos_request latency;

/* With siblings, a monitor that has not begun a round for so many periods is late. */
#define LATE_ROUNDS	3

static void look(struct work_struct *work);
static void rescue(struct work_struct *work);
static DECLARE_DELAYED_WORK(monitor, look);
static DECLARE_DELAYED_WORK(watchdog, rescue);
/* The watchdog is bound to no CPU, so it does not wait where the monitor waits. NULL: no watchdog. */
static struct workqueue_struct *unbound;

/* Wakes each context that has got a reason to look at its core since it went to sleep. */
static void wake_contexts(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core) {
		decouple_put_off_scans(seat);
		if (!decouple_runs(seat))
			continue;
		decouple_check_life(seat);
		if (!decouple_has_core(seat) || decouple_has_cpu_timer(seat->task) ||
		    decouple_sample_period(seat->task))
			rcuwait_wake_up(&seat->wait);
	}
	spin_unlock(&decouple_lock);
}

static const char *broken_limit(struct task_struct *task, struct decouple_seat *seat)
{
	static struct cpumask cpuset;
	unsigned int cpu = seat->core->number;

	if (READ_ONCE(seat->core->service))
		return "SMT is switched off";
	switch (decouple_check_limits(task)) {
	case -EDQUOT:
		return "it has a quota (cpu.max)";
	case -ENOLINK:
		return "the module has lost a hook";
	case -ETIME:
		return "it has a budget of real time";
	}
	decouple_cpuset_of(task, &cpuset);
	if (READ_ONCE(seat->granted) || cpumask_test_cpu(cpu, &cpuset) ||
	    cpumask_test_cpu(decouple_places[cpu].linux_cpu, &cpuset))
		return NULL;
	return "its cpuset has lost the core";
}

/* Sends a thread back to Linux if it has got a limit that only Linux can enforce. */
static void review_limits(struct decouple_seat *seat)
{
	struct task_struct *task;
	const char *reason;

	spin_lock(&decouple_lock);
	task = seat->entered ? get_task_struct(seat->task) : NULL;
	spin_unlock(&decouple_lock);
	if (!task)
		return;
	reason = broken_limit(task, seat);
	if (reason) {
		pr_info_ratelimited("decouple: %s[%d] leaves its core: %s\n",
				    decouple_name_of(task), task_pid_nr(task), reason);
		decouple_displace(task, seat, false);
	}
	put_task_struct(task);
}

static void look(struct work_struct *work)
{
	bool is_occupied = !cpumask_empty(&decouple_occupied), any_waits, has_job;
	bool has_fault = !decouple_has_needed_hooks();
	struct decouple_core *core;
	struct decouple_seat *seat;
	static unsigned int round;

	/* A call after a long computation would otherwise wait for a CPU in deep sleep. */
	cpu_latency_qos_update_request(&latency, is_occupied ? max(READ_ONCE(latency_us), -1) :
							       PM_QOS_DEFAULT_VALUE);
	decouple_charge_all();
	decouple_review_local_calls();
	decouple_review_answers();
	decouple_review_futexes();
	decouple_review_steering();
	decouple_review_ids();
	decouple_review_sleepers();
	wake_contexts();
	for_each_decouple_seat(seat, core)
		decouple_review_registers(seat);
	if (++round % ROUNDS_PER_REVIEW == 0)
		decouple_obey_smt();
	for_each_decouple_seat(seat, core)
		if ((round + core->number) % ROUNDS_PER_REVIEW == 0 || READ_ONCE(core->service) ||
		    has_fault)
			review_limits(seat);
	any_waits = decouple_review_teams();
	has_job = decouple_review_jobs() || is_occupied || any_waits;
	decouple_review_events(has_job);
	if (has_job)
		decouple_monitor();
}

/* A real-time task may have taken the CPU on which the monitor waits. */
static void rescue(struct work_struct *work)
{
	if (cpumask_empty(&decouple_occupied))
		return;
	decouple_open_quiet_cpus();
	mod_delayed_work_on(decouple_housekeeper(), system_long_wq, &monitor, 0);
	queue_delayed_work(unbound, &watchdog, msecs_to_jiffies(LATE_ROUNDS * DECOUPLE_ROUND_MS));
}

/* Starts the rounds. They end when no thread has or wants a core, and no job runs. */
void decouple_monitor(void)
{
	unsigned long period = msecs_to_jiffies(DECOUPLE_ROUND_MS);

	if (queue_delayed_work_on(decouple_housekeeper(), system_long_wq, &monitor, period) && unbound)
		mod_delayed_work(unbound, &watchdog, LATE_ROUNDS * period);
}

/* Returns 0 or -ENOMEM. decouple_monitor_exit() must follow in both cases. */
int decouple_monitor_init(void)
{
	cpu_latency_qos_add_request(&latency, PM_QOS_DEFAULT_VALUE);
	if (!decouple_on_siblings)
		return 0;
	unbound = alloc_workqueue("decouple", WQ_UNBOUND, 1);
	return unbound ? 0 : -ENOMEM;
}

/* No core is occupied, so the watchdog starts no round any more. */
void decouple_monitor_exit(void)
{
	cancel_delayed_work_sync(&watchdog);
	cancel_delayed_work_sync(&monitor);
	/* The last round may have started the watchdog again. */
	cancel_delayed_work_sync(&watchdog);
	decouple_futex_exit();
	if (unbound)
		destroy_workqueue(unbound);
	cpu_latency_qos_remove_request(&latency);
}
