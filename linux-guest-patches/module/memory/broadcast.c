// SPDX-License-Identifier: GPL-2.0
/*
 * Flushes that interrupt no compute core, on processors that have INVLPGB. flush.c gives each
 * address space a PCID of its own, so other programs keep their translations.
 */
#include <linux/module.h>
#include <linux/pfn.h>
#include "core/broadcast.h"
#include "guard/trust.h"
#include "memory.h"

#define CPUID_INVLPGB		BIT(3)
#define CPUID_MORE_PAGES	GENMASK(15, 0)
/* Some processors before Zen 3 claim the instruction, and execute it wrongly. */
#define FAMILY_ZEN_3		0x19

/* Each broadcast occupies all cores for a moment, so a longer range costs the PCID's whole TLB. */
#define MOST_PAGES		512

static bool broadcast = true;
module_param(broadcast, bool, 0444);
MODULE_PARM_DESC(broadcast, "flush by INVLPGB if the processor has it (default: yes)");

void decouple_broadcast_init(void)
{
	if (!broadcast || boot_cpu_data.x86_vendor != X86_VENDOR_AMD ||
	    boot_cpu_data.x86 < FAMILY_ZEN_3 || !boot_cpu_has(X86_FEATURE_PCID) ||
	    !(cpuid_ebx(0x80000008) & CPUID_INVLPGB))
		return;
	decouple_broadcast_pages = (cpuid_edx(0x80000008) & CPUID_MORE_PAGES) + 1;
	pr_info("decouple: unmaps reach computing threads by INVLPGB, without an interrupt\n");
}

/**
 * decouple_broadcast() - drop translations on all compute cores, without an interrupt
 * @pcid: the PCID of the address space there
 * @start: the first address that has changed
 * @end: the address after the last. Linux names all addresses if it has changed many
 */
void decouple_broadcast(u32 pcid, unsigned long start, unsigned long end)
{
	unsigned long pages = PFN_DOWN(end - 1) - PFN_DOWN(start) + 1;

	if (pages > MOST_PAGES)
		pages = 0;
	start &= PAGE_MASK;
	preempt_disable();
	if (!decouple_guard_broadcast(pcid, start, pages))
		broadcast_natively(pcid, start, pages);
	preempt_enable();
}
