// SPDX-License-Identifier: GPL-2.0
/*
 * NUMA nodes. The root task reads them from ACPI's tables, and assigns every CPU and all memory
 * to a node. Without such tables there is one node.
 */
#include <linux/export.h>
#include <linux/init.h>
#include <linux/memblock.h>
#include <linux/mm.h>
#include <linux/nodemask.h>
#include <linux/numa_memblks.h>
#include <linux/percpu.h>
#include <linux/topology.h>
#include <asm/mk.h>
#include <asm/numa.h>
#include <asm/sections.h>
#include "os-mk.h"

static_assert(MAX_NUMNODES >= MK_MAX_NODES && NR_NODE_MEMBLKS >= MK_MAX_PIECES);

/* A CPU joins at its first start: a driver's probe waits for a worker of one of its node's CPUs. */
struct cpumask mk_node_cpus[MAX_NUMNODES];
EXPORT_SYMBOL(mk_node_cpus);

int early_cpu_to_node(int cpu)
{
	return mk_boot->node_of_core[cpu];
}

static int __init read_nodes(void)
{
	const struct mk_node_memory *part = mk_boot->node_memory;
	unsigned int from, to;
	int err = 0;

	for (from = 0; from < mk_boot->nodes; from++)
		node_set(from, numa_nodes_parsed);
	for (; part < mk_boot->node_memory + MK_MAX_PIECES && part->bytes && !err; part++)
		err = numa_add_memblk(part->node, part->offset, part->offset + part->bytes);
	for (from = 0; from < mk_boot->nodes; from++)
		for (to = 0; to < mk_boot->nodes; to++)
			numa_set_distance(from, to,
					  mk_boot->distance[from * MK_MAX_NODES + to]);
	return err;
}

void __init mk_numa_init(void)
{
	int node, err;

	nodes_clear(node_possible_map);
	nodes_clear(node_online_map);
	err = numa_memblks_init(read_nodes, false);
	if (err)
		panic("no memory on any NUMA node: error %d", err);
	node_possible_map = numa_nodes_parsed;
	for_each_node_mask(node, numa_nodes_parsed) {
		alloc_node_data(node);
		node_set_online(node);
	}
	setup_nr_node_ids();
	cpumask_set_cpu(0, &mk_node_cpus[early_cpu_to_node(0)]);
}

unsigned long __per_cpu_offset[NR_CPUS] __ro_after_init;
EXPORT_SYMBOL(__per_cpu_offset);

static int __init cpu_distance(unsigned int from, unsigned int to)
{
	return early_cpu_to_node(from) == early_cpu_to_node(to) ? LOCAL_DISTANCE : REMOTE_DISTANCE;
}

/*
 * Each CPU's variables lie on its node. Later variables keep the same distances in vmalloc's
 * addresses, which therefore must be more than those of the memory.
 */
void __init setup_per_cpu_areas(void)
{
	bool has_room = mk_boot->memory_end < (VMALLOC_END - VMALLOC_START) / 2;
	unsigned int cpu;

	if (pcpu_embed_first_chunk(PERCPU_MODULE_RESERVE, PERCPU_DYNAMIC_RESERVE, PAGE_SIZE,
				   has_room ? cpu_distance : NULL, early_cpu_to_node) < 0)
		panic("no memory for per-CPU variables");
	for_each_possible_cpu(cpu)
		__per_cpu_offset[cpu] = (char *)pcpu_base_addr - __per_cpu_start + pcpu_unit_offsets[cpu];
}
