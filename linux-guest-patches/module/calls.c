// SPDX-License-Identifier: GPL-2.0
/*
 * The system calls that must know of compute cores. The module wraps Linux's own functions, so the
 * corrections hold for each caller: decoupled or not, and also under seccomp or a tracer.
 */
#include <linux/membarrier.h>
#include <linux/sched/signal.h>
#include <linux/uaccess.h>
#include <uapi/linux/sched/types.h>
#include "compat/wrapper.h"
#include "core/core.h"
#include "placement/placement.h"
#include "team.h"
#include "thread/thread.h"
#include "usage/usage.h"
#include "main.h"

typedef long system_call(const struct pt_regs *regs);
typedef int tracepoint_start(void);

DEFINE_WRAPPER(get_cpu_number, system_call, "__x64_sys_getcpu");
DEFINE_WRAPPER(get_affinity, system_call, "__x64_sys_sched_getaffinity");
DEFINE_WRAPPER(set_affinity, system_call, "__x64_sys_sched_setaffinity");
DEFINE_WRAPPER(set_policy, system_call, "__x64_sys_sched_setattr");
DEFINE_WRAPPER(filter_calls, system_call, "__x64_sys_seccomp");
DEFINE_WRAPPER(trace_calls, tracepoint_start, "syscall_regfunc");
DEFINE_WRAPPER(order_memory, system_call, "__x64_sys_membarrier");
DEFINE_WRAPPER(change_ldt, system_call, "__x64_sys_modify_ldt");

/* A thread has its seat from the claim on, but runs on Linux until the core is ready. */
static struct decouple_seat *entered_seat(struct task_struct *task)
{
	struct decouple_seat *seat = decouple_seat_of(task);

	return seat && READ_ONCE(seat->entered) ? seat : NULL;
}

/* Linux would name the CPU that executes the call. */
static long get_cpu_number(const struct pt_regs *regs)
{
	struct decouple_seat *seat = entered_seat(current);
	struct decouple_place *place;

	if (!seat)
		return call_wrapped(get_cpu_number)(regs);
	place = &decouple_places[seat->core->number];
	if ((regs->di && put_user(place->linux_cpu, (u32 __user *)regs->di)) ||
	    (regs->si && put_user(place->node, (u32 __user *)regs->si)))
		return -EFAULT;
	return 0;
}

static bool has_compute_cores_only(const struct cpumask *cpus)
{
	unsigned int cpu;

	for_each_cpu(cpu, cpus)
		if (READ_ONCE(decouple_cores[cpu].service))
			return false;
	return true;
}

static bool has_compute_core(const struct cpumask *cpus)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, cpus, cpu_present_mask)
		if (!READ_ONCE(decouple_cores[cpu].service))
			return true;
	return false;
}

/*
 * Takes the CPUs out of @cpus that @task could not use even if the pool had borrowed none. Only a
 * thread that @wants_cores may also have those that root has set aside.
 */
static void keep_usable(struct task_struct *task, struct cpumask *cpus, bool wants_cores)
{
	cpumask_var_t allowed;
	unsigned int cpu;

	for_each_cpu(cpu, cpus)
		if (!cpu_online(cpu) && (wants_cores ? READ_ONCE(decouple_cores[cpu].service) :
						       !decouple_is_borrowed(cpu)))
			__cpumask_clear_cpu(cpu, cpus);
	if (alloc_cpumask_var(&allowed, GFP_KERNEL)) {
		if (wants_cores)
			decouple_allowed_cores(task, allowed);
		else
			decouple_cpuset_of(task, allowed);
		cpumask_and(cpus, cpus, allowed);
		free_cpumask_var(allowed);
	}
}

/*
 * As in boot mode, a decoupled thread has only its own core until it gets another mask. Each other
 * thread sees its absent CPUs, too, so that it loses none by setting a mask that it has read.
 * False: Linux's mask is right.
 */
static bool correct_mask(struct task_struct *task, struct cpumask *cpus)
{
	struct decouple_seat *seat = entered_seat(task);

	decouple_affinity_of(task, cpus);
	if (seat && (!READ_ONCE(seat->rebound) || !cpumask_test_cpu(seat->core->number, cpus))) {
		cpumask_copy(cpus, cpumask_of(seat->core->number));
		return true;
	}
	if (task->flags & PF_KTHREAD)
		return false;
	keep_usable(task, cpus, seat || has_compute_cores_only(cpus) || decouple_is_in_job(task));
	return !cpumask_empty(cpus);
}

static long get_affinity(const struct pt_regs *regs)
{
	long size = call_wrapped(get_affinity)(regs);
	struct task_struct *task;
	cpumask_var_t cpus;

	if (size < 0 || (cpumask_empty(&decouple_absent) && cpumask_empty(&decouple_occupied)))
		return size;
	if (!zalloc_cpumask_var(&cpus, GFP_KERNEL))
		return -ENOMEM;
	task = decouple_get_thread(regs->di);
	if (task) {
		if (correct_mask(task, cpus) && copy_to_user((void __user *)regs->dx, cpus, size))
			size = -EFAULT;
		put_task_struct(task);
	}
	free_cpumask_var(cpus);
	return size;
}

/* @pass: the result of decouple_last_pass() before Linux's own call */
static long bind(struct task_struct *task, const struct pt_regs *regs, bool refused,
		 unsigned int pass)
{
	size_t size = min_t(size_t, (u32)regs->si, cpumask_size());
	struct decouple_seat *seat;
	cpumask_var_t cpus;
	long err = -EFAULT;

	/* The sibling layout takes no CPU later, and looks like a machine without SMT. */
	if (decouple_on_siblings) {
		if (!refused)
			decouple_forget_binding(task);
		return refused ? -EINVAL : 0;
	}
	/* A CPU that leaves after this look finds the new mask. */
	smp_mb();
	if (!refused && cpumask_empty(&decouple_absent) && decouple_has_left_alone(task, pass))
		return 0;
	if (!zalloc_cpumask_var(&cpus, GFP_KERNEL))
		return -ENOMEM;
	/* hwloc tries each offline CPU in each rank, so such a refusal must take no lock. */
	if (!copy_from_user(cpus, (void __user *)regs->dx, size))
		err = refused && !has_compute_core(cpus) ? -EINVAL :
							   decouple_bind(task, cpus, refused);
	free_cpumask_var(cpus);
	seat = decouple_seat_of(task);
	if (!err && seat)
		WRITE_ONCE(seat->rebound, true);
	return err;
}

static long set_affinity(const struct pt_regs *regs)
{
	struct task_struct *task = decouple_get_thread(regs->di);
	struct team *team = task ? decouple_before_binding(task) : NULL;
	unsigned int pass = decouple_last_pass();
	long err = call_wrapped(set_affinity)(regs);

	if (!task)
		return err;
	/*
	 * But for the threads excluded here, Linux checks the rights before the mask. A thread that
	 * has its number before and after the call is the one that Linux has checked.
	 */
	if ((!err || err == -EINVAL) && !(task->flags & (PF_KTHREAD | PF_NO_SETAFFINITY)) &&
	    (task == current || task_pid_vnr(task) == (pid_t)regs->di))
		err = bind(task, regs, err, pass);
	decouple_after_binding(team, task, !err);
	if (!err)
		decouple_review_priorities(task);
	put_task_struct(task);
	return err;
}

/* True for the mask that `decouple --threads all` gives a program which had all CPUs. */
static bool has_all_compute_cores(struct task_struct *task)
{
	struct decouple_core *core;

	for_each_decouple_core(core)
		if (!READ_ONCE(core->service) && !decouple_is_bound_to(task, core->number))
			return false;
	return decouple_is_in_job(task);
}

/* Linux admits a thread to SCHED_DEADLINE only with all CPUs, so such a thread gets them back. */
static long set_policy(const struct pt_regs *regs)
{
	struct sched_attr __user *wanted = (void __user *)regs->si;
	long err = call_wrapped(set_policy)(regs);
	struct task_struct *task;
	cpumask_var_t all;
	u32 policy;

	if (err != -EPERM || get_user(policy, &wanted->sched_policy) || policy != SCHED_DEADLINE ||
	    !capable(CAP_SYS_NICE))
		return err;
	task = decouple_get_thread(regs->di);
	if (!task)
		return err;
	if (has_all_compute_cores(task) && alloc_cpumask_var(&all, GFP_KERNEL)) {
		cpumask_copy(all, cpu_possible_mask);
		err = decouple_bind(task, all, false) ?: call_wrapped(set_policy)(regs);
		free_cpumask_var(all);
	}
	put_task_struct(task);
	return err;
}

/* A thread can give all threads of its process a filter, which must see each of their calls. */
static long filter_calls(const struct pt_regs *regs)
{
	long result = call_wrapped(filter_calls)(regs);

	decouple_review_local_calls();
	return result;
}

/* A tracepoint of system calls is switched on, and must see each later call of each thread. */
static int trace_calls(void)
{
	int err = call_wrapped(trace_calls)();

	decouple_review_local_calls();
	return err;
}

static bool is_any(struct mm_struct *mm)
{
	return true;
}

static bool is_registered(struct mm_struct *mm)
{
	return atomic_read(&mm->membarrier_state) & MEMBARRIER_STATE_GLOBAL_EXPEDITED;
}

static bool is_own(struct mm_struct *mm)
{
	return mm == current->mm;
}

/* Linux's membarrier() reaches only Linux's CPUs. */
static long order_memory(const struct pt_regs *regs)
{
	switch ((int)regs->di) {
	case MEMBARRIER_CMD_GLOBAL:
		decouple_restart_sequences(is_any);
		break;
	case MEMBARRIER_CMD_GLOBAL_EXPEDITED:
		decouple_restart_sequences(is_registered);
		break;
	case MEMBARRIER_CMD_PRIVATE_EXPEDITED:
	case MEMBARRIER_CMD_PRIVATE_EXPEDITED_SYNC_CORE:
	case MEMBARRIER_CMD_PRIVATE_EXPEDITED_RSEQ:
		decouple_restart_sequences(is_own);
		break;
	}
	return call_wrapped(order_memory)(regs);
}

/* Threads that restart take a new copy of the table to their cores. Odd functions write. */
static long change_ldt(const struct pt_regs *regs)
{
	long result = call_wrapped(change_ldt)(regs);

	if (regs->di & 1)
		decouple_restart_sequences(is_own);
	return result;
}

void decouple_wrap_calls(void)
{
	if (IS_ENABLED(CONFIG_MODIFY_LDT_SYSCALL))
		wrap(change_ldt);
	wrap(get_cpu_number);
	if (!decouple_on_siblings) {
		wrap(get_affinity);
		wrap(set_policy);
	}
	wrap(set_affinity);
	wrap(filter_calls);
	wrap(trace_calls);
	wrap(order_memory);
}

/* To call when the wrappers have begun to run. */
void decouple_note_wrapped_calls(void)
{
	decouple_sees_filters = is_wrapped(filter_calls);
}
