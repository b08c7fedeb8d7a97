// SPDX-License-Identifier: GPL-2.0
/*
 * /dev/decouple. docs/reference/decouple-abi.md of Tacet describes what callers see.
 */
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/init.h>
#include <linux/miscdevice.h>
#include <linux/ptrace.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <uapi/linux/decouple.h>
#include "job.h"
#include "team.h"

/* Finds a thread and takes a reference. For @pid and @tid see struct decouple_attach. */
static struct task_struct *find_thread(s32 pid, s32 tid)
{
	struct task_struct *task;

	if (pid < 0 || tid < 0)
		return ERR_PTR(-EINVAL);
	if (!pid && !tid)
		return get_task_struct(current);
	if (!pid)
		pid = task_tgid_vnr(current);

	rcu_read_lock();
	task = pid_task(find_vpid(tid ?: pid), PIDTYPE_PID);
	if (task && task_tgid_vnr(task) == pid)
		get_task_struct(task);
	else
		task = NULL;
	rcu_read_unlock();
	return task ?: ERR_PTR(-ESRCH);
}

/* To move a thread of another process, the caller must have the right to trace it. */
static int may_move(struct task_struct *task, struct decouple_file *file)
{
	if (!task->mm || task->flags & (PF_KTHREAD | PF_USER_WORKER))
		return task->flags & PF_EXITING ? -ESRCH : -EPERM;
	if (same_thread_group(task, current) || decouple_is_colleague(task, file))
		return 0;
	return ptrace_may_access(task, PTRACE_MODE_ATTACH_REALCREDS) ? 0 :
								       -EPERM;
}

static int check_flags(u32 flags)
{
	u32 slice = flags >> DECOUPLE_SLICE_SHIFT;

	flags &= (1U << DECOUPLE_SLICE_SHIFT) - 1;
	return flags & ~DECOUPLE_ATTACH_FLAGS || (slice && !(flags & DECOUPLE_SHARE)) ? -EINVAL : 0;
}

/* Makes a seat for one more thread on the core that a program named. */
static int add_seat(unsigned int number)
{
	struct decouple_core *core;

	spin_lock(&decouple_lock);
	core = decouple_named_core(number);
	spin_unlock(&decouple_lock);
	return IS_ERR(core) ? PTR_ERR(core) : decouple_add_seat(core);
}

/* Decouples the thread as @request says; returns the claim. */
static s64 claim_core(struct task_struct *task, struct decouple_attach *request,
		      struct decouple_file *file, const struct cpumask *allowed)
{
	s64 claim;
	int err;

	do {
		/* The thread must not exec with new credentials between check and claim. */
		err = down_read_killable(&task->signal->exec_update_lock);
		if (err)
			return err;
		err = may_move(task, file);
		claim = err ?: decouple_claim(task, request, file, allowed);
		up_read(&task->signal->exec_update_lock);
		/* Another thread may take the new seat first: then add one more. */
		if (claim == -EAGAIN)
			err = add_seat(request->core);
	} while (claim == -EAGAIN && !err);
	return err ?: claim;
}

/* Claims a core for @task, tells its number to @user, and has @task move there. */
static long move(struct task_struct *task, struct decouple_attach *request,
		 struct decouple_attach __user *user, struct decouple_file *file,
		 const struct cpumask *allowed)
{
	struct decouple_thread *prepared = decouple_prepare(task);
	unsigned int tries = nr_cpu_ids;
	bool saw_core;
	s64 claim;
	long err;

	if (IS_ERR(prepared))
		return PTR_ERR(prepared);
	do {
		saw_core = decouple_borrow(task, request->core, file, allowed);
		claim = claim_core(task, request, file, allowed);
	} while (claim == -EBUSY && saw_core && --tries);
	err = min_t(s64, claim, 0);
	/* If the core's number cannot be returned to the caller, undo the claim. */
	if (!err && put_user(request->core, &user->core))
		err = decouple_end_claim(task, claim) ?: -EFAULT;
	if (err) {
		decouple_discard(prepared);
		return err;
	}

	err = decouple_summon(prepared, task, claim);
	if (err)
		decouple_end_claim(task, claim);
	/* The caller itself goes over when this system call returns. */
	else if (task != current)
		err = decouple_wait_entered(task, claim);
	return err;
}

/* Tries the next core if the request leaves the choice open, and Linux has to keep a core. */
static long move_within_limits(struct task_struct *task, struct decouple_attach *request,
			       struct decouple_attach __user *user, struct decouple_file *file)
{
	bool any = request->core == DECOUPLE_CORE_ANY;
	cpumask_var_t allowed;
	long err, refusal = 0;

	if (!alloc_cpumask_var(&allowed, GFP_KERNEL))
		return -ENOMEM;
	decouple_allowed_cores(task, allowed);
	err = move(task, request, user, file, allowed);
	while (any && (err == -EADDRINUSE || err == -EADDRNOTAVAIL)) {
		cpumask_clear_cpu(request->core, allowed);
		request->core = DECOUPLE_CORE_ANY;
		refusal = err;
		err = move(task, request, user, file, allowed);
	}
	/* The cpuset has had cores, but Linux keeps them all. */
	if (err == -EACCES && refusal)
		err = refusal;
	free_cpumask_var(allowed);
	return err;
}

static long attach(struct decouple_file *file,
		   struct decouple_attach __user *user)
{
	struct decouple_attach request;
	struct task_struct *task;
	long err;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.core < DECOUPLE_CORE_ANY)
		return -EINVAL;
	err = check_flags(request.flags);
	if (err)
		return err;
	task = find_thread(request.pid, request.tid);
	if (IS_ERR(task))
		return PTR_ERR(task);

	/* The preparation takes locks of the thread's process, so the permission comes first. */
	err = may_move(task, file) ?: move_within_limits(task, &request, user, file);
	put_task_struct(task);
	return err;
}

static long detach(struct decouple_file *file, struct decouple_detach __user *user)
{
	struct decouple_detach request;
	struct task_struct *task;
	long err;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.flags & ~DECOUPLE_HAND_OVER || request.reserved)
		return -EINVAL;

	task = find_thread(request.pid, request.tid);
	if (IS_ERR(task))
		return PTR_ERR(task);

	err = may_move(task, file);
	if (!err) {
		/* Neither a team nor a watcher must undo what a user or the program has asked for. */
		if (!(request.flags & DECOUPLE_HAND_OVER)) {
			decouple_stop_waiting(task);
			decouple_note_return(task);
		}
		err = decouple_bring_back(task);
		decouple_drop_contexts(task);
	}
	put_task_struct(task);
	return err;
}

static long adopt(struct decouple_file *file, unsigned long tid)
{
	struct task_struct *task;
	long err;

	if (!tid || tid > PID_MAX_LIMIT)
		return -EINVAL;
	task = decouple_get_thread(tid);
	if (!task)
		return -ESRCH;
	err = may_move(task, file) ?: decouple_adopt(file, task);
	put_task_struct(task);
	return err;
}

/* Number of cores that a request can name. */
#define RESERVE_CORES	(64 * ARRAY_SIZE(((struct decouple_reserve_1024 *)0)->cores))

static bool names(const struct decouple_reserve_1024 *request, unsigned int number)
{
	return number < RESERVE_CORES &&
	       request->cores[number / 64] & BIT_ULL(number % 64);
}

static bool wanted(const struct decouple_reserve_1024 *request,
		   struct decouple_core *core)
{
	return names(request, core->number);
}

static int check_cores(const struct decouple_reserve_1024 *request)
{
	unsigned int number;
	int err = 0;

	for (number = 0; number < RESERVE_CORES && !err; number++)
		if (names(request, number))
			err = PTR_ERR_OR_ZERO(decouple_named_core(number));
	return err;
}

/*
 * Cells take cores from each other, so that no third can come between them. A cell also takes
 * cores that one of its processes has reserved before there was the cell.
 */
static bool may_take(struct decouple_file *file, struct decouple_file *holder)
{
	struct task_struct *owner;
	bool is_inside;

	if (!file->cgroup || holder->cgroup)
		return file->cgroup;
	rcu_read_lock();
	owner = pid_task(holder->owner, PIDTYPE_TGID);
	is_inside = owner && decouple_cell_of(owner) == file;
	rcu_read_unlock();
	return is_inside;
}

/* A user must not keep the cores of another job's cpuset from that job. */
static int check_cpuset(const struct decouple_reserve_1024 *request)
{
	struct decouple_core *core;
	cpumask_var_t allowed;
	int err = 0;

	if (decouple_is_root())
		return 0;
	if (!alloc_cpumask_var(&allowed, GFP_KERNEL))
		return -ENOMEM;
	decouple_allowed_cores(current, allowed);
	for_each_decouple_core(core)
		if (wanted(request, core) && !cpumask_test_cpu(core->number, allowed))
			err = -EACCES;
	free_cpumask_var(allowed);
	return err;
}

/* True if the thread of @core leaves it for a reservation of current. decouple_lock is held. */
static bool gives_way(struct decouple_core *core)
{
	struct task_struct *task = decouple_occupant(core);

	return !core->reserved && decouple_lends(core, current) && decouple_has_outlived(task) &&
	       !same_thread_group(task, current);
}

/*
 * Returns 0, or the error of a reservation. With @may_borrow a core counts as free if its thread
 * gives way. decouple_lock is held.
 */
static int check_reservation(struct decouple_file *file,
			     const struct decouple_reserve_1024 *request, int cpuset_error,
			     bool may_borrow)
{
	bool occupied = request->flags & DECOUPLE_RESERVE_OCCUPIED;
	int err = decouple_cell_of(current) ? -EPERM : check_cores(request) ?: cpuset_error;
	struct decouple_core *core;

	if (err)
		return err;
	for_each_decouple_core(core) {
		struct task_struct *task = decouple_occupant(core);

		if (!wanted(request, core) || core->reserved == file || (may_borrow && gives_way(core)))
			continue;
		if ((core->reserved && !may_take(file, core->reserved)) ||
		    (task && !occupied && !same_thread_group(task, current)))
			return -EBUSY;
	}
	return 0;
}

static void reclaim_if_lent(struct decouple_core *core)
{
	bool is_lent;

	spin_lock(&decouple_lock);
	is_lent = gives_way(core);
	spin_unlock(&decouple_lock);
	if (is_lent)
		decouple_reclaim(core);
}

/* Reserves all cores that @request names, or none. A request that must fail disturbs no thread. */
static int reserve(struct decouple_file *file,
		   const struct decouple_reserve_1024 *request)
{
	struct pid *owner = get_task_pid(current, PIDTYPE_TGID);
	int cpuset_error = check_cpuset(request), err;
	struct decouple_core *core;

	spin_lock(&decouple_lock);
	err = check_reservation(file, request, cpuset_error, true);
	spin_unlock(&decouple_lock);
	for_each_decouple_core(core)
		if (!err && wanted(request, core))
			reclaim_if_lent(core);
	spin_lock(&decouple_lock);
	err = err ?: check_reservation(file, request, cpuset_error, false);
	if (err)
		goto out;
	for_each_decouple_core(core)
		if (wanted(request, core))
			decouple_reserve_core(core, file);
	swap(file->owner, owner);
	file->by_root = decouple_is_root();
out:
	spin_unlock(&decouple_lock);
	put_pid(owner);
	return err;
}

/* Releases the cores that @file reserved: all (@request is NULL), or the named ones. */
static int unreserve(struct decouple_file *file,
		     const struct decouple_reserve_1024 *request)
{
	struct decouple_core *core;
	int err;

	spin_lock(&decouple_lock);
	err = request ? check_cores(request) : 0;
	if (!err) {
		for_each_decouple_core(core) {
			if (core->reserved == file &&
			    (!request || wanted(request, core)))
				decouple_reserve_core(core, NULL);
		}
	}
	spin_unlock(&decouple_lock);
	return err;
}

/* The structures of a request differ only in the number of words, which its size tells. */
static long reserve_or_release(struct decouple_file *file, unsigned int cmd, void __user *user)
{
	bool reserves = _IOC_NR(cmd) == _IOC_NR(DECOUPLE_RESERVE);
	u32 flags = reserves ? DECOUPLE_RESERVE_OCCUPIED : 0;
	struct decouple_reserve_1024 request = { };
	size_t mask = _IOC_SIZE(cmd) - (sizeof(request) - sizeof(request.cores));

	if (copy_from_user(request.cores, user, mask) ||
	    get_user(request.flags, (u32 __user *)(user + mask)) ||
	    get_user(request.reserved, (u32 __user *)(user + mask) + 1))
		return -EFAULT;
	if (request.flags & ~flags || request.reserved ||
	    !memchr_inv(request.cores, 0, sizeof(request.cores)))
		return -EINVAL;
	return reserves ? reserve(file, &request) : unreserve(file, &request);
}

static long version(struct decouple_version __user *user)
{
	struct decouple_version answer = { .abi = DECOUPLE_ABI };
	struct decouple_core *core;

	for_each_decouple_core(core)
		answer.cores += decouple_is_visible(core);
	return copy_to_user(user, &answer, sizeof(answer)) ? -EFAULT : 0;
}

static long decouple_ioctl(struct file *filp, unsigned int cmd,
			   unsigned long arg)
{
	struct decouple_file *file = filp->private_data;
	void __user *user = (void __user *)arg;

	switch (cmd) {
	case DECOUPLE_ATTACH:
		return attach(file, user);
	case DECOUPLE_DETACH:
		return detach(file, user);
	case DECOUPLE_RESERVE:
	case DECOUPLE_RELEASE:
	case DECOUPLE_RESERVE_1024:
	case DECOUPLE_RELEASE_1024:
		return reserve_or_release(file, cmd, user);
	case DECOUPLE_VERSION:
		return version(user);
	case DECOUPLE_WINDOW:
		return decouple_window(user);
	case DECOUPLE_TURNS:
		return decouple_set_turns(user);
	case DECOUPLE_CELL:
		return decouple_make_cell(file, user);
	case DECOUPLE_CHANNEL:
		return decouple_open_channel(user);
	case DECOUPLE_GIVE_BACK:
		decouple_give_back();
		return 0;
	case DECOUPLE_FOLLOW:
		return decouple_follow(file);
	case DECOUPLE_ADOPT:
		return adopt(file, arg);
	case DECOUPLE_JOB:
		return decouple_job_state(file, user);
	case DECOUPLE_COSTS:
		return decouple_job_costs(file, user);
	case DECOUPLE_EVENTS:
		return decouple_job_events(file, user);
	case DECOUPLE_SURVEY:
		decouple_before_survey();
		return decouple_survey(file, user);
	case DECOUPLE_TEAM:
		return decouple_set_team(user);
	default:
		return decouple_own_ioctl(file, cmd, user);
	}
}

static int decouple_open(struct inode *inode, struct file *filp)
{
	if (!decouple_admits_current())
		return -EACCES;
	filp->private_data = kzalloc(sizeof(struct decouple_file), GFP_KERNEL_ACCOUNT);
	return filp->private_data ? 0 : -ENOMEM;
}

static int decouple_close(struct inode *inode, struct file *filp)
{
	struct decouple_file *file = filp->private_data;

	unreserve(file, NULL);
	decouple_end_cell(file);
	decouple_forget_reservation(file);
	decouple_close_job(file);
	put_pid(file->owner);
	kfree_rcu(file, rcu);
	return 0;
}

static const struct file_operations decouple_fops = {
	.owner		= THIS_MODULE,
	.open		= decouple_open,
	.release	= decouple_close,
	.unlocked_ioctl	= decouple_ioctl,
	.llseek		= noop_llseek,
};

static struct miscdevice decouple_device = {
	.minor	= MISC_DYNAMIC_MINOR,
	.name	= "decouple",
	.fops	= &decouple_fops,
	.mode	= 0666,
};

int __init decouple_make_device(void)
{
	return misc_register(&decouple_device);
}

void decouple_remove_device(void)
{
	misc_deregister(&decouple_device);
}
