// SPDX-License-Identifier: GPL-2.0
/*
 * acpi-cpufreq allows boost on each CPU that goes offline, whatever the administrator has set. So a
 * whole core follows that setting itself when it gets a thread. A sibling shares the frequency of
 * Linux's CPU on its core. Linux sets the register again when the CPU comes online.
 */
#include <linux/cpufreq.h>
#include "compat/settings.h"
#include "core.h"

#define AMD_NO_BOOST	BIT_ULL(25)

/* To call when a thread has claimed the core of @seat. This function sleeps. */
void decouple_note_boost(struct decouple_seat *seat)
{
	const char *driver = cpufreq_get_current_driver();

	seat->forbids_boost = !decouple_on_siblings && seat->speed_register && driver &&
			      !strcmp(driver, "acpi-cpufreq") &&
			      decouple_setting_has("sys/devices/system/cpu/cpufreq/boost", "0");
}

/* The frame of @seat is trapped. */
void decouple_set_boost(struct decouple_seat *seat)
{
	bool is_amd = boot_cpu_has(X86_FEATURE_CPB), is_done;
	u64 bit = is_amd ? AMD_NO_BOOST : MSR_IA32_MISC_ENABLE_TURBO_DISABLE;
	struct mk_link *link = seat->link;

	if (!seat->forbids_boost && !seat->has_forbidden_boost)
		return;
	seat->has_forbidden_boost = seat->forbids_boost;
	link->registers[0] = is_amd ? MSR_K7_HWCR : MSR_IA32_MISC_ENABLE;
	is_done = decouple_access_registers(seat, MK_LATE_ANSWER_READ, 1);
	link->register_values[0] = (link->register_values[0] & ~bit) | (seat->forbids_boost ? bit : 0);
	if (is_done && decouple_access_registers(seat, MK_LATE_ANSWER_WRITE, 1))
		pr_info_once("decouple: core %u switches boost off by MSR %#x = %#llx\n",
			     seat->core->number, link->registers[0], link->register_values[0]);
	else
		pr_warn_once("decouple: warning: core %u may boost although boost is off\n",
			     seat->core->number);
}
