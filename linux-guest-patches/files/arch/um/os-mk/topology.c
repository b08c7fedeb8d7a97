// SPDX-License-Identifier: GPL-2.0
/*
 * The topology: which CPUs are threads of the same core, and which cores share a package. Both
 * follow from the APIC ids. CPUID tells which bits of an APIC id number threads, cores and
 * packages (SDM volume 3, 9.9). So the topology is also known for cores on which Linux has
 * never run. The service cores follow from it.
 */

#include <linux/cpu.h>
#include <linux/cpumask.h>
#include <linux/export.h>
#include <linux/init.h>
#include <linux/log2.h>
#include <linux/topology.h>
#include <asm/cpufeature.h>
#include <asm/mk.h>
#include "os-mk.h"

/* Level types of the leaves 0xb and 0x1f */
#define LEVEL_INVALID	0
#define LEVEL_SMT	1

struct mk_topology mk_topology[NR_CPUS] __ro_after_init;
EXPORT_SYMBOL_GPL(mk_topology);
struct cpumask mk_online_siblings[NR_CPUS] __read_mostly;
EXPORT_SYMBOL_GPL(mk_online_siblings);

/* Of so many CPUs of a socket one is a service core, unless the command line names them. */
#define CPUS_PER_SERVICE	16
/* A socket with fewer cores is a virtual machine's fiction, and gets no service core for itself. */
#define CORES_OF_SOCKET		4

/* The bit of an APIC id at which the core's number begins, and the package's. */
struct shifts {
	int core;
	int package;
};

static bool __init extended_leaf(u32 leaf, struct shifts *shifts)
{
	u32 level, r[4];

	for (level = 0; level < 8; level++) {
		mk_cpuid(leaf, level, r);
		if (((r[2] >> 8) & 0xff) == LEVEL_INVALID)
			break;
		if (((r[2] >> 8) & 0xff) == LEVEL_SMT)
			shifts->core = r[0] & 0x1f;
		/* The last level is the widest. */
		shifts->package = r[0] & 0x1f;
	}
	return level > 0;
}

static struct shifts __init find_shifts(void)
{
	struct shifts shifts = { };
	u32 max, cores = 1, r[4];

	mk_cpuid(0, 0, r);
	max = r[0];
	if (max >= 0x1f && extended_leaf(0x1f, &shifts))
		return shifts;
	if (max >= 0xb && extended_leaf(0xb, &shifts))
		return shifts;

	/*
	 * Zen 1 has leaves of its own (APM volume 3, E.4.7 and E.4.16). A hypervisor may hide TOPOEXT.
	 * If the second leaf is empty then, each CPU is a core.
	 */
	mk_cpuid(0x80000000, 0, r);
	if (r[0] >= 0x8000001e) {
		mk_cpuid(0x80000008, 0, r);
		shifts.package = (r[2] >> 12) & 0xf ?: order_base_2((r[2] & 0xff) + 1);
		mk_cpuid(0x8000001e, 0, r);
		shifts.core = order_base_2(((r[1] >> 8) & 0xff) + 1);
		return shifts;
	}

	/* An old processor: leaf 4 has the number of cores, leaf 1 that of hardware threads. */
	if (max >= 4) {
		mk_cpuid(4, 0, r);
		cores = (r[0] >> 26) + 1;
	}
	mk_cpuid(1, 0, r);
	if (r[3] & BIT(28))
		shifts.package = order_base_2((r[1] >> 16) & 0xff);
	shifts.core = max(shifts.package, order_base_2(cores)) - order_base_2(cores);
	return shifts;
}

/* @cpu is about to come online, or goes offline. */
void mk_topology_note(unsigned int cpu, bool is_online)
{
	unsigned int other;

	for_each_cpu(other, &mk_topology[cpu].core_cpus) {
		bool are_both = is_online && (other == cpu || cpu_online(other));

		cpumask_assign_cpu(other, &mk_online_siblings[cpu], are_both);
		cpumask_assign_cpu(cpu, &mk_online_siblings[other], are_both);
	}
}

/* True if the socket of @cpu has fewer service cores than its share. */
static bool __init lacks_service(unsigned int cpu)
{
	const struct cpumask *socket = &mk_topology[cpu].package_cpus;
	unsigned int cpus = cpumask_weight(socket);

	return cpus >= CORES_OF_SOCKET * cpumask_weight(&mk_topology[cpu].core_cpus) &&
	       cpumask_weight_and(socket, &mk_service_cpus) < DIV_ROUND_UP(cpus, CPUS_PER_SERVICE);
}

/* Service cores are whole physical cores, because a rank beside Linux's work is not silent. */
static void __init choose_service_cores(void)
{
	struct cpumask named = { };
	unsigned int cpu;

	bitmap_from_arr64(cpumask_bits(&named), mk_boot->service.words,
			  min_t(u64, mk_boot->cores, NR_CPUS));
	for_each_possible_cpu(cpu)
		if (cpumask_empty(&named) ? !cpu || lacks_service(cpu) : cpumask_test_cpu(cpu, &named))
			cpumask_or(&mk_service_cpus, &mk_service_cpus, &mk_topology[cpu].core_cpus);
}

void __init mk_topology_init(void)
{
	struct shifts shifts = find_shifts();
	unsigned int cpu, other, threads = 1;

	for_each_possible_cpu(cpu) {
		struct mk_topology *t = &mk_topology[cpu];
		u32 id = mk_boot->apic_id[cpu];

		t->apic_id = id;
		t->package = id >> shifts.package;
		t->core = (id & (BIT(shifts.package) - 1)) >> shifts.core;
		for_each_possible_cpu(other) {
			u32 apart = id ^ mk_boot->apic_id[other];

			if (!(apart >> shifts.package))
				cpumask_set_cpu(other, &t->package_cpus);
			if (!(apart >> shifts.core))
				cpumask_set_cpu(other, &t->core_cpus);
		}
		threads = max(threads, cpumask_weight(&t->core_cpus));
	}
	mk_topology_note(0, true);
	choose_service_cores();
	cpu_smt_set_num_threads(threads, threads);
#ifdef CONFIG_HOTPLUG_SMT
	/* The microkernel has started each core, so `nosmt` need not do that once. */
	cpumask_copy(&cpus_booted_once_mask, cpu_possible_mask);
#endif
}
