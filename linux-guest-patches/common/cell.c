// SPDX-License-Identifier: GPL-2.0
/*
 * Cells. A cell is an open file that is tied to a cgroup. The threads of that cgroup see and get
 * only the cores that the file has reserved, and no other thread gets these cores.
 */
#include <linux/capability.h>
#include <linux/cgroup.h>
#include <linux/uaccess.h>
#include "decouple.h"

/* The open files that are cells. decouple_lock guards the list. */
static LIST_HEAD(cells);

/**
 * decouple_cell_of() - the cell that a thread is in
 * @task: the thread. decouple_lock is held.
 *
 * Return: the cell's file, or NULL.
 */
struct decouple_file *decouple_cell_of(struct task_struct *task)
{
	struct decouple_file *cell, *found = NULL;

	lockdep_assert_held(&decouple_lock);
	rcu_read_lock();
	list_for_each_entry(cell, &cells, cells)
		if (task_under_cgroup_hierarchy(task, cell->cgroup))
			found = cell;
	rcu_read_unlock();
	return found;
}

/* True if @core is a compute core for current. A thread in a cell sees the cell's cores only. */
bool decouple_is_visible(struct decouple_core *core)
{
	struct decouple_file *cell;
	bool visible;

	spin_lock(&decouple_lock);
	cell = decouple_cell_of(current);
	visible = !core->service && (!cell || core->reserved == cell);
	spin_unlock(&decouple_lock);
	return visible;
}

/* A thread is in at most one cell, so the cgroups of two cells must be apart. */
static bool overlaps_a_cell(struct cgroup *cgroup)
{
	struct decouple_file *cell;

	list_for_each_entry(cell, &cells, cells)
		if (cgroup_is_descendant(cgroup, cell->cgroup) ||
		    cgroup_is_descendant(cell->cgroup, cgroup))
			return true;
	return false;
}

long decouple_make_cell(struct decouple_file *file, struct decouple_cell __user *user)
{
	struct decouple_cell request;
	struct cgroup *cgroup;
	int err = 0;

	if (!capable(CAP_SYS_ADMIN))
		return -EPERM;
	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.flags)
		return -EINVAL;
	cgroup = cgroup_get_from_fd(request.cgroup);
	if (IS_ERR(cgroup))
		return PTR_ERR(cgroup);

	spin_lock(&decouple_lock);
	if (file->cgroup || overlaps_a_cell(cgroup)) {
		err = -EBUSY;
	} else {
		file->cgroup = cgroup;
		list_add(&file->cells, &cells);
	}
	spin_unlock(&decouple_lock);
	if (err)
		cgroup_put(cgroup);
	return err;
}

/* Called at the last close of @file, which has no cores any more. */
void decouple_end_cell(struct decouple_file *file)
{
	if (!file->cgroup)
		return;
	spin_lock(&decouple_lock);
	list_del(&file->cells);
	spin_unlock(&decouple_lock);
	cgroup_put(file->cgroup);
}
