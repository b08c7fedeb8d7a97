// SPDX-License-Identifier: GPL-2.0
/* The functions of arch/x86 that the drivers in this folder need. */
#include "x86.h"
#include <linux/init.h>
#include <linux/string.h>
#include <asm/cpu_device_id.h>
#include <asm/decouple.h>
#include <asm/mk.h>

struct reading {
	u32 msr;
	int err;
	u64 value;
};

static void read_register(void *into)
{
	struct reading *reading = into;

	reading->err = mk_invoke_out(MK_LINUX_CAP_CPU + smp_processor_id(),
				     MK_CPU_REGISTER, reading->msr, 0,
				     &reading->value, NULL);
}

/* Linux does not run on an occupied core, but each core of a socket has the socket's registers. */
static unsigned int reader_of(unsigned int cpu, u32 msr)
{
	unsigned int other;

	if (!decouple_is_occupied(cpu) || msr == MSR_IA32_THERM_STATUS ||
	    msr == MSR_AMD_CORE_ENERGY_STATUS)
		return cpu;
	for_each_cpu_and(other, topology_core_cpumask(cpu), cpu_online_mask)
		if (!decouple_is_occupied(other))
			return other;
	return cpu;
}

int rdmsrl_safe_on_cpu(unsigned int cpu, u32 msr, u64 *value)
{
	struct reading reading = { .msr = msr };
	int err = 0;

	/* intel_rapl calls this for its own CPU, with interrupts off: it must not send an IPI. */
	if (!irqs_disabled())
		cpu = reader_of(cpu, msr);
	if (cpu == get_cpu())
		read_register(&reading);
	else
		err = smp_call_function_single(cpu, read_register, &reading, true);
	put_cpu();
	err = err ?: reading.err;

	*value = err ? 0 : reading.value;
	return err;
}

int rdmsr_safe_on_cpu(unsigned int cpu, u32 msr, u32 *low, u32 *high)
{
	u64 value;
	int err = rdmsrl_safe_on_cpu(cpu, msr, &value);

	*low = value;
	*high = value >> 32;
	return err;
}

unsigned int topology_max_packages(void)
{
	unsigned int cpu, last = 0;

	for_each_possible_cpu(cpu)
		last = max(last, topology_physical_package_id(cpu));
	return last + 1;
}

static int __init find_vendor(void)
{
	const char *name = boot_cpu_data.vendor_id;

	boot_cpu_data.x86_vendor = !strcmp(name, "GenuineIntel") ? X86_VENDOR_INTEL :
				   !strcmp(name, "AuthenticAMD") ? X86_VENDOR_AMD :
				   !strcmp(name, "HygonGenuine") ? X86_VENDOR_HYGON :
								   X86_VENDOR_UNKNOWN;
	return 0;
}
core_initcall(find_vendor);

#include "../../../x86/kernel/cpu/match.c"
