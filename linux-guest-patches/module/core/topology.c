// SPDX-License-Identifier: GPL-2.0
/*
 * The place of each CPU in the machine. Linux forgets the place of a CPU that is offline, so the
 * module notes all places at its start.
 */
#include <linux/cpufreq.h>
#include <linux/topology.h>
#include <asm/smp.h>
#include "broadcast.h"
#include "core.h"

#define TOPOLOGY_LEAF	0xb
#define SMT_LEVEL	1
#define AMD_CORE_LEAF	0x8000001e

struct decouple_place decouple_places[MK_MAX_CORES];
unsigned int decouple_broadcast_pages;

/* The number of low bits of an APIC ID that tell the hardware threads of one core apart. */
static unsigned int thread_bits(void)
{
	/* Without SMT the first level may count cores or packages, so its type must be checked. */
	if (boot_cpu_data.cpuid_level >= TOPOLOGY_LEAF && cpuid_ebx(TOPOLOGY_LEAF) &&
	    (cpuid_ecx(TOPOLOGY_LEAF) >> 8 & 0xff) == SMT_LEVEL)
		return cpuid_eax(TOPOLOGY_LEAF) & 0x1f;
	if (boot_cpu_has(X86_FEATURE_TOPOEXT))
		return fls(cpuid_ebx(AMD_CORE_LEAF) >> 8 & 0xff);
	return 0;
}

static unsigned int first_sibling(unsigned int cpu, unsigned int bits)
{
	unsigned int other;

	for_each_present_cpu(other)
		if (cpu_physical_id(other) >> bits == cpu_physical_id(cpu) >> bits)
			break;
	return other;
}

static unsigned int max_khz(unsigned int cpu)
{
	struct cpufreq_policy *policy = cpufreq_cpu_get(cpu);
	unsigned int khz = policy ? policy->cpuinfo.max_freq : 0;

	if (policy)
		cpufreq_cpu_put(policy);
	return khz;
}

void decouple_note_topology(void)
{
	unsigned int cpu, first, bits = thread_bits();

	for_each_present_cpu(cpu) {
		first = first_sibling(cpu, bits);
		decouple_places[cpu] = (struct decouple_place) {
			.first_sibling	= first,
			.linux_cpu	= cpu,
			.package	= topology_physical_package_id(first),
			.node		= max(cpu_to_node(first), 0),
			.max_khz	= max_khz(first),
		};
	}
}
