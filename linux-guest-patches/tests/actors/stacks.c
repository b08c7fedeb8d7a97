// SPDX-License-Identifier: GPL-2.0
/* Scenes about the two stacks of a decoupled thread. */
#include "actors.h"

enum { PAGES = 400, CALLS = 40, OFFSETS = 64 };

/* Each step on Linux ends with one of these interrupts. */
static long work_interrupts(void)
{
	char *at = strstr(get("/proc/interrupts"), "IWI:") + strlen("IWI:");
	long sum = 0;

	for (int cpu = 0; cpu < CPU_COUNT; cpu++)
		sum += strtol(at, &at, 10);
	return sum;
}

static int descend(int pages)
{
	volatile char page[4096];

	page[0] = 1;
	return pages ? descend(pages - 1) + page[0] : 0;
}

static void grow(int unused)
{
	long steps;

	decouple_self();
	steps = work_interrupts();
	MUST(descend(PAGES) == PAGES);
	steps = work_interrupts() - steps;
	EXPECT(steps < PAGES / 10, "%d pages of the stack have cost %ld steps on Linux", PAGES, steps);
}

static bool expect_cheap_growth(int unused, int unused_too)
{
	return in_child(grow, 0);
}

static void make_calls(int unused)
{
	decouple_self();
	for (int i = 0; i < CALLS; i++)
		umask(022);
}

static bool expect_random_offsets(int unused, int unused_too)
{
	uint64_t seen = 0;

	MUST(put(TRACING "kprobe_events", "p:actors/stack __x64_sys_umask stack=%sp") &&
	     put(TRACING "events/actors/stack/enable", "1") && !close(open(TRACING "trace", O_WRONLY | O_TRUNC)));
	in_child(make_calls, 0);
	for (char *at = get(TRACING "trace"); (at = strstr(at, "stack="));)
		seen |= 1ULL << strtoull(at + strlen("stack="), &at, 16) / 16 % OFFSETS;
	MUST(put(TRACING "events/actors/stack/enable", "0") && put(TRACING "kprobe_events", "-:actors/stack"));
	EXPECT(__builtin_popcountll(seen) > 2, "%d calls have had the offsets %#lx", CALLS, seen);
	return true;
}

static const struct action actions[] = {
	{ "expect-cheap-growth", expect_cheap_growth, 1, 1, 0 },
	{ "expect-random-offsets", expect_random_offsets, 1, 1, 0 },
	{ }
};

const struct actor stacks = { actions };
