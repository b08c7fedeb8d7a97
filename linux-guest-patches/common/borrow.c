// SPDX-License-Identifier: GPL-2.0
/*
 * A thread for which no user waits lends its core to one that asks for it. For example, the program
 * of `decouple -c 5 sh -c 'postprocess &'` must not keep the next `decouple -c 5` from its core.
 */
#include <linux/sched/task.h>
#include "job.h"

/*
 * True if the thread of @core would give way to @task: it cannot run, has slept for long, or has
 * outlived its command, so that no user waits for it. The manager of cells moves their threads
 * itself, and a core that threads share is not lent. decouple_lock is held.
 */
bool decouple_lends(struct decouple_core *core, struct task_struct *task)
{
	struct task_struct *occupant = decouple_occupant(core);

	if (core->taken != 1 || decouple_is_halted(task) || decouple_cell_of(occupant))
		return false;
	return decouple_is_halted(occupant) || (core->rests && !same_thread_group(occupant, task)) ||
	       (decouple_has_outlived(occupant) && !decouple_has_outlived(task));
}

/* A free core for @task; else one that would be lent; else NULL. */
static struct decouple_core *find_core(struct task_struct *task, int wanted,
				       struct decouple_file *file, const struct cpumask *allowed)
{
	struct decouple_core *core, *found = NULL;

	for_each_decouple_core(core) {
		if (core->service || (wanted >= 0 && core->number != wanted) ||
		    !cpumask_test_cpu(core->number, allowed) ||
		    decouple_reserved_for_others(core, task, file))
			continue;
		if (!core->taken)
			return core;
		if (decouple_lends(core, task))
			found = core;
	}
	return found;
}

/*
 * Brings the thread of @core back to Linux if it has outlived its command. The thread does not
 * take that core back: its job's watcher looks for a free one.
 */
void decouple_reclaim(struct decouple_core *core)
{
	struct task_struct *task;

	spin_lock(&decouple_lock);
	task = decouple_occupant(core);
	if (core->taken == 1 && decouple_has_outlived(task) && !decouple_cell_of(task))
		get_task_struct(task);
	else
		task = NULL;
	spin_unlock(&decouple_lock);
	if (task) {
		decouple_bring_back(task);
		put_task_struct(task);
	}
}

/**
 * decouple_borrow() - to call before a claim: a thread that lends its core gives way if necessary
 * @task: the thread that wants a core
 * @wanted: the core, or DECOUPLE_CORE_ANY
 * @file: as for decouple_claim()
 * @allowed: as for decouple_claim()
 *
 * Return: true if a core was free, or a thread was asked to give way. Another caller may still get
 * that core first, and a further try may then find another one.
 */
bool decouple_borrow(struct task_struct *task, int wanted, struct decouple_file *file,
		     const struct cpumask *allowed)
{
	struct task_struct *lender;
	struct decouple_core *core;

	spin_lock(&decouple_lock);
	core = decouple_seat_of(task) ? NULL : find_core(task, wanted, file, allowed);
	lender = core && core->taken ? get_task_struct(decouple_occupant(core)) : NULL;
	spin_unlock(&decouple_lock);
	if (lender) {
		if (decouple_is_halted(lender) || READ_ONCE(core->rests))
			decouple_displace(lender, core->seats, true);
		else
			decouple_reclaim(core);
		put_task_struct(lender);
	}
	return core;
}
