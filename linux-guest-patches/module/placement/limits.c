// SPDX-License-Identifier: GPL-2.0
/*
 * The limits of a thread that Linux's scheduler enforces: its cpuset, its quota, and its budget of
 * real time. No scheduler runs on a compute core, so the driver must look at these limits itself.
 */
#include <linux/cgroup.h>
#include <linux/kernfs.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/seq_file.h>
#include <linux/slab.h>
#include "compat/hook.h"
#include "core/core.h"
#include "placement.h"

/* All ranks of a job read their limits at the same time, so each has buffers of its own. */
struct reader {
	/* Long enough for the list of every other CPU. */
	char text[5 * MK_MAX_CORES];
	struct cpumask listed;
};

static struct reader *new_reader(void)
{
	/* __GFP_NOFAIL is allowed for two pages. */
	BUILD_BUG_ON(sizeof(struct reader) > 2 * PAGE_SIZE);
	return kzalloc(sizeof(struct reader), GFP_KERNEL | __GFP_NOFAIL);
}

/*
 * Reads a file of a controller into r->text. The controllers' structures are private, but the
 * contents of their files are stable. Returns false if the group has no such file.
 */
static bool read_file(struct reader *r, struct cgroup_subsys_state *css, const char *name)
{
	struct kernfs_open_file file = { .kn = kernfs_find_and_get(css->cgroup->kn, name) };
	struct seq_file out = { .buf = r->text, .size = sizeof(r->text) - 1, .private = &file };
	struct cftype *type;

	if (!file.kn)
		return false;
	/* A user can give a child group the name of a file that only the other version has. */
	if (kernfs_type(file.kn) != KERNFS_FILE) {
		kernfs_put(file.kn);
		return false;
	}
	type = file.kn->priv;
	/* A group that is online now stays so for a grace period. These files' code never sleeps. */
	rcu_read_lock();
	if (css_tryget_online(css)) {
		if (type->seq_show)
			type->seq_show(&out, NULL);
		else if (type->read_s64)
			seq_printf(&out, "%lld", type->read_s64(css, type));
		else if (type->read_u64)
			seq_printf(&out, "%llu", type->read_u64(css, type));
		css_put(css);
	}
	rcu_read_unlock();
	kernfs_put(file.kn);
	r->text[out.count] = 0;
	return out.count;
}

static bool read_list(struct reader *r, struct cgroup_subsys_state *css, const char *name)
{
	/* `mount -t cpuset` leaves the controller's name out. */
	if (css->cgroup->root->flags & CGRP_ROOT_NOPREFIX)
		name += strlen("cpuset.");
	return read_file(r, css, name) && !cpulist_parse(r->text, &r->listed) &&
	       !cpumask_empty(&r->listed);
}

/**
 * decouple_read_cpuset() - the CPUs of a cpuset
 * @own: the cpuset
 * @cpus: the result. It includes offline CPUs, and does not grow when all its CPUs are offline.
 */
void decouple_read_cpuset(struct cgroup_subsys_state *own, struct cpumask *cpus)
{
	struct cgroup_subsys_state *css;
	struct reader *r = new_reader();
	unsigned int cpu;

	cpumask_copy(cpus, cpu_possible_mask);
	/* A group that asks only for CPUs which its parent lacks gets those of the parent. */
	for (css = own; css->parent; css = css->parent)
		if (read_list(r, css, "cpuset.cpus") && !cpumask_and(cpus, cpus, &r->listed))
			cpumask_copy(cpus, &r->listed);
	/* Partitions of other groups have the online CPUs that are not effective here. */
	if (read_list(r, own, "cpuset.cpus.effective")) {
		cpumask_andnot(&r->listed, cpu_active_mask, &r->listed);
		cpumask_andnot(&r->listed, &r->listed, &decouple_absent);
		/* A sibling is offline, so no partition lists it. It goes with Linux's CPU. */
		for_each_present_cpu(cpu)
			if (cpumask_test_cpu(decouple_places[cpu].linux_cpu, &r->listed))
				__cpumask_clear_cpu(cpu, cpus);
	}
	kfree(r);
}

void decouple_cpuset_of(struct task_struct *task, struct cpumask *cpus)
{
	struct cgroup_subsys_state *css = task_get_css(task, cpuset_cgrp_id);

	decouple_read_cpuset(css, cpus);
	css_put(css);
}

/* The online CPUs that belong to partitions. Version 1 of cgroups has none. */
void decouple_read_partitions(struct cpumask *cpus)
{
	struct cgroup_subsys_state *top = task_get_css(&init_task, cpuset_cgrp_id);
	struct reader *r = new_reader();

	cpumask_clear(cpus);
	if (read_list(r, top, "cpuset.cpus.effective"))
		cpumask_andnot(cpus, cpu_active_mask, &r->listed);
	kfree(r);
	css_put(top);
}

/* True if a cpuset of version 1 has @cpu. Linux takes an offline CPU out of those for good. */
bool decouple_version_1_lists(unsigned int cpu)
{
	struct cgroup_subsys_state *top = task_get_css(&init_task, cpuset_cgrp_id), *css = top;
	struct cgroup_root *root = top->cgroup->root;
	bool is_listed = false;
	struct reader *r;

	if (root->hierarchy_id && !(root->flags & CGRP_ROOT_CPUSET_V2_MODE)) {
		r = new_reader();
		rcu_read_lock();
		while (!is_listed && (css = css_next_descendant_pre(css, top))) {
			if (!css_tryget_online(css))
				continue;
			rcu_read_unlock();
			is_listed = read_list(r, css, "cpuset.cpus") && cpumask_test_cpu(cpu, &r->listed);
			rcu_read_lock();
			css_put(css);
		}
		rcu_read_unlock();
		kfree(r);
	}
	css_put(top);
	return is_listed;
}

/* The cores that @task may have: those of its cpuset, and those that root has set aside. */
void decouple_allowed_cores(struct task_struct *task, struct cpumask *allowed)
{
	struct decouple_core *core;

	decouple_cpuset_of(task, allowed);
	spin_lock(&decouple_lock);
	for_each_decouple_core(core)
		if (cpumask_test_cpu(decouple_places[core->number].linux_cpu, allowed) ||
		    (core->reserved && core->reserved->by_root))
			__cpumask_set_cpu(core->number, allowed);
	spin_unlock(&decouple_lock);
}

/* The whole CPUs that the quota of a group pays for, in either version of cgroups. */
static u64 paid_cpus(struct reader *r, struct cgroup_subsys_state *css)
{
	u64 quota, period;

	if (read_file(r, css, "cpu.max"))
		return sscanf(r->text, "%llu %llu", &quota, &period) == 2 ? quota / period : U64_MAX;
	if (read_file(r, css, "cpu.cfs_quota_us") && !kstrtou64(r->text, 10, &quota) &&
	    read_file(r, css, "cpu.cfs_period_us") && !kstrtou64(r->text, 10, &period))
		return quota / period;
	return U64_MAX;
}

static bool is_in_cell(struct task_struct *task)
{
	bool is_in;

	spin_lock(&decouple_lock);
	is_in = decouple_cell_of(task);
	spin_unlock(&decouple_lock);
	return is_in;
}

/* The number of threads that can compute at once in a cpuset. Changes @cpus. */
static unsigned int width_of(struct cpumask *cpus)
{
	unsigned int cpu, width = 0;

	/* To a job, both hardware threads of a core of the sibling layout are one CPU. */
	for_each_present_cpu(cpu)
		if (cpumask_test_and_clear_cpu(cpu, cpus))
			__cpumask_set_cpu(decouple_places[cpu].linux_cpu, cpus);
	for_each_cpu_and(cpu, cpus, cpu_present_mask)
		width += cpu_online(cpu) || !READ_ONCE(decouple_cores[cpu].service);
	return width;
}

/* A quota that pays for all CPUs of the cpuset limits nothing. A cell's is for service cores. */
static int check_quota(struct task_struct *task)
{
	struct cgroup_subsys_state *own = task_get_css(task, cpu_cgrp_id), *css;
	struct reader *r = new_reader();
	u64 paid = U64_MAX;
	cpumask_var_t cpus;
	int err;

	for (css = own; css->parent; css = css->parent)
		paid = min(paid, paid_cpus(r, css));
	kfree(r);
	css_put(own);
	if (paid == U64_MAX || is_in_cell(task))
		return 0;
	if (!alloc_cpumask_var(&cpus, GFP_KERNEL))
		return -ENOMEM;
	decouple_cpuset_of(task, cpus);
	err = paid < width_of(cpus) ? -EDQUOT : 0;
	free_cpumask_var(cpus);
	return err;
}

/**
 * decouple_check_limits() - find a limit of a thread that cannot hold on a compute core
 * @task: the thread
 *
 * Return: 0, -ENOMEM, -EDQUOT (cpu.max), -ETIME (RLIMIT_RTTIME or SCHED_DEADLINE), or -ENOLINK:
 * the module has lost a hook by which it enforces limits, or keeps programs right.
 */
int decouple_check_limits(struct task_struct *task)
{
	if (!decouple_has_needed_hooks())
		return -ENOLINK;
	if (task->policy == SCHED_DEADLINE ||
	    (task->rt_priority && task_rlimit(task, RLIMIT_RTTIME) != RLIM_INFINITY))
		return -ETIME;
	return check_quota(task);
}
