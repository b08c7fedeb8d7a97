// SPDX-License-Identifier: GPL-2.0
/*
 * The system calls for the affinity and the policy of a thread, which may be a decoupled one.
 */
#include <linux/sched/rt.h>
#include <linux/uaccess.h>
#include "binding.h"
#include "team.h"

/* A decoupled thread moves to where its new affinity says. */
long __wrap_sys_sched_setaffinity(pid_t tid, unsigned int size, unsigned long __user *mask)
{
	struct task_struct *task = decouple_get_thread(tid);
	struct team *team = task ? decouple_before_binding(task) : NULL;
	long err = __real_sys_sched_setaffinity(tid, size, mask);

	if (task) {
		decouple_after_binding(team, task, !err);
		if (!err) {
			decouple_note_binding(task);
			decouple_review_priorities(task);
		}
		put_task_struct(task);
	}
	return err;
}

/* The core of the thread @tid if that lies outside of its affinity, or -1. */
static int core_beyond_affinity(pid_t tid)
{
	struct decouple_seat *seat;
	struct task_struct *task;

	guard(rcu)();
	task = tid ? find_task_by_vpid(tid) : current;
	seat = task ? decouple_seat_of(task) : NULL;
	return seat && !decouple_is_bound_to(task, seat->core->number) ? seat->core->number : -1;
}

/* Programs rely on finding a thread's CPU in its affinity. */
long __wrap_sys_sched_getaffinity(pid_t tid, unsigned int size, unsigned long __user *mask)
{
	long bytes = __real_sys_sched_getaffinity(tid, size, mask);
	int core = core_beyond_affinity(tid);

	if (bytes > 0 && core >= 0 && copy_to_user(mask, cpumask_of(core), bytes))
		return -EFAULT;
	return bytes;
}

/* A new policy can open or close an occupied CPU to a thread, and give a decoupled thread a real-time peer. */
static long after_policy(pid_t tid, long err)
{
	struct task_struct *task;

	if (err)
		return err;
	task = decouple_get_thread(tid);
	if (task) {
		if (!decouple_seat_of(task))
			kick_process(task);
		put_task_struct(task);
	}
	decouple_review_priorities(NULL);
	return 0;
}

long __wrap_sys_sched_setscheduler(pid_t tid, int policy, struct sched_param __user *parameters)
{
	return after_policy(tid, __real_sys_sched_setscheduler(tid, policy, parameters));
}

long __wrap_sys_sched_setattr(pid_t tid, struct sched_attr __user *attributes, unsigned int flags)
{
	return after_policy(tid, __real_sys_sched_setattr(tid, attributes, flags));
}
