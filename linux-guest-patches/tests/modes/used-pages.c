// SPDX-License-Identifier: GPL-2.0
/*
 * Linux must see which pages a program uses, also after it has cleared the marks. Reclaim
 * depends on these marks, and /proc/PID/smaps shows them.
 */
#include "modes.h"
#include <fcntl.h>
#include <sys/mman.h>

#define SIZE	(8UL << 20)

static volatile char *memory;

/* The part of the mapping that counts as used, in KiB. */
static long referenced(void)
{
	FILE *smaps = fopen("/proc/self/smaps", "r");
	unsigned long start, end;
	char line[512];
	bool here = false;
	long kib = 0;

	while (fgets(line, sizeof(line), smaps)) {
		if (sscanf(line, "%lx-%lx ", &start, &end) == 2)
			here = start < (unsigned long)memory + SIZE && end > (unsigned long)memory;
		else if (here && !strncmp(line, "Referenced:", 11))
			kib += atol(line + 11);
	}
	fclose(smaps);
	return kib;
}

static void use(void)
{
	for (size_t i = 0; i < SIZE; i += 4096)
		(void)memory[i];
}

/* An idle CPU may keep its translations for ever. Linux drops all of them for a large unmap. */
static void flush_tlb(void)
{
	munmap(mmap(NULL, 1 << 20, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0),
	       1 << 20);
}

int main(void)
{
	int marks = open("/proc/self/clear_refs", O_WRONLY), round;

	memory = mmap(NULL, SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	for (round = 0; round < 5; round++) {
		EXPECT(write(marks, "1", 1) == 1, "clear_refs: %s", strerror(errno));
		/* Cached translations set no marks: wait until the processor loads them again. */
		for (int i = 0; i < 500 && referenced() < (long)(SIZE / 2048); i++) {
			if (i % 100 == 99)
				flush_tlb();
			use();
			usleep(1000);
		}
		EXPECT(referenced() >= (long)(SIZE / 2048), "round %d: %ld KiB of %lu count as used", round,
		       referenced(), SIZE / 1024);
	}
	return wrong;
}
