/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The rule that tells which CPUs are *open* to a task without a seat. It is a pure function of
 * bitmaps, which tests/open-test.c tries on the host. docs/design/boot-mode.md has the reasons.
 *
 * The open CPUs are the first of these sets that is not empty:
 *
 *   1. the quiet CPUs of the task's affinity     *quiet*: no thread of its physical core has a seat
 *   2. the free CPUs of its affinity             *free*: neither occupied nor reserved for others
 *   3. the quiet CPUs of its cpuset              only for a task that may leave its affinity
 *   4. the free CPUs of its cpuset               the same
 *   5. its affinity                              the task shares a core with a decoupled thread
 *
 * A task that is bound to one CPU gets only one CPU of set 3 or 4, so that the tasks that have left
 * that CPU still take turns.
 */
#ifndef __DECOUPLE_OPEN_H
#define __DECOUPLE_OPEN_H

#define OPEN_WORD_BITS	(8 * sizeof(unsigned long))

struct open_facts {
	unsigned int words;		/* of each bitmap */
	const unsigned long *active;	/* CPUs that can have tasks */
	const unsigned long *affinity, *cpuset;
	const unsigned long *taken;	/* CPUs that are not free for this task */
	const unsigned long *beside;	/* CPUs that are not quiet for this task, although they may be free */
	bool keeps_affinity;
	int refuge;	/* for a task that is bound to one CPU: where the search begins. Otherwise -1 */
};

static inline bool open_take(unsigned long *open, const struct open_facts *facts,
			     const unsigned long *from, bool must_be_quiet)
{
	unsigned long any = 0;

	for (unsigned int i = 0; i < facts->words; i++) {
		open[i] = from[i] & facts->active[i] & ~facts->taken[i];
		if (must_be_quiet)
			open[i] &= ~facts->beside[i];
		any |= open[i];
	}
	return any;
}

/* Keeps the first CPU of @open from @cpu on, or else the first of all. @open is not empty. */
static inline void open_keep_one(unsigned long *open, unsigned int words, unsigned int cpu)
{
	while (!(open[cpu / OPEN_WORD_BITS] >> cpu % OPEN_WORD_BITS & 1))
		cpu = (cpu + 1) % (words * OPEN_WORD_BITS);
	for (unsigned int i = 0; i < words; i++)
		open[i] = i == cpu / OPEN_WORD_BITS ? 1UL << cpu % OPEN_WORD_BITS : 0;
}

/* Puts the open CPUs into @open. False: that is set 5, and @open means nothing. */
static inline bool open_find(unsigned long *open, const struct open_facts *facts)
{
	if (open_take(open, facts, facts->affinity, true) ||
	    open_take(open, facts, facts->affinity, false))
		return true;
	if (facts->keeps_affinity || (!open_take(open, facts, facts->cpuset, true) &&
				      !open_take(open, facts, facts->cpuset, false)))
		return false;
	if (facts->refuge >= 0)
		open_keep_one(open, facts->words, facts->refuge);
	return true;
}

#endif /* __DECOUPLE_OPEN_H */
