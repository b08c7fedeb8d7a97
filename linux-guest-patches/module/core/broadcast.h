/* SPDX-License-Identifier: GPL-2.0 */
/*
 * AMD's INVLPGB drops translations on all cores, and interrupts none (APM volume 3). Linux and the
 * guard both execute the function here, so it calls nothing of Linux's.
 */
#ifndef __DECOUPLE_BROADCAST_H
#define __DECOUPLE_BROADCAST_H

#include <linux/minmax.h>
#include <linux/types.h>
#include <asm/page.h>

/* The operands that count. Compute cores are no guests, so their ASID is 0. */
#define BROADCAST_BY_ADDRESS	1
#define BROADCAST_BY_PCID	2
#define BROADCAST_BY_ASID	4

/* The pages that one instruction can name. 0: the module does not broadcast. */
extern unsigned int decouple_broadcast_pages;

static __always_inline void invlpgb(u64 address_and_flags, u32 more_pages, u32 pcid)
{
	asm volatile(".byte 0x0f, 0x01, 0xfe"
		     : : "a" (address_and_flags | BROADCAST_BY_PCID | BROADCAST_BY_ASID),
			 "c" (more_pages), "d" (pcid << 16) : "memory");
}

static __always_inline void tlbsync(void)
{
	asm volatile(".byte 0x0f, 0x01, 0xff" : : : "memory");
}

/* On return no core has translations of these pages under @pcid. No @pages: of any page. */
static __always_inline void broadcast_natively(u32 pcid, u64 address, u32 pages)
{
	u32 most = decouple_broadcast_pages, now;

	if (!pages)
		invlpgb(0, 0, pcid);
	for (; pages; pages -= now, address += now * PAGE_SIZE) {
		now = min(pages, most);
		invlpgb(address | BROADCAST_BY_ADDRESS, now - 1, pcid);
	}
	/*
	 * TLBSYNC waits for the broadcasts of this CPU. On Zen 5 one can miss an entry (AMD's erratum
	 * 1718, Linux's X86_BUG_TLBI). Older kernels do not know the erratum, so all get a second one.
	 */
	tlbsync();
	tlbsync();
}

#endif /* __DECOUPLE_BROADCAST_H */
