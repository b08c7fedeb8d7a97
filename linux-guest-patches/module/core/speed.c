// SPDX-License-Identifier: GPL-2.0
/*
 * The clock frequency of compute cores. Linux's drivers set a CPU that goes offline to its lowest
 * frequency, or leave it at that of an idle CPU, and INIT does not change that. So a compute core
 * asks for the highest frequency that Linux's policy allows, by one register.
 *
 * A whole core asks at its start, by the policy that its CPU had under Linux. A sibling asks when
 * a thread arrives, by the present policy of Linux's CPU on that core. Without a thread it asks for
 * the lowest frequency, because a core follows the higher request of its two hardware threads.
 */
#include <linux/bitfield.h>
#include <linux/cpu.h>
#include <linux/cpufreq.h>
#include <linux/module.h>
#include <asm/msr.h>
#include "compat/warnings.h"
#include "core.h"

/* The levels of performance in the requests of Intel's HWP and AMD's CPPC. */
#define INTEL_MIN	GENMASK_ULL(7, 0)
#define INTEL_MAX	GENMASK_ULL(15, 8)
#define AMD_MAX		GENMASK_ULL(7, 0)
#define AMD_MIN		GENMASK_ULL(15, 8)
#define DESIRED		GENMASK_ULL(23, 16)
#define PREFERENCE	GENMASK_ULL(31, 24)	/* with all bits set, energy comes before speed */
/* The lowest levels, in the registers of capabilities. */
#define INTEL_LOWEST	GENMASK_ULL(31, 24)
#define AMD_LOWEST	GENMASK_ULL(7, 0)

/* Without HWP, Intel's processors take a multiple of their base clock. */
#define INTEL_RATIO	GENMASK_ULL(15, 8)
#define INTEL_BASE_KHZ	100000

static bool frequency = true;
module_param(frequency, bool, 0444);
MODULE_PARM_DESC(frequency, "compute cores set their clock frequency; 0: they may be slow");

static int hotplug;

/* The register by which Linux's driver sets the frequency; 0 if the module does not know it. */
static u32 register_of(unsigned int cpu, const char *driver)
{
	u64 value;

	/* HWP's registers cannot be read before HWP is switched on. */
	if (!strcmp(driver, "intel_pstate") || !strcmp(driver, "intel_cpufreq"))
		return rdmsrq_safe_on_cpu(cpu, MSR_HWP_REQUEST, &value) ? MSR_IA32_PERF_CTL :
									  MSR_HWP_REQUEST;
	/* Older processors take amd-pstate's requests through their firmware. */
	if (str_has_prefix(driver, "amd-pstate"))
		return boot_cpu_has(X86_FEATURE_CPPC) ? MSR_AMD_CPPC_REQ : 0;
	if (strcmp(driver, "acpi-cpufreq"))
		return 0;
	if (boot_cpu_has(X86_FEATURE_HW_PSTATE))
		return MSR_AMD_PERF_CTL;
	return boot_cpu_has(X86_FEATURE_EST) ? MSR_IA32_PERF_CTL : 0;
}

/* The value of the register for the highest frequency that the policy allows. */
static u64 fastest(struct cpufreq_policy *policy, u32 msr, u64 now)
{
	struct cpufreq_frequency_table *state;
	u64 ratio;

	switch (msr) {
	case MSR_HWP_REQUEST:
		return (now & ~(INTEL_MIN | DESIRED)) |
		       FIELD_PREP(INTEL_MIN, FIELD_GET(INTEL_MAX, now));
	case MSR_AMD_CPPC_REQ:
		return (now & ~(AMD_MIN | DESIRED)) | FIELD_PREP(AMD_MIN, FIELD_GET(AMD_MAX, now));
	case MSR_IA32_PERF_CTL:
		/* ACPI's tables do not tell the turbo frequency, at which the CPU may be now. */
		ratio = max_t(u64, policy->max / INTEL_BASE_KHZ, FIELD_GET(INTEL_RATIO, now));
		return (now & ~INTEL_RATIO) | FIELD_PREP(INTEL_RATIO, ratio);
	default:
		/* The table has the numbers of the P-states, the fastest first. */
		cpufreq_for_each_valid_entry(state, policy->freq_table)
			if (state->frequency <= policy->max)
				return state->driver_data;
		return now;
	}
}

/* The value of the register for the lowest frequency of the processor. */
static u64 slowest(struct cpufreq_policy *policy, u32 msr, u64 now)
{
	struct cpufreq_frequency_table *state;
	u64 levels, lowest;

	switch (msr) {
	case MSR_HWP_REQUEST:
		if (rdmsrq_safe_on_cpu(policy->cpu, MSR_HWP_CAPABILITIES, &levels))
			return now;
		lowest = FIELD_GET(INTEL_LOWEST, levels);
		return (now & ~(INTEL_MIN | INTEL_MAX | DESIRED)) |
		       FIELD_PREP(INTEL_MIN, lowest) | FIELD_PREP(INTEL_MAX, lowest) |
		       (boot_cpu_has(X86_FEATURE_HWP_EPP) ? PREFERENCE : 0);
	case MSR_AMD_CPPC_REQ:
		if (rdmsrq_safe_on_cpu(policy->cpu, MSR_AMD_CPPC_CAP1, &levels))
			return now;
		lowest = FIELD_GET(AMD_LOWEST, levels);
		return (now & ~(AMD_MIN | AMD_MAX | DESIRED)) | PREFERENCE |
		       FIELD_PREP(AMD_MIN, lowest) | FIELD_PREP(AMD_MAX, lowest);
	case MSR_IA32_PERF_CTL:
		lowest = policy->cpuinfo.min_freq / INTEL_BASE_KHZ;
		return (now & ~INTEL_RATIO) | FIELD_PREP(INTEL_RATIO, lowest);
	default:
		cpufreq_for_each_valid_entry(state, policy->freq_table)
			now = state->driver_data;
		return now;
	}
}

/* The core ignores a write that fails, so Linux tries the write first, and warns. */
static bool is_accepted(unsigned int cpu, u32 msr, u64 value, u64 before)
{
	return !wrmsrq_safe_on_cpu(cpu, msr, value) && !wrmsrq_safe_on_cpu(cpu, msr, before);
}

/* Takes the speeds of @seat from @cpu. Without a policy Linux does not change that CPU's speed. */
static void take_speeds(struct decouple_seat *seat, unsigned int cpu)
{
	struct cpufreq_policy *policy = frequency ? cpufreq_cpu_get(cpu) : NULL;
	u32 msr, tried = seat->speed_register;
	const char *driver;
	u64 now;

	if (!policy)
		return;
	seat->had_policy = true;
	driver = cpufreq_get_current_driver();
	msr = register_of(cpu, driver);
	if (msr && !rdmsrq_safe_on_cpu(cpu, msr, &now)) {
		seat->speed = fastest(policy, msr, now);
		seat->idle_speed = slowest(policy, msr, now);
		/* The trial could undo a request of Linux's driver, so a sibling makes only one. */
		if ((cpu == seat->core->number || msr != tried) &&
		    !is_accepted(cpu, msr, seat->speed, now))
			msr = 0;
	} else {
		msr = 0;
	}
	WRITE_ONCE(seat->speed_register, msr);
	if (!msr)
		decouple_warn_once("compute cores may be slow: the module cannot set their frequency under %s; boot with cpufreq.off=1\n",
				   driver);
	cpufreq_cpu_put(policy);
}

/* Notes the speed of a CPU that is online. */
int decouple_note_speed(unsigned int cpu)
{
	if (decouple_cores[cpu].seats)
		take_speeds(decouple_cores[cpu].seats, cpu);
	return 0;
}

static bool is_sibling(struct decouple_seat *seat)
{
	return decouple_places[seat->core->number].linux_cpu != seat->core->number;
}

static void ask_for(struct decouple_seat *seat, u64 value)
{
	u32 msr = READ_ONCE(seat->speed_register);

	if (!msr || !seat->alive)
		return;
	pr_debug("decouple: core %u writes MSR %#x = %#llx\n", seat->core->number, msr, value);
	seat->link->speed_register = msr;
	seat->link->speed = value;
	decouple_ask(seat, MK_LINK_SPEED);
	/* A core that rests would serve the request only when its next thread comes. */
	decouple_kick(seat);
}

/* To call when a thread has claimed the core of @seat. This function sleeps. */
void decouple_renew_speed(struct decouple_seat *seat)
{
	if (is_sibling(seat)) {
		take_speeds(seat, decouple_places[seat->core->number].linux_cpu);
	} else if (!seat->had_policy) {
		/* The CPU was offline whenever cpufreq had a driver, so Linux's first CPU stands in. */
		take_speeds(seat, cpumask_first(cpu_online_mask));
		ask_for(seat, seat->speed);
	}
}

/* To call when a thread arrives on the core of @seat, or has left it. */
void decouple_set_sibling_speed(struct decouple_seat *seat, bool has_thread)
{
	if (is_sibling(seat))
		ask_for(seat, has_thread ? seat->speed : seat->idle_speed);
}

/* To call when the core of @seat has started. */
void decouple_start_speed(struct decouple_seat *seat)
{
	decouple_renew_speed(seat);
	ask_for(seat, is_sibling(seat) ? seat->idle_speed : seat->speed);
	if (seat->speed_register)
		pr_info_once("decouple: core %u sets its frequency by MSR %#x = %#llx\n",
			     seat->core->number, seat->speed_register, seat->speed);
	else if (frequency && !seat->had_policy && cpufreq_get_current_driver())
		decouple_warn_once("core %u may be slow: cpufreq's driver has no policy for it\n",
				   seat->core->number);
}

/*
 * Linux calls decouple_note_speed() before cpufreq lets go of a CPU, unless cpufreq's driver has
 * registered later. So the pool calls it, too, before it borrows a CPU.
 */
int decouple_speed_init(void)
{
	unsigned int cpu;

	cpus_read_lock();
	for_each_online_cpu(cpu)
		decouple_note_speed(cpu);
	hotplug = cpuhp_setup_state_nocalls_cpuslocked(CPUHP_AP_ONLINE_DYN, "decouple/speed",
						       NULL, decouple_note_speed);
	cpus_read_unlock();
	return min(hotplug, 0);
}

void decouple_speed_exit(void)
{
	cpuhp_remove_state_nocalls(hotplug);
}
