// SPDX-License-Identifier: GPL-2.0
/*
 * Who may open /dev/decouple and /dev/xpmem: root, one group, and the jobs of Slurm.
 *
 * The driver checks that itself. A mode of the device's node would apply only some time after the
 * node has appeared, and not to the nodes that containers make.
 */
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/mm.h>
#include <linux/moduleparam.h>
#include <linux/sched/mm.h>
#include <linux/sched/task.h>
#include "job.h"

static bool slurm = true;
module_param(slurm, bool, 0644);
MODULE_PARM_DESC(slurm, "the jobs of Slurm may use compute cores (default: unless group is given)");

/* A site that names its group at the driver's start wants no other users. */
static int set_group(const char *value, const struct kernel_param *parameter)
{
	if (!decouple_cores)
		slurm = false;
	return param_set_uint(value, parameter);
}

static uint group = -1;
module_param_call(group, set_group, param_get_uint, &group, 0644);
MODULE_PARM_DESC(group, "the number of the group that may use compute cores (default: none)");

static bool all_users;
module_param(all_users, bool, 0644);
MODULE_PARM_DESC(all_users, "every user may use compute cores");

/* slurmstepd has given up its effective user when its plug-ins run, but can get it back. */
bool decouple_is_root(void)
{
	return current_user_ns() == &init_user_ns &&
	       cap_raised(current_cred()->cap_permitted, CAP_SYS_ADMIN);
}

/*
 * True if the name of the file that @task executes begins with @name; Debian adds a suffix. The
 * process's own name would prove nothing, because a user can start sudo by a link of any name.
 */
static bool executes(struct task_struct *task, const char *name)
{
	struct mm_struct *mm = get_task_mm(task);
	struct vm_area_struct *code;
	bool has_name = false;

	if (!mm)
		return false;
	if (!mmap_read_lock_killable(mm)) {
		code = vma_lookup(mm, mm->start_code);
		if (code && code->vm_file) {
			struct dentry *program = code->vm_file->f_path.dentry;

			spin_lock(&program->d_lock);
			has_name = strstarts(program->d_name.name, name);
			spin_unlock(&program->d_lock);
		}
		mmap_read_unlock(mm);
	}
	mmput(mm);
	return has_name;
}

/* The nearest ancestor of @task whose real user is root, with a reference; or NULL. */
static struct task_struct *get_ancestor_of_root(struct task_struct *task)
{
	struct task_struct *found = NULL;

	rcu_read_lock();
	/* The parent of a task that has been reaped may have been freed. */
	while (!found && task->pid && pid_alive(task)) {
		task = rcu_dereference(task->real_parent);
		if (uid_eq(task_uid(task), GLOBAL_ROOT_UID))
			found = get_task_struct(task);
	}
	rcu_read_unlock();
	return found;
}

/* Each task of Slurm descends from a slurmstepd of root, with or without cgroups and plug-ins. */
static bool is_in_slurms_job(void)
{
	struct task_struct *task = get_ancestor_of_root(current), *above;

	while (task && !executes(task, "slurmstepd")) {
		above = get_ancestor_of_root(task);
		put_task_struct(task);
		task = above;
	}
	if (task)
		put_task_struct(task);
	return task;
}

/* Root has made the cell, and somebody who may use compute cores has begun the job. */
static bool is_in_cell_or_job(void)
{
	bool is_in;

	spin_lock(&decouple_lock);
	is_in = decouple_cell_of(current) || decouple_job_of(current);
	spin_unlock(&decouple_lock);
	return is_in;
}

bool decouple_admits_current(void)
{
	kgid_t gid = make_kgid(&init_user_ns, READ_ONCE(group));

	return READ_ONCE(all_users) || decouple_is_root() ||
	       uid_eq(current_euid(), GLOBAL_ROOT_UID) || (gid_valid(gid) && in_group_p(gid)) ||
	       is_in_cell_or_job() || (READ_ONCE(slurm) && is_in_slurms_job());
}

/* The user who could trace the thread of @seat, and so may read its counters and events. */
kuid_t decouple_owner_of(struct decouple_seat *seat)
{
	kuid_t owner = GLOBAL_ROOT_UID;
	const struct cred *cred;

	rcu_read_lock();
	cred = __task_cred(seat->task);
	if (decouple_is_dumpable(seat) &&
	    uid_eq(cred->uid, cred->euid) && uid_eq(cred->uid, cred->suid))
		owner = cred->uid;
	rcu_read_unlock();
	return owner;
}
