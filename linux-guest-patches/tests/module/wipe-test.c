// SPDX-License-Identifier: GPL-2.0
/*
 * A compute core fills the fresh huge pages of its thread with zeros (wipe.c). The test leaves them
 * dirty, and takes them again. Core 1 must be a free compute core. Prints TAP.
 *
 * cc -static -O2 -pthread -I../../files/include/uapi -o wipe-test wipe-test.c
 */
#include "../decouple-tests.h"
#include <stdatomic.h>
#include <sys/mount.h>

#define CORE	1
#define PAGES	4
#define BYTES	(PAGES << 21)
#define MOVES	60
#define POOL	"/proc/sys/vm/nr_hugepages"
#define TRACING	"/sys/kernel/tracing/"
#define EVENT	TRACING "events/kprobes/wipe/enable"

static bool write_to(const char *name, const char *text)
{
	FILE *file = fopen(name, "w");

	return file && fputs(text, file) >= 0 && !fclose(file);
}

/* The trace events of pages that a core has cleared. */
static int clears(void)
{
	FILE *file = fopen(TRACING "trace", "r");
	char line[256];
	int count = 0;

	while (file && fgets(line, sizeof(line), file))
		count += !!strstr(line, " wipe: ");
	return count;
}

/* Takes all pages of the pool, and leaves them dirty. True if they were zero. */
static bool finds_zeros(int flags)
{
	long *words = mmap(NULL, BYTES, PROT_READ | PROT_WRITE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB | flags, -1, 0);
	long found = 0;

	if (words == MAP_FAILED)
		return false;
	for (int i = 0; i < BYTES / sizeof(long); i++) {
		found |= words[i];
		words[i] = -1;
	}
	munmap(words, BYTES);
	return !found;
}

/* The allocator hands out the page that was freed last, so the next round gets a dirty one. */
static bool finds_transparent_zeros(void)
{
	long *words = aligned_alloc(2 << 20, BYTES), found = 0;

	if (madvise(words, BYTES, MADV_HUGEPAGE))
		return false;
	for (int round = 0; round < 4; round++) {
		found |= madvise(words, BYTES, MADV_DONTNEED);
		for (int i = 0; i < BYTES / sizeof(long); i += 64)
			found |= __atomic_exchange_n(&words[i], -1, __ATOMIC_RELAXED);
	}
	free(words);
	return !found;
}

/* Another process takes the core away again and again, also while the core clears a page. */
static bool survives_moves(void)
{
	struct { atomic_long rounds, is_over; } *shared = (void *)shared_page();
	int device = open_device(), status, i;
	pid_t pid = fork();

	if (!pid) {
		for (; !shared->is_over; shared->rounds++)
			if (!finds_zeros(MAP_POPULATE))
				_exit(1);
		_exit(0);
	}
	for (i = 0; i < MOVES || (shared->rounds < 10 && i < 100 * MOVES); i++) {
		if (attach(device, pid, pid, CORE) != CORE)
			break;
		usleep(i % 20 * 1000);
		if (detach(device, pid, pid))
			break;
	}
	shared->is_over = true;
	return waitpid(pid, &status, 0) == pid && !status && i >= MOVES;
}

int main(void)
{
	int device = open_device();

	mount("tracefs", TRACING, "tracefs", 0, NULL);
	write_to(TRACING "kprobe_events", "p:wipe decouple:wipe_on_core");
	write_to(EVENT, "1");
	check(write_to(POOL, "4") && finds_zeros(0), "an undecoupled thread finds zeros");
	check(attach(device, 0, 0, CORE) == CORE, "the thread is decoupled");
	check(finds_zeros(0), "a fault brings a huge page of zeros");
	check(finds_zeros(MAP_POPULATE), "a system call brings huge pages of zeros");
	check(clears() == 2 * PAGES, "the compute core has cleared these pages");
	check(finds_transparent_zeros(), "transparent huge pages have zeros, too");
	check(!detach(device, 0, 0) && survives_moves(), "a thread that is moved finds zeros");
	write_to(POOL, "0");
	write_to(EVENT, "0");
	write_to(TRACING "kprobe_events", "");
	printf("1..%d\n", tests);
	return failures != 0;
}
