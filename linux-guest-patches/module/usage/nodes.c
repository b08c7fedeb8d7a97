// SPDX-License-Identifier: GPL-2.0
/*
 * A job finds the compute cores in the files `cpumap` and `cpulist` of their NUMA node. Linux
 * leaves offline CPUs out there, so libnuma would know no node for a thread's own CPU.
 */
#include <linux/fs.h>
#include <linux/kernfs.h>
#include <linux/slab.h>
#include "compat/wrapper.h"
#include "core/core.h"
#include "placement/placement.h"
#include "usage.h"

typedef ssize_t read_function(struct kernfs_open_file *open, char *into, size_t room, loff_t at);

/* The files' own functions have more arguments than a wrapper can take. */
DEFINE_WRAPPER(read_binary_file, read_function, "sysfs_kf_bin_read");

/* Returns the file's text, which the caller must free; or NULL. */
static char *print_cpus(unsigned int node, bool as_list)
{
	cpumask_var_t cpus;
	unsigned int cpu;
	char *text;

	if (!zalloc_cpumask_var(&cpus, GFP_KERNEL))
		return NULL;
	cpumask_and(cpus, cpumask_of_node(node), cpu_online_mask);
	for_each_cpu(cpu, &decouple_absent)
		if (decouple_places[cpu].node == node)
			__cpumask_set_cpu(cpu, cpus);
	text = kasprintf(GFP_KERNEL, as_list ? "%*pbl\n" : "%*pb\n", cpumask_pr_args(cpus));
	free_cpumask_var(cpus);
	return text;
}

static ssize_t read_binary_file(struct kernfs_open_file *open, char *into, size_t room, loff_t at)
{
	char path[32], name[9];
	unsigned int node;
	ssize_t length;
	char *text;

	snprintf(path, sizeof(path), "%pD3", open->file);
	if (sscanf(path, "node/node%u/%8s", &node, name) != 2 || node >= nr_node_ids ||
	    (strcmp(name, "cpumap") && strcmp(name, "cpulist")) || !decouple_is_in_job(current))
		return call_wrapped(read_binary_file)(open, into, room, at);
	text = print_cpus(node, !strcmp(name, "cpulist"));
	length = text ? memory_read_from_buffer(into, room, &at, text, strlen(text)) : -ENOMEM;
	kfree(text);
	return length;
}

/* With siblings a thread's CPU has the number of an online one. */
void decouple_wrap_nodes(void)
{
	if (!decouple_on_siblings)
		wrap(read_binary_file);
}
