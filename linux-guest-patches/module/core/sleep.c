// SPDX-License-Identifier: GPL-2.0
/*
 * The sleep of a sibling that has no thread. A core sleeps no deeper than its lighter hardware
 * thread, so HLT there would keep the core and its package out of their deep states. The sibling
 * takes the deepest state that Linux's driver knows, as an offline CPU does.
 */
#include <linux/acpi.h>
#include <linux/cpuidle.h>
#include <linux/module.h>
#include <acpi/processor.h>
#include "core.h"

/* intel_idle keeps the hint for MWAIT in these bits of a state's flags. */
#define INTEL_HINT_SHIFT	24

static bool deep_sleep = true;
module_param(deep_sleep, bool, 0444);
MODULE_PARM_DESC(deep_sleep, "a sibling without a thread takes the deepest idle state; 0: HLT");

static bool mwait = true;
module_param(mwait, bool, 0444);
MODULE_PARM_DESC(mwait, "a thread and its Linux context wait for each other by MWAIT; 0: by PAUSE");

/* The leaf of CPUID that describes MONITOR. */
#define MONITOR_LEAF	5

/* True if a store ends an MWAIT. An emulator whose MWAIT only spins names no size of the line. */
bool decouple_has_mwait(void)
{
	static int line_bytes = -1;

	if (READ_ONCE(line_bytes) < 0)
		WRITE_ONCE(line_bytes, boot_cpu_has(X86_FEATURE_MWAIT) ?
				       (u16)cpuid_eax(MONITOR_LEAF) : 0);
	return mwait && READ_ONCE(line_bytes) && boot_option_idle_override == IDLE_NO_OVERRIDE &&
	       !boot_cpu_has_bug(X86_BUG_MONITOR) && !boot_cpu_has_bug(X86_BUG_CLFLUSH_MONITOR);
}

static void follow_intel_idle(struct cpuidle_driver *driver, struct mk_link *link)
{
	int i;

	/* State 0 polls. */
	for (i = 1; i < driver->state_count; i++) {
		if (driver->states[i].flags & (CPUIDLE_FLAG_UNUSABLE | CPUIDLE_FLAG_OFF))
			continue;
		link->sleep = MK_SLEEP_MWAIT;
		link->sleep_argument = driver->states[i].flags >> INTEL_HINT_SHIFT;
	}
}

static void follow_acpi(struct cpuidle_driver *driver, unsigned int cpu, struct mk_link *link)
{
#ifdef CONFIG_ACPI
	struct acpi_processor *processor = per_cpu(processors, cpu);
	struct acpi_processor_cx *state;
	int i;

	/* The driver has left out the states beyond processor.max_cstate. */
	for (i = 1; processor && i <= processor->power.count && i < driver->state_count; i++) {
		state = &processor->power.states[i];
		if (!state->valid)
			continue;
		if (state->entry_method == ACPI_CSTATE_FFH)
			link->sleep = MK_SLEEP_MWAIT;
		/* By a port, a deeper type would need flushed caches or a stopped bus master. */
		else if (state->entry_method == ACPI_CSTATE_SYSTEMIO && state->type <= ACPI_STATE_C2)
			link->sleep = MK_SLEEP_PORT;
		else
			continue;
		link->sleep_argument = state->address;
	}
#endif
}

/* To call before the core of @seat starts. Without a known driver the core waits by HLT. */
void decouple_choose_sleep(struct decouple_seat *seat)
{
	unsigned int core = seat->core->number, cpu = decouple_places[core].linux_cpu;
	struct cpuidle_driver *driver = cpuidle_get_driver();
	struct mk_link *link = seat->link;

	link->waits_by_mwait = cpu != core && decouple_has_mwait();
	if (decouple_has_mwait())
		pr_info_once("decouple: contexts wait by MWAIT\n");
	if (cpu == core || !deep_sleep || !driver)
		return;
	if (!strcmp(driver->name, "intel_idle"))
		follow_intel_idle(driver, link);
	else if (!strcmp(driver->name, "acpi_idle"))
		follow_acpi(driver, cpu, link);
	if (link->sleep != MK_SLEEP_HALT)
		pr_info_once("decouple: idle siblings sleep by %s %#x\n",
			     link->sleep == MK_SLEEP_MWAIT ? "MWAIT" : "the port",
			     link->sleep_argument);
}
