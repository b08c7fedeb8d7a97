/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_TOPOLOGY_H
#define __UM_TOPOLOGY_H

#include <linux/cpumask.h>
#include <linux/numa.h>

/* The topology of each possible CPU, online or not */
struct mk_topology {
	u32 apic_id;
	unsigned int package;
	unsigned int core;		/* within its package */
	struct cpumask package_cpus;
	struct cpumask core_cpus;	/* its threads */
};

/* The online threads of each online CPU's core, which is what x86 shows. */
extern struct cpumask mk_online_siblings[NR_CPUS];
void mk_topology_note(unsigned int cpu, bool is_online);

extern struct mk_topology mk_topology[NR_CPUS];

#define topology_physical_package_id(cpu)	(mk_topology[cpu].package)
#define topology_core_id(cpu)			(mk_topology[cpu].core)
#define topology_core_cpumask(cpu)		((const struct cpumask *)&mk_topology[cpu].package_cpus)
#define topology_sibling_cpumask(cpu)		((const struct cpumask *)&mk_online_siblings[cpu])
#define topology_is_primary_thread(cpu)		(cpumask_first(&mk_topology[cpu].core_cpus) == (cpu))

int early_cpu_to_node(int cpu);

/* The CPUs of each node, online or not */
extern struct cpumask mk_node_cpus[MAX_NUMNODES];
#define cpumask_of_node(node)						\
	((node) == NUMA_NO_NODE ? cpu_all_mask :			\
				  (const struct cpumask *)&mk_node_cpus[node])

#include <asm/numa.h>

#include <asm-generic/topology.h>

#endif
