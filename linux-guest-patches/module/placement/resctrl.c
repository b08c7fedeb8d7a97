// SPDX-License-Identifier: GPL-2.0
/*
 * resctrl takes a CPU that goes offline out of its group, and later gives it to the default group.
 * This file puts a borrowed CPU back. resctrl has no interface but its files, so a worker uses
 * them, with the kernel's rights. The pool's lock serialises all calls.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <linux/slab.h>
#include <linux/workqueue.h>
#include "compat/settings.h"
#include "placement.h"

struct group {
	struct list_head list;
	struct cpumask before;	/* the group's CPUs without the module */
	struct cpumask lost;	/* the CPUs of @before that the pool has taken */
	char name[];		/* the folder below the mount point, with its last slash */
};

/* The groups that have lost CPUs. A group comes before its groups for monitoring. */
static LIST_HEAD(losers);

struct errand {
	struct work_struct work;
	void (*run)(struct errand *errand);
	unsigned int cpu;
	bool for_good;
	bool has_l2_settings;
	struct file *top;	/* the mount point; NULL if resctrl is not mounted */
};

static struct file *open_top(void)
{
	struct file *top = decouple_open_in_root("sys/fs/resctrl", O_RDONLY | O_DIRECTORY);

	if (IS_ERR(top))
		return NULL;
	if (file_inode(top)->i_sb->s_magic == RDTGROUP_SUPER_MAGIC)
		return top;
	fput(top);
	return NULL;
}

static void do_errand(struct work_struct *work)
{
	struct errand *errand = container_of(work, struct errand, work);

	errand->top = open_top();
	errand->run(errand);
	if (errand->top)
		fput(errand->top);
}

static void send_worker(struct errand *errand)
{
	INIT_WORK_ONSTACK(&errand->work, do_errand);
	queue_work(system_unbound_wq, &errand->work);
	flush_work(&errand->work);
	destroy_work_on_stack(&errand->work);
}

static struct file *open_in(struct file *top, const char *folder, const char *name, int flags)
{
	char *path = kasprintf(GFP_KERNEL, "./%s%s", folder, name);
	struct file *file = path ? file_open_root(&top->f_path, path, flags, 0) : ERR_PTR(-ENOMEM);

	kfree(path);
	return file;
}

/* Reads or writes the CPUs of a group. Returns false after an error. */
static bool transfer(struct file *top, const char *folder, struct cpumask *cpus, int mode)
{
	/* A digit for four CPUs, and a comma after eight digits. */
	static char text[MK_MAX_CORES / 4 + MK_MAX_CORES / 32 + 2];
	struct file *file = open_in(top, folder, "cpus", mode);
	ssize_t length;
	loff_t at = 0;

	if (IS_ERR(file))
		return false;
	if (mode == O_WRONLY) {
		length = scnprintf(text, sizeof(text), "%*pb\n", cpumask_pr_args(cpus));
		length = kernel_write(file, text, length, &at);
	} else {
		length = kernel_read(file, text, sizeof(text) - 1, &at);
		text[max_t(ssize_t, length, 0)] = 0;
	}
	fput(file);
	return length > 0 && !cpumask_parse(text, cpus);
}

struct listing {
	struct dir_context context;
	const char *parent, *folder;
	struct list_head *groups;
};

static bool add_group(struct dir_context *context, const char *name, int length, loff_t at,
		      u64 inode, unsigned int type)
{
	struct listing *listing = container_of(context, struct listing, context);
	size_t size = strlen(listing->parent) + strlen(listing->folder) + length + 2;
	struct group *group;

	if (type != DT_DIR || (name[0] == '.' && (length == 1 || (length == 2 && name[1] == '.'))))
		return true;
	group = kzalloc(struct_size(group, name, size), GFP_KERNEL);
	if (group) {
		snprintf(group->name, size, "%s%s%.*s/", listing->parent, listing->folder, length, name);
		list_add_tail(&group->list, listing->groups);
	}
	return group;
}

/* Appends each folder in @parent's @folder to @groups. */
static void list_folders(struct file *top, const char *parent, const char *folder,
			 struct list_head *groups)
{
	struct listing listing = { { add_group }, parent, folder, groups };
	struct file *file = open_in(top, parent, folder, O_RDONLY | O_DIRECTORY);

	if (IS_ERR(file))
		return;
	iterate_dir(file, &listing.context);
	fput(file);
}

static struct group *loser_named(const char *name)
{
	struct group *group;

	list_for_each_entry(group, &losers, list)
		if (!strcmp(group->name, name))
			return group;
	return NULL;
}

/* Without memory a group gets Linux's own treatment. */
static void save(struct errand *errand)
{
	unsigned int cpu = errand->cpu;
	struct file *top = errand->top;
	struct group *group, *known;
	LIST_HEAD(groups);

	if (!top)
		return;
	list_folders(top, "", "", &groups);
	list_folders(top, "", "mon_groups/", &groups);
	while ((group = list_first_entry_or_null(&groups, struct group, list))) {
		list_del(&group->list);
		if (!transfer(top, group->name, &group->before, O_RDONLY) ||
		    !cpumask_test_cpu(cpu, &group->before)) {
			kfree(group);
			continue;
		}
		list_folders(top, group->name, "mon_groups/", &groups);
		known = loser_named(group->name) ?: group;
		cpumask_or(&known->before, &known->before, &group->before);
		cpumask_set_cpu(cpu, &known->lost);
		if (known == group)
			list_add_tail(&group->list, &losers);
		else
			kfree(group);
	}
}

/* Returns false if the group has gone, or if the administrator has given it other CPUs. */
static bool restore(struct file *top, struct group *group)
{
	static struct cpumask cpus, returned;

	if (!cpumask_and(&returned, &group->lost, cpu_online_mask))
		return true;
	cpumask_andnot(&group->lost, &group->lost, &returned);
	if (!transfer(top, group->name, &cpus, O_RDONLY) || !cpumask_subset(&cpus, &group->before))
		return false;
	cpumask_or(&cpus, &cpus, &returned);
	return transfer(top, group->name, &cpus, O_WRONLY);
}

static void restore_all(struct errand *errand)
{
	struct group *group, *next;

	list_for_each_entry_safe(group, next, &losers, list) {
		if (!errand->top || !restore(errand->top, group) || errand->for_good ||
		    cpumask_empty(&group->lost)) {
			list_del(&group->list);
			kfree(group);
		}
	}
}

/* True if a line such as "L2:0=ffff;1=00ff" of the group's file `schemata` lacks a part of a cache. */
static bool limits_l2(struct file *top, const char *folder)
{
	u32 mask, whole, ebx, ecx, edx;
	struct file *file = open_in(top, folder, "schemata", O_RDONLY);
	static char text[16 * MK_MAX_CORES];
	char *rest = text, *line;
	loff_t at = 0;

	if (IS_ERR(file))
		return false;
	text[max_t(ssize_t, kernel_read(file, text, sizeof(text) - 1, &at), 0)] = 0;
	fput(file);
	/* This leaf has the highest bit of the L2 cache's bitmask. */
	cpuid_count(0x10, 2, &whole, &ebx, &ecx, &edx);
	whole = GENMASK(whole & 0x1f, 0);
	while ((line = strsep(&rest, "\n")))
		if (strstarts(skip_spaces(line), "L2"))
			while ((line = strchr(line, '=')))
				if (sscanf(++line, "%x", &mask) != 1 || mask != whole)
					return true;
	return false;
}

static void search_l2_settings(struct errand *errand)
{
	struct group *group, *next;
	LIST_HEAD(groups);

	if (!errand->top)
		return;
	errand->has_l2_settings = limits_l2(errand->top, "");
	list_folders(errand->top, "", "", &groups);
	list_for_each_entry_safe(group, next, &groups, list) {
		errand->has_l2_settings |= limits_l2(errand->top, group->name);
		kfree(group);
	}
}

/* True if any group has a share of an L2 cache. resctrl forgets that share with the cache's core. */
bool decouple_has_settings_of_l2(void)
{
	struct errand errand = { .run = search_l2_settings };

	if (boot_cpu_has(X86_FEATURE_CAT_L2))
		send_worker(&errand);
	return errand.has_l2_settings;
}

/* To call before @cpu goes offline. */
void decouple_save_groups(unsigned int cpu)
{
	struct errand errand = { .run = save, .cpu = cpu };

	if (boot_cpu_has(X86_FEATURE_RDT_A) || boot_cpu_has(X86_FEATURE_CQM_LLC))
		send_worker(&errand);
}

/* To call after a CPU has come or gone. @for_good: the module ends. */
void decouple_restore_groups(bool for_good)
{
	struct errand errand = { .run = restore_all, .for_good = for_good };

	if (!list_empty(&losers))
		send_worker(&errand);
}
