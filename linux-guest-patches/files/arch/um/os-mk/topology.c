// SPDX-License-Identifier: GPL-2.0
/*
 * The topology: which CPUs are threads of the same core, and which cores share a package. Both
 * follow from the APIC ids. CPUID tells which bits of an APIC id number threads, cores and
 * packages (SDM volume 3, 9.9). So the topology is also known for cores on which Linux has
 * never run.
 */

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

void __init mk_topology_init(void)
{
	struct shifts shifts = find_shifts();
	unsigned int cpu, other;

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
	}
}
