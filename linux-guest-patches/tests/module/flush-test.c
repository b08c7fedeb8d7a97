// SPDX-License-Identifier: GPL-2.0
/*
 * A thread replaces pages while a decoupled thread of its process computes. The decoupled thread
 * must then find the new pages. Two compute cores must be free. Prints TAP.
 *
 *   flush-test [interrupts]   each replacement interrupts the decoupled threads
 *   flush-test silent         the processor has INVLPGB, so most replacements do not
 *
 * cc -static -O2 -pthread -I../../files/include/uapi -o flush-test flush-test.c
 */
#include "../decouple-tests.h"
#include <pthread.h>
#include <stdatomic.h>

#define PAGE	4096L
#define MOST	2048
#define ROUNDS	6
#define READERS	2
/* Another mapping keeps the top-level entry of NEAR. The far addresses have their own. */
#define NEAR	((char *)(1L << 32))
#define FAR	((char *)(1L << 45))
#define FAR_57	((char *)(1L << 55))	/* with five levels of page tables */

/* The file has MOST pages of zeros, and as many of ones. */
static int file;

/* The main thread writes an order while the readers wait. */
static struct {
	char *pages;
	long count;
	char content;
	atomic_long number;
} order;

static struct reader {
	int core;
	atomic_long done;
	long stale, interrupts;
} readers[READERS];

/* The return from an interrupt replaces the selector 1 in ES by 0. */
static bool was_interrupted(void)
{
	unsigned short selector;

	asm volatile("mov %%es, %0; mov %1, %%es" : "=&r" (selector) : "r" (1));
	return selector != 1;
}

static void *read_pages(void *argument)
{
	struct reader *reader = argument;
	long i;

	if (attach(open_device(), 0, gettid(), reader->core) != reader->core)
		abort();
	for (;; reader->done++) {
		while (reader->done == order.number)
			;
		/* The pages that were read last are the most likely to have old translations. */
		for (i = 0; i < order.count; i++)
			reader->stale += order.pages[(order.content ? i : order.count - 1 - i) *
						     PAGE] != order.content;
		reader->interrupts += was_interrupted();
	}
}

/* The old pages stay in the file, so a stale translation finds the old content. */
static void replace(char *address, long count, char content)
{
	int i;

	munmap(address, count * PAGE);
	if (mmap(address, count * PAGE, PROT_READ, MAP_SHARED | MAP_FIXED | MAP_POPULATE, file,
		 content * MOST * PAGE) != address)
		abort();
	/* A page that has no mark of use yet could fault. */
	for (i = 0; i < count; i++)
		__atomic_load_n(address + i * PAGE, __ATOMIC_SEQ_CST);
	order.pages = address;
	order.count = count;
	order.content = content;
	order.number++;
	for (i = 0; i < READERS; i++)
		while (readers[i].done != order.number)
			usleep(1000);
}

static void check_replacements(char *address, long count, bool silent, const char *what)
{
	bool fresh = true, as_expected = true;
	char name[128];
	int i;

	/* The first round brings the readers' faults. */
	replace(address, count, 0);
	for (i = 0; i < READERS; i++)
		readers[i].interrupts = 0;
	for (i = 1; i <= ROUNDS; i++)
		replace(address, count, i % 2);
	for (i = 0; i < READERS; i++) {
		fresh &= !readers[i].stale;
		as_expected &= readers[i].interrupts == (silent ? 0 : ROUNDS);
		printf("# core %d: %ld stale, %ld interrupted\n", readers[i].core,
		       readers[i].stale, readers[i].interrupts);
		readers[i].stale = 0;
	}
	snprintf(name, sizeof(name), "cores find the new content of %s, %s", what,
		 silent ? "and are not interrupted" : "after an interrupt");
	check(fresh && as_expected, name);
}

int main(int argc, char **argv)
{
	bool silent = argc > 1 && !strcmp(argv[1], "silent");
	pthread_t thread;
	char *far;
	long i;

	file = memfd_create("pages", 0);
	for (i = 0; i < 2 * MOST; i++)
		if (pwrite(file, &(char) { i >= MOST }, 1, i * PAGE) != 1)
			abort();
	mmap(NEAR - PAGE, PAGE, PROT_READ, MAP_SHARED | MAP_FIXED | MAP_POPULATE, file, 0);
	for (i = 0; i < READERS; i++) {
		readers[i].core = i ? second_core() : 1;
		pthread_create(&thread, NULL, read_pages, &readers[i]);
	}
	check_replacements(NEAR, 1, silent, "one page");
	check_replacements(NEAR, 8, silent, "the pages of one broadcast");
	check_replacements(NEAR, 9, silent, "one page more");
	check_replacements(NEAR, 512, silent, "a whole page table");
	check_replacements(NEAR, MOST, silent, "several page tables");
	far = mmap(FAR_57, PAGE, PROT_READ, MAP_SHARED, file, 0) == FAR_57 ? FAR_57 : FAR;
	check_replacements(far, 1, false, "an entry of the top-level table");
	printf("1..%d\n", tests);
	return failures != 0;
}
