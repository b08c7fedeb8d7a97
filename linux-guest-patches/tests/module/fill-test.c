// SPDX-License-Identifier: GPL-2.0
/*
 * The module maps the rest of a block of 64 KiB once a thread has written to four of its fresh
 * pages (fill.c). Core 1 must be a free compute core. Prints TAP.
 *
 * cc -static -O2 -pthread -I../../files/include/uapi -o fill-test fill-test.c
 */
#include "../decouple-tests.h"
#include <stdint.h>
#include <sys/syscall.h>
#include <linux/userfaultfd.h>

#define CORE	1
#define PAGE	4096UL
#define PAGES	16
#define BLOCK	(PAGES * PAGE)
/* In an entry of /proc/self/pagemap: no other mapping has this page. */
#define EXCLUSIVE	(1ULL << 56)

/* Fresh blocks between inaccessible memory, so that no huge page fits. */
static char *blocks(int count, int sharing)
{
	char *area = mmap(NULL, (count + 2) * BLOCK, PROT_NONE, sharing | MAP_ANONYMOUS, -1, 0);
	char *first = area + BLOCK - (uintptr_t)area % BLOCK;

	if (area == MAP_FAILED || mprotect(first, count * BLOCK, PROT_READ | PROT_WRITE)) {
		perror("fresh memory");
		exit(1);
	}
	return first;
}

/* Writes to the pages whose bits are set. */
static void write_to(char *block, unsigned int pages)
{
	for (int i = 0; i < PAGES; i++)
		if (pages >> i & 1)
			__atomic_store_n(block + i * PAGE, 1, __ATOMIC_SEQ_CST);
}

/* A bit for each page of the block that is in memory. */
static unsigned int present(char *block)
{
	unsigned char states[PAGES];
	unsigned int pages = 0;

	if (mincore(block, BLOCK, states))
		return -1;
	for (int i = 0; i < PAGES; i++)
		pages |= (states[i] & 1) << i;
	return pages;
}

/* The pages that are in memory after writes to four pages of the block. */
static unsigned int after_four_writes(char *block)
{
	write_to(block, 0x1248);
	return present(block);
}

static bool needs_few_messages(void)
{
	const int count = 20;
	char *memory = blocks(count, MAP_PRIVATE);
	long long before = core_number(CORE, "faults"), faults;
	size_t sum = 0;

	for (int i = 0; i < count; i++)
		write_to(memory + i * BLOCK, 0xffff);
	faults = core_number(CORE, "faults") - before;
	for (size_t i = 0; i < count * BLOCK; i++)
		sum += memory[i];
	printf("# %lld faults for %d pages\n", faults, count * PAGES);
	return faults >= 4 * count && faults < 5 * count && sum == count * PAGES;
}

static bool one_page_counts_once(void)
{
	char *block = blocks(1, MAP_PRIVATE);

	for (int i = 0; i < 8; i++) {
		madvise(block, PAGE, MADV_DONTNEED);
		write_to(block, 1);
	}
	return present(block) == 1;
}

static bool ends_with_the_mapping(void)
{
	char *block = blocks(1, MAP_PRIVATE);

	return !mprotect(block, PAGE, PROT_NONE) && !mprotect(block + 15 * PAGE, PAGE, PROT_READ) &&
	       after_four_writes(block) == 0x7ffe;
}

static bool obeys(int advice)
{
	char *block = blocks(1, MAP_PRIVATE);

	return !madvise(block, BLOCK, advice) && after_four_writes(block) == 0x1248;
}

static bool copies_no_page(void)
{
	int file = open("/proc/self/pagemap", O_RDONLY);
	char *block = blocks(1, MAP_PRIVATE);
	uint64_t entries[2];

	/* A read maps the page of zeros, which all processes share. */
	return !__atomic_load_n(block, __ATOMIC_SEQ_CST) && after_four_writes(block) == 0xffff &&
	       pread(file, entries, sizeof(entries), (uintptr_t)block / PAGE * 8) > 8 &&
	       !(entries[0] & EXCLUSIVE) && entries[1] & EXCLUSIVE;
}

/* By write protection, because a write to a missing page would need a second thread. */
static bool leaves_userfaultfd_alone(void)
{
	char *block = blocks(1, MAP_PRIVATE);
	struct uffdio_register range = { { (uintptr_t)block, BLOCK }, UFFDIO_REGISTER_MODE_WP };
	struct uffdio_api api = { UFFD_API };
	int file = syscall(SYS_userfaultfd, 0);

	return !ioctl(file, UFFDIO_API, &api) && !ioctl(file, UFFDIO_REGISTER, &range) &&
	       after_four_writes(block) == 0x1248;
}

int main(void)
{
	char *block;

	check(after_four_writes(blocks(1, MAP_PRIVATE)) == 0x1248,
	      "an undecoupled thread gets single pages");
	check(attach(open_device(), 0, 0, CORE) == CORE, "the thread is decoupled");
	block = blocks(2, MAP_PRIVATE);
	write_to(block, 0x8101);
	check(present(block) == 0x8101, "three writes to a block map three pages");
	write_to(block, 2);
	check(present(block) == 0xffff && !present(block + BLOCK),
	      "the fourth write maps its block, and no more");
	check(needs_few_messages(), "a quarter of the pages fault, and the others are zero");
	check(one_page_counts_once(), "faults on the same page do not map its block");
	check(ends_with_the_mapping(), "a block ends where its mapping ends");
	check(obeys(MADV_NOHUGEPAGE) && obeys(MADV_RANDOM), "madvise can ask for single pages");
	check(after_four_writes(blocks(1, MAP_SHARED)) == 0x1248,
	      "shared memory gets single pages");
	check(copies_no_page(), "a shared page in the block is not copied");
	check(leaves_userfaultfd_alone(), "memory that a userfaultfd watches gets single pages");
	printf("1..%d\n", tests);
	return failures != 0;
}
