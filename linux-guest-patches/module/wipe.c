// SPDX-License-Identifier: GPL-2.0
/*
 * Linux fills a fresh huge page with zeros on the CPU that handles the fault. So a few service
 * cores would fill the pages of all ranks, one after the other, while the compute cores wait. A
 * probe lets the thread's own core do that work.
 */
#include <linux/kprobes.h>
#include "decouple.h"

#define PAGES_AT_ONCE	(MK_LATE_WIPED_BYTES >> PAGE_SHIFT)

static void wait_for_core(struct decouple_seat *seat)
{
	prepare_to_rcuwait(&seat->wait);
	while (decouple_has_core(seat)) {
		decouple_check_life(seat);
		set_current_state(TASK_UNINTERRUPTIBLE);
		decouple_set_bell(seat);
		if (decouple_has_core(seat))
			schedule();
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

/* With init_on_alloc the allocator has just cleared the page, unless it is from hugetlb's pool. */
static bool is_clear(struct page *first)
{
	return want_init_on_alloc(0) && !PageHuge(first);
}

static void leave_as_it_is(void)
{
}

static int wipe_wanted(struct kprobe *probe, struct pt_regs *regs)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	unsigned long pages = compound_nr((struct page *)regs->di);

	if (seat && is_clear((struct page *)regs->di)) {
		regs->ip = (unsigned long)leave_as_it_is;
		return 1;
	}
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
}

void decouple_wipe_exit(void)
{
	if (probe.addr)
		unregister_kprobe(&probe);
}
