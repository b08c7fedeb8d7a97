// SPDX-License-Identifier: GPL-2.0
/*
 * The rule of decouple/open.h on the host. Random machines go through random histories of seats and
 * reservations. After each step the open CPUs of random tasks must keep the rule's promises.
 */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "../files/arch/um/os-mk/decouple/open.h"

#define MOST	192
#define WORDS	(MOST / OPEN_WORD_BITS)

static unsigned long active[WORDS], occupied[WORDS], reserved[WORDS], taken[WORDS], beside[WORDS];
static int cpus, apart;

static bool has(const unsigned long *set, int cpu)
{
	return set[cpu / OPEN_WORD_BITS] >> cpu % OPEN_WORD_BITS & 1;
}

static void put(unsigned long *set, int cpu, bool is_in)
{
	set[cpu / OPEN_WORD_BITS] &= ~(1UL << cpu % OPEN_WORD_BITS);
	set[cpu / OPEN_WORD_BITS] |= (unsigned long)is_in << cpu % OPEN_WORD_BITS;
}

/* One event: a seat, a reservation or a CPU comes or goes. */
static void step(int load)
{
	int cpu = rand() % cpus, event = rand() % 8;

	if (event == 0)
		put(reserved, cpu, rand() % 4 == 0);
	else if (event == 1 && !has(occupied, cpu))
		put(active, cpu, rand() % 4);
	else
		put(occupied, cpu, has(active, cpu) && rand() % 100 < load);
	for (cpu = 0; cpu < cpus; cpu++) {
		put(taken, cpu, has(occupied, cpu) || has(reserved, cpu));
		put(beside, cpu, apart && has(occupied, apart == 1 ? cpu ^ 1 : (cpu + apart) % cpus));
	}
}

/* Up to @width CPUs in a row. */
static void draw(unsigned long *set, int first, int width)
{
	memset(set, 0, WORDS * sizeof(*set));
	for (int cpu = first; cpu < first + width && cpu < cpus; cpu++)
		put(set, cpu, true);
}

/* 2: a quiet CPU; 1: a free one beside a rank; 0: none for a stranger. */
static int worth(int cpu)
{
	return !has(active, cpu) || has(taken, cpu) ? 0 : has(beside, cpu) ? 1 : 2;
}

static int best_of(const unsigned long *set)
{
	int best = 0;

	for (int cpu = 0; cpu < cpus; cpu++)
		if (has(set, cpu) && worth(cpu) > best)
			best = worth(cpu);
	return best;
}

/* The promise that the answer for these facts breaks, or NULL. */
static const char *broken(const struct open_facts *facts, int *set_number)
{
	int own = best_of(facts->affinity), count = 0, equals = 0;
	const unsigned long *from = own || facts->keeps_affinity ? facts->affinity : facts->cpuset;
	int best = best_of(from);
	unsigned long open[WORDS];

	*set_number = !best ? 5 : (own ? 3 : 5) - best;
	if (open_find(open, facts) != !!best)
		return "a task shares a rank's core only if it has no other";
	for (int cpu = 0; cpu < cpus && best; cpu++) {
		if (has(open, cpu) && !has(from, cpu))
			return "a task leaves its affinity only if it must and may, and never its cpuset";
		if (has(open, cpu) && worth(cpu) != best)
			return "a task keeps off a rank's physical core while it has another";
		count += has(open, cpu);
		equals += has(from, cpu) && worth(cpu) == best;
	}
	if (best && count != (!own && facts->refuge >= 0 ? 1 : equals))
		return "the tasks of one CPU have one refuge, and all others get each equal CPU";
	return NULL;
}

int main(void)
{
	unsigned long affinity[WORDS], cpuset[WORDS];
	long met[6] = { };
	int set;

	for (int history = 0; history < 300; history++) {
		int load = rand() % 101;

		cpus = 2 + 2 * (rand() % (history % 2 ? 6 : MOST / 2));
		apart = rand() % 3 ? (rand() % 2 ? 1 : cpus / 2) : 0;
		draw(active, 0, cpus);
		draw(occupied, 0, 0);
		draw(reserved, 0, 0);
		for (int event = 0; event < 3 * cpus; event++) {
			int first = rand() % cpus, width = 1 + rand() % 3 * (rand() % 4);
			int below = rand() % (first + 1);
			struct open_facts facts = {
				(cpus + OPEN_WORD_BITS - 1) / OPEN_WORD_BITS, active, affinity, cpuset,
				taken, beside, rand() % 4 == 0, width == 1 ? rand() % cpus : -1
			};
			const char *promise;

			step(load);
			draw(affinity, first, width);
			draw(cpuset, first - below, below + width + rand() % 4);
			promise = broken(&facts, &set);
			if (promise) {
				printf("history %d, event %d: %s\n", history, event, promise);
				return 1;
			}
			met[set]++;
		}
	}
	for (set = 1; set <= 5; set++)
		if (met[set] < 100) {
			printf("only %ld tasks have met set %d\n", met[set], set);
			return 1;
		}
	return 0;
}
