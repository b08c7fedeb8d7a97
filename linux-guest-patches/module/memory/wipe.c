// SPDX-License-Identifier: GPL-2.0
/*
 * Linux fills a fresh huge page with zeros on the CPU that handles the fault. So a few service
 * cores would fill the pages of all ranks, one after the other, while the compute cores wait. A
 * hook lets the thread's own core do that work.
 *
 * The thread's context is in the middle of Linux's fault handler, and the thread waits for the
 * answer. The context gives the core the page's address instead, sleeps until the core has written
 * the zeros, and returns to the fault handler.
 *
 * Invariant: the page is all zeros when the hook returns, as after Linux's own function. The
 * context first marks its thread as away, so no other thread can take the core meanwhile. If the
 * thread has lost its core already, or is to leave it, Linux's own function runs.
 */
#include "compat/hook.h"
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

/* True if current is in Linux for a trap, and now keeps its core as if it were away. */
static bool keep_core(struct decouple_seat *seat)
{
	/* Read the claim before its thread. No claim comes twice, so the exchange proves both. */
	s64 claim = smp_load_acquire(&seat->place);

	return claim != DECOUPLE_IN_LINUX && claim != DECOUPLE_AWAY &&
	       READ_ONCE(seat->task) == current && !READ_ONCE(seat->leave) &&
	       try_cmpxchg(&seat->place, &claim, DECOUPLE_AWAY);
}

/*
 * Runs in the place of Linux's function, after keep_core(). The thread counts as away, so nobody
 * takes its core.
 */
static void wipe_on_core(struct page *first)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	unsigned long done;

	for (done = 0; done < compound_nr(first); done += PAGES_AT_ONCE) {
		seat->link->wiped = PFN_PHYS(page_to_pfn(first) + done);
		decouple_give_frame(seat, MK_LATE_ANSWER_WIPE);
		wait_for_core(seat);
	}
	/* From this store on, other threads may take the core. */
	smp_store_release(&seat->place, seat->claim);
}

/* void folio_zero_user(struct page *first or its folio, ...) */
static void *wipe_wanted(struct decouple_hook *hook, const struct pt_regs *regs)
{
	struct decouple_seat *seat = decouple_seat_of(current);
	unsigned long pages = compound_nr((struct page *)regs->di);

	return seat && pages % PAGES_AT_ONCE == 0 && keep_core(seat) ? wipe_on_core : NULL;
}

static struct decouple_hook wipe = { "folio_zero_user", wipe_wanted };

void decouple_wipe_init(void)
{
	if (decouple_add_hook(&wipe))
		decouple_enable_hook(&wipe);
}
