// SPDX-License-Identifier: GPL-2.0
/*
 * Linux fills a fresh huge page with zeros on the CPU that handles the fault. So a few service
 * cores would fill the pages of all ranks, one after the other, while the compute cores wait. A
 * probe lets the thread's own core do that work.
 */
#include <linux/kprobes.h>
#include "compat/wrapper.h"
#include "core/core.h"
#include "memory.h"

#define PAGES_AT_ONCE	(MK_LATE_WIPED_BYTES >> PAGE_SHIFT)

static void wait_for_core(struct decouple_seat *seat)
{
	unsigned int seconds = 0;

	prepare_to_rcuwait(&seat->wait);
	while (decouple_has_core(seat)) {
		decouple_check_life(seat);
		set_current_state(TASK_UNINTERRUPTIBLE);
		decouple_set_bell(seat);
		if (decouple_has_core(seat) && !schedule_timeout(HZ))
			decouple_remind(seat, ++seconds * MSEC_PER_SEC);
	}
	finish_rcuwait(&seat->wait);
	WRITE_ONCE(seat->link->bell, 0);
}

/* Runs in the place of Linux's function. The thread counts as away, so nobody takes its core. */
static void wipe_on_core(struct page *first, struct decouple_seat *seat, unsigned long pages)
{
	unsigned long done;

	for (done = 0; done < pages; done += PAGES_AT_ONCE) {
		seat->link->wiped = PFN_PHYS(page_to_pfn(first) + done);
		decouple_give_frame(seat, MK_LATE_ANSWER_WIPE);
		wait_for_core(seat);
	}
	/* From this store on, other threads may take the core. */
	smp_store_release(&seat->place, seat->claim);
}

/* True if current is in Linux for a trap, and now keeps its core as if it were away. */
static bool keep_core(struct decouple_seat *seat)
{
	/* Read the claim before its thread. No claim comes twice, so the exchange proves both. */
	s64 claim = smp_load_acquire(&seat->place);

	return claim != DECOUPLE_IN_LINUX && claim != DECOUPLE_AWAY &&
	       READ_ONCE(seat->task) == current && !READ_ONCE(seat->leave) &&
	       try_cmpxchg(&seat->place, &claim, DECOUPLE_AWAY);
}

/* void WIPE(struct page *first or its folio, ...) */
#ifdef LACKS_FOLIO_ZERO_USER
#define WIPE	"clear_huge_page"
#else
#define WIPE	"folio_zero_user"
#endif

typedef gfp_t flags_for(struct vm_area_struct *vma);

DEFINE_WRAPPER(huge_page_flags, flags_for, "vma_thp_gfp_mask");

/* Linux has been seen to clear a transparent huge page that init_on_alloc had cleared already. */
static bool clears_twice;

/* With __GFP_ZEROTAGS the allocator leaves the clearing to a function that is empty on x86. */
static gfp_t huge_page_flags(struct vm_area_struct *vma)
{
	gfp_t flags = call_wrapped(huge_page_flags)(vma);

	if (READ_ONCE(clears_twice) && vma && vma_is_anonymous(vma) && decouple_seat_of(current))
		flags |= __GFP_ZEROTAGS;
	return flags;
}

static int wipe_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	unsigned long pages = compound_nr((struct page *)regs->di);

	if (!READ_ONCE(clears_twice) && !PageHuge((struct page *)regs->di))
		WRITE_ONCE(clears_twice, true);
	if (!seat || pages % PAGES_AT_ONCE || !keep_core(seat))
		return 0;
	regs->ip = (unsigned long)wipe_on_core;
	regs->si = (unsigned long)seat;
	regs->dx = pages;
	return 1;
}

static struct kprobe probe = { .symbol_name = WIPE, .pre_handler = wipe_wanted };

void decouple_wipe_init(void)
{
	decouple_divert(&probe, "service cores clear the huge pages of decoupled threads");
	wrapper_huge_page_flags.never_sleeps = true;
	/* Under a kernel that relies on the allocator's zeros, the wrapper would leak old data. */
	if (IS_ENABLED(CONFIG_TRANSPARENT_HUGEPAGE) && !__is_defined(TRUSTS_INIT_ON_ALLOC) &&
	    want_init_on_alloc(0))
		wrap(huge_page_flags, "service cores clear transparent huge pages (init_on_alloc)");
}

void decouple_wipe_exit(void)
{
	if (probe.addr)
		unregister_kprobe(&probe);
}
