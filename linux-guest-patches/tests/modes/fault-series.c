// SPDX-License-Identifier: GPL-2.0
/*
 * A thread fills a mapping page by page, and then somebody changes that mapping. The module keeps
 * the mapping locked between faults. If it forgets to unlock it, this program does not end.
 */
#include "modes.h"
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>

#define PAGE	4096UL
#define SIZE	(32 * PAGE)
#define ROUNDS	20

static char *memory;
static atomic_bool filled, changed;

static void map(void)
{
	memory = mmap(NULL, SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (memory == MAP_FAILED) {
		perror("mmap");
		exit(1);
	}
	filled = false;
	changed = false;
}

static void fill(void)
{
	for (size_t i = 0; i < SIZE; i += PAGE)
		memory[i] = 1;
	/* The caller may look at the signal handler's result only after these writes. */
	atomic_signal_fence(memory_order_seq_cst);
}

static void *unmap_when_filled(void *unused)
{
	while (!filled)
		usleep(1000);
	EXPECT(!munmap(memory, SIZE), "errno %d", errno);
	changed = true;
	return NULL;
}

/* The thread that has filled the mapping computes, and makes no system call. */
static void by_another_thread(void)
{
	pthread_t thread;

	map();
	pthread_create(&thread, NULL, unmap_when_filled, NULL);
	fill();
	filled = true;
	while (!changed)
		;
	pthread_join(thread, NULL);
}

static void on_fault(int sig)
{
	changed = !mprotect(memory, SIZE, PROT_READ | PROT_WRITE);
}

/* The series ends at a page that may not be written, which is the first of another mapping. */
static void by_a_handler(void)
{
	map();
	mprotect(memory + SIZE / 2, SIZE / 2, PROT_READ);
	fill();
	EXPECT(changed, "a write to a read-only page has raised no signal");
	munmap(memory, SIZE);
}

static void by_the_same_thread(void)
{
	map();
	fill();
	EXPECT(!munmap(memory, SIZE), "errno %d", errno);
}

int main(void)
{
	signal(SIGSEGV, on_fault);
	for (int round = 0; round < ROUNDS && !wrong; round++) {
		by_another_thread();
		by_a_handler();
		by_the_same_thread();
	}
	return wrong;
}
