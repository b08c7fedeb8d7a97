// SPDX-License-Identifier: GPL-2.0
/*
 * DECOUPLE_TURNS: the order of threads that share a core. Prints TAP; exits with the number of
 * failures.
 *
 * cc -static -O2 -I../files/include/uapi -o turns-test turns-test.c
 */
#include "decouple-tests.h"
#include <time.h>

#define MEMBERS	3
#define SLICE_US	2000
#define WAITS		50

struct record {
	volatile int go;		/* the holder may leave the core */
	volatile int had;		/* number of turns so far */
	volatile int order[MEMBERS];	/* the member that had each turn */
};

static int share(int fd, int pid, int core, unsigned int slice_us)
{
	struct decouple_attach request = {
		.pid = pid,
		.core = core,
		.flags = DECOUPLE_SHARE | slice_us << DECOUPLE_SLICE_SHIFT,
	};

	return ioctl(fd, DECOUPLE_ATTACH, &request) ? -errno : 0;
}

static int set_turns(int fd, int core, int count, const int *tids)
{
	struct decouple_turns request = { .core = core, .count = count };

	if (count <= DECOUPLE_TURNS_MAX)
		memcpy(request.tids, tids, count * sizeof(*tids));
	return ioctl(fd, DECOUPLE_TURNS, &request) ? -errno : 0;
}

/* True if the process has left Linux: it runs on the core, or waits there for its turn. */
static bool is_away(pid_t pid, int core)
{
	char path[64], wanted[64], text[512];
	ssize_t n;
	int fd;

	snprintf(path, sizeof(path), "/sys/kernel/decouple/core%d/threads", core);
	snprintf(wanted, sizeof(wanted), "%d %d running\n", pid, pid);
	fd = open(path, O_RDONLY);
	n = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[n > 0 ? n : 0] = 0;
	return strstr(text, wanted);
}

/* Starts a process that occupies the core, without a system call, until record->go is set. */
static pid_t holder(int fd, int core, struct record *record)
{
	volatile long *ready = shared_page();
	pid_t pid = fork();

	if (!pid) {
		/* Touch the page now: a page fault on the core would let others run first. */
		if (record->go || share(fd, 0, core, 0))
			_exit(1);
		*ready = 1;
		while (!record->go)
			;
		_exit(0);
	}
	while (!*ready)
		usleep(1000);
	munmap((void *)ready, 4096);
	return pid;
}

static void __attribute__((noinline)) note(struct record *record, int number)
{
	record->order[record->had % MEMBERS] = number;
	record->had++;
}

/*
 * Starts a process that records its first turn, and then sleeps. Returns when the process waits for
 * the turn.
 */
static pid_t member(int fd, int core, int number, struct record *record)
{
	volatile long *asked = shared_page();
	pid_t pid = fork();

	if (!pid) {
		/* Touch the memory now: a page fault during its turn would let others run first. */
		note(record, number);
		record->had--;
		*asked = 1;
		if (share(fd, 0, core, 0))
			_exit(1);
		note(record, number);
		for (;;)
			pause();
	}
	while (!*asked || !is_away(pid, core))
		usleep(1000);
	munmap((void *)asked, 4096);
	return pid;
}

/* Sets the order @table of members' numbers, and checks that their turns come as @expected. */
static bool in_order(int fd, int core, int count, const int *table, const int *expected)
{
	struct record *record = (struct record *)shared_page();
	pid_t first = holder(fd, core, record), pids[MEMBERS];
	int i, status, tids[MEMBERS];
	bool good = true;

	for (i = 0; i < MEMBERS; i++)
		pids[i] = member(fd, core, i, record);
	for (i = 0; i < count; i++)
		tids[i] = pids[table[i]];
	good = !set_turns(fd, core, count, tids);
	record->go = 1;
	good &= ends(first, &status) && !status;
	for (i = 0; i < 1000 && record->had < MEMBERS; i++)
		usleep(10000);
	for (i = 0; i < MEMBERS; i++)
		good &= record->order[i] == expected[i];
	if (!good)
		printf("# %d turns: %d %d %d\n", record->had, record->order[0],
		       record->order[1], record->order[2]);
	for (i = 0; i < MEMBERS; i++) {
		kill(pids[i], SIGKILL);
		ends(pids[i], &status);
	}
	munmap(record, 4096);
	return good && becomes_idle(core);
}

static void test_order(int fd, int core)
{
	check(in_order(fd, core, 0, NULL, (int[]){ 0, 1, 2 }),
	      "without a table whoever waits longest is next");
	check(in_order(fd, core, 3, (int[]){ 2, 0, 1 }, (int[]){ 2, 0, 1 }),
	      "with one the next of the table is");
	check(in_order(fd, core, 3, (int[]){ 1, 2, 0 }, (int[]){ 1, 2, 0 }),
	      "whatever their order is");
	check(in_order(fd, core, 2, (int[]){ 2, 0 }, (int[]){ 2, 0, 1 }),
	      "and whom it does not have comes after");
}

static long now_us(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000000L + t.tv_nsec / 1000;
}

struct waits {
	long count;	/* grows while the other thread has the core */
	long go;	/* the table is in force */
	long all;
	long lengthy;	/* the waits that lasted for more than six slices */
};

/* Starts a process that measures how long it waits for its turns, and never leaves the core. */
static pid_t observer(volatile struct waits *waits)
{
	long before, seen, now;
	pid_t pid = fork();

	if (pid)
		return pid;
	while (!waits->go)
		;
	for (; waits->all < WAITS; waits->all++) {
		before = now_us();
		seen = waits->count;
		for (now = before; waits->count == seen; now = now_us())
			before = now;
		waits->lengthy += now_us() - before > 6 * SLICE_US;
	}
	for (;;)
		;
}

/* Two threads without system calls. The one that is in the table seven times gets seven slices. */
static void test_slices(int fd, int core)
{
	volatile struct waits *waits = (volatile struct waits *)shared_page();
	pid_t often = spinner(&waits->count), seldom = observer(waits);
	int status, i;

	check(!share(fd, often, core, SLICE_US) && !share(fd, seldom, core, SLICE_US),
	      "two share a core");
	check(!set_turns(fd, core, 8, (int[]){ often, often, often, often, often, often, often,
					       seldom }),
	      "one has seven turns of eight");
	while (!is_away(often, core) || !is_away(seldom, core))
		usleep(1000);
	/*
	 * A busy host that stops the virtual core can only make a wait longer.
	 * A few waits are short, because a page fault ends a turn.
	 */
	waits->go = 1;
	for (i = 0; i < 30000 && waits->all < WAITS; i++)
		usleep(10000);
	printf("# %ld of %ld waits lasted for more than six slices\n", waits->lengthy, waits->all);
	check(waits->lengthy >= WAITS * 4 / 5, "and so the other waits for seven slices");

	check(set_turns(fd, core, 1, (int[]){ getpid() }) == -ESRCH,
	      "who is not on the core has no turn there: ESRCH");
	check(set_turns(fd, core, DECOUPLE_TURNS_MAX + 1, NULL) == -EINVAL,
	      "a table that is too long is EINVAL");
	check(set_turns(fd, 0, 0, NULL) == -EINVAL, "the service core's is EINVAL");
	kill(often, SIGKILL);
	ends(often, &status);
	for (i = 0; i < 500 && core_number(core, "turns") != seldom; i++)
		usleep(10000);
	check(core_number(core, "turns") == seldom, "who ends leaves the table");

	if (!fork()) {
		if (setuid(65534))
			_exit(2);
		_exit(set_turns(fd, core, 0, NULL) != -EPERM);
	}
	check(wait(&status) > 0 && !status, "another user's threads are EPERM");
	kill(seldom, SIGKILL);
	ends(seldom, &status);
	check(becomes_idle(core), "the core is free again");
	munmap((void *)waits, 4096);
}

int main(void)
{
	int fd = open_device(), core = -1;
	FILE *cores = fopen("/sys/kernel/decouple/cores", "r");

	if (fd < 0 || !cores || fscanf(cores, "%d", &core) != 1) {
		printf("Bail out! no compute core\n");
		return 1;
	}
	test_order(fd, core);
	test_slices(fd, core);
	printf("1..%d\n", tests);
	return failures;
}
