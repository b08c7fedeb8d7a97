// SPDX-License-Identifier: GPL-2.0
/*
 * Sets and reads the counters of a compute core. They count only user mode, and raise no interrupt.
 */
#include <linux/module.h>
#include "core/core.h"
#include "counters.h"

#define COUNTER_BITS	48
/* Intel's fixed counters have four bits each in one register. */
#define FIXED_BITS	4
#define FIXED_USER	2ULL
/* Zen's operations on floats can exceed 15 in a cycle. The next counter must then merge. */
#define AMD_FLOATS	0x003
#define AMD_MERGE	(AMD64_EVENTSEL_EVENT | ARCH_PERFMON_EVENTSEL_ENABLE)
#define AMD_NEXT	2
/* Skylake's transactions overwrite this counter, unless they are made to abort (Intel's 604224). */
#define TSX_COUNTER	3

static bool counters = true;
module_param(counters, bool, 0644);
MODULE_PARM_DESC(counters, "hardware counters on compute cores; the self-test may switch them off");

/* The register that has a bit for each counter, or 0. */
static u32 global_control __ro_after_init;
static bool is_amd __ro_after_init;
static const char *obstacle __ro_after_init;

/* The number of the counters that take any event. */
unsigned int decouple_general_counters __ro_after_init;
static bool must_abort_tsx __ro_after_init;

/* Returns the number of all counters. APM volume 2, 13.2. */
static unsigned int find_amd_counters(void)
{
	decouple_general_counters = boot_cpu_has(X86_FEATURE_PERFCTR_CORE) ? AMD64_NUM_COUNTERS_CORE :
									     AMD64_NUM_COUNTERS;
	if (boot_cpu_has(X86_FEATURE_PERFMON_V2)) {
		union cpuid_0x80000022_ebx ebx = { .full = cpuid_ebx(EXT_PERFMON_DEBUG_FEATURES) };

		decouple_general_counters = ebx.split.num_core_pmc;
		global_control = MSR_AMD64_PERF_CNTR_GLOBAL_CTL;
	}
	return decouple_general_counters;
}

/* The same, or 0 for narrow counters. SDM volume 3, "Architectural Performance Monitoring". */
static unsigned int find_intel_counters(void)
{
	union cpuid10_eax eax = { .full = boot_cpu_data.cpuid_level < 10 ? 0 : cpuid_eax(10) };
	union cpuid10_edx edx = { .full = eax.split.version_id < 2 ? 0 : cpuid_edx(10) };

	decouple_general_counters = eax.split.num_counters;
	if (eax.split.version_id >= 2)
		global_control = MSR_CORE_PERF_GLOBAL_CTRL;
	must_abort_tsx = boot_cpu_has(X86_FEATURE_TSX_FORCE_ABORT) &&
			 !boot_cpu_has(X86_FEATURE_RTM_ALWAYS_ABORT);
	if (eax.split.bit_width < COUNTER_BITS)
		return 0;
	return decouple_general_counters + min_t(unsigned int, edx.split.num_counters_fixed, 3);
}

void decouple_hardware_init(void)
{
	unsigned int count;

	is_amd = boot_cpu_data.x86_vendor == X86_VENDOR_AMD ||
		 boot_cpu_data.x86_vendor == X86_VENDOR_HYGON;
	count = is_amd ? find_amd_counters() : find_intel_counters();
	if (boot_cpu_has(X86_FEATURE_HYBRID_CPU))
		obstacle = "this processor has two kinds of cores";
	else if (!count || count > MK_LINK_REGISTERS)
		obstacle = "this processor's counters are of an unknown kind";
}

/* True for an event that takes one of the processor's ordinary counters. */
bool decouple_has_counter(struct perf_event *event)
{
	return event->pmu->type == PERF_TYPE_RAW;
}

/* True for an event by which the processor watches user mode. */
bool decouple_counts_user(struct perf_event *event)
{
	return !event->attr.exclude_user && !event->attr.exclude_host &&
	       (!is_software_event(event) || event->attr.type == PERF_TYPE_BREAKPOINT ||
		(event->pmu->name && !strcmp(event->pmu->name, "msr")));
}

/* The reason why a compute core cannot count such an event, or NULL. */
const char *decouple_obstacle_to(struct perf_event *event)
{
	struct hw_perf_event *hw = &event->hw;

	if (obstacle)
		return obstacle;
	if (!READ_ONCE(counters))
		return "the module's parameter counters is off";
	if (!decouple_has_counter(event) || hw->idx >= INTEL_PMC_IDX_FIXED_SLOTS ||
	    hw->extra_reg.reg || hw->config & ARCH_PERFMON_EVENTSEL_ANY ||
	    (!is_amd && hw->config >> 32))
		return "the event needs more than an ordinary counter";
	return NULL;
}

/* Starts the seat's counters at 0, or stops and clears them. False: the core has refused. */
static bool switch_counters(struct decouple_seat *seat, bool on)
{
	struct decouple_writes writes = { seat };
	struct decouple_stay *stay = &seat->stay;
	u64 used = 0, fixed = 0, select;
	unsigned int i;

	for (i = 0; i < stay->count; i++) {
		const struct decouple_counter *counter = &stay->counters[i];

		stay->values[i] = 0;
		used |= BIT_ULL(counter->index);
		if (must_abort_tsx && counter->index == TSX_COUNTER)
			decouple_write(&writes, MSR_TSX_FORCE_ABORT, on ? MSR_TFA_RTM_FORCE_ABORT : 0);
		decouple_write(&writes, counter->value_register, 0);
		if (counter->index >= INTEL_PMC_IDX_FIXED) {
			fixed |= FIXED_USER << FIXED_BITS * (counter->index - INTEL_PMC_IDX_FIXED);
			continue;
		}
		if (is_amd && boot_cpu_data.x86 >= 0x17 &&
		    (counter->select & AMD64_EVENTSEL_EVENT) == AMD_FLOATS) {
			used |= BIT_ULL(counter->index + 1);
			decouple_write(&writes, counter->value_register + AMD_NEXT, 0);
			decouple_write(&writes, counter->select_register + AMD_NEXT,
				       on ? AMD_MERGE : 0);
		}
		/* Without SVM, AMD's processors count nothing "for the host only". */
		select = (counter->select | ARCH_PERFMON_EVENTSEL_ENABLE) &
			 ~(ARCH_PERFMON_EVENTSEL_OS | ARCH_PERFMON_EVENTSEL_INT |
			   AMD64_EVENTSEL_HOSTONLY);
		decouple_write(&writes, counter->select_register, on ? select : 0);
	}
	if (fixed)
		decouple_write(&writes, MSR_CORE_PERF_FIXED_CTR_CTRL, on ? fixed : 0);
	if (used && global_control)
		decouple_write(&writes, global_control, on ? used : 0);
	return decouple_finish_writes(&writes);
}

/* Gives the core these counters, unless it has them. The seat's thread is in Linux. */
void decouple_set_counters(struct decouple_seat *seat, const struct decouple_counter *wanted,
			   unsigned int count)
{
	struct decouple_stay *stay = &seat->stay;
	size_t bytes = count * sizeof(*wanted);

	if (count == stay->count && !memcmp(wanted, stay->counters, bytes))
		return;
	switch_counters(seat, false);
	memcpy(stay->counters, wanted, bytes);
	stay->count = count;
	stay->has_failed = !switch_counters(seat, true);
}

/* Fills the stay's gains. The seat's thread has trapped. */
void decouple_read_counters(struct decouple_seat *seat)
{
	struct decouple_stay *stay = &seat->stay;
	struct mk_link *link = seat->link;
	unsigned int i;

	for (i = 0; i < stay->count; i++)
		link->registers[i] = stay->counters[i].value_register;
	if (!decouple_access_registers(seat, MK_LATE_ANSWER_READ, stay->count))
		stay->has_failed = true;
	for (i = 0; i < stay->count; i++) {
		stay->gains[i] = (link->register_values[i] - stay->values[i]) % BIT_ULL(COUNTER_BITS);
		stay->values[i] = link->register_values[i];
	}
}
