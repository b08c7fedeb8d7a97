// SPDX-License-Identifier: GPL-2.0
/*
 * Decoupled threads and the rest of Linux: cgroups, PID namespaces, the memory that the driver
 * uses, and device memory. Needs root. Prints TAP; exits with the number of failures.
 *
 * cc -static -O2 -pthread -I../files/include/uapi -o decouple-system decouple-system.c
 */
#include "decouple-tests.h"
#include <glob.h>
#include <pthread.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <linux/futex.h>
#include <linux/userfaultfd.h>

#define GROUPS	"/tmp/decouple-system"
#define GROUP	GROUPS "/group"
#define SWAP	"/root/decouple-system.swap"
#define MIB	(1L << 20)

static double now(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec * 1e-9;
}

static bool put(const char *path, const char *text)
{
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	bool done = fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text);

	close(fd);
	return done;
}

/* The number behind the first @key in a file, or -1. */
static long number_in(const char *path, const char *key)
{
	FILE *file = fopen(path, "r");
	char line[256];
	long found = -1;

	while (file && found < 0 && fgets(line, sizeof(line), file))
		if (!strncmp(line, key, strlen(key)))
			found = atol(line + strlen(key));
	if (file)
		fclose(file);
	return found;
}

/* Runs @test in a child that is in the cgroup from its start. Returns the child's status. */
static int run_in_group(int (*test)(int fd), int fd)
{
	int status = -1;
	pid_t pid = fork();

	if (!pid)
		_exit(put(GROUP "/cgroup.procs", "0") ? test(fd) : 99);
	ends(pid, &status);
	return status;
}

static int compute(int fd)
{
	double end = now() + 1;

	if (attach(fd, 0, 0, -1) < 0)
		return 99;
	while (now() < end)
		;
	return 0;
}

static void test_time(int fd)
{
	long before = number_in(GROUP "/cpu.stat", "usage_usec "), after;
	int status = run_in_group(compute, fd);

	after = number_in(GROUP "/cpu.stat", "usage_usec ");
	/* A busy host may have run the virtual core for only a part of the second. */
	check(!status && before >= 0 && after - before > 200000,
	      "a cgroup has the processor time of its decoupled threads");
}

static volatile bool away, done;

static void *stay_away(void *fd)
{
	if (attach((long)fd, 0, 0, -1) < 0)
		_exit(99);
	away = true;
	while (!done)
		;
	return NULL;
}

static char *use(long bytes)
{
	char *mem = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
			 MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

	if (mem == MAP_FAILED)
		_exit(98);
	memset(mem, 1, bytes);
	return mem;
}

/* The process never uses more than 58 MiB, and its limit is 64 MiB. */
static int give_back_and_use(int fd)
{
	pthread_t thread;

	pthread_create(&thread, NULL, stay_away, (void *)(long)fd);
	while (!away)
		usleep(1000);
	usleep(10000);
	munmap(use(10 * MIB), 10 * MIB);
	use(56 * MIB);
	done = true;
	pthread_join(thread, NULL);
	return 0;
}

static void test_memory(int fd)
{
	bool limited = put(GROUP "/memory.max", "67108864");

	put(GROUP "/memory.swap.max", "0");
	check(limited && !run_in_group(give_back_and_use, fd),
	      "what was unmapped is there again when the cgroup is short of memory");
	put(GROUP "/memory.max", "max");
}

static void use_huge_pages(int fd, volatile long *rounds)
{
	char *mem = aligned_alloc(2 * MIB, 8 * MIB);
	long at;

	if (!put(GROUP "/cgroup.procs", "0") || madvise(mem, 8 * MIB, MADV_HUGEPAGE))
		_exit(99);
	memset(mem, 1, 8 * MIB);
	if (number_in("/proc/self/smaps_rollup", "AnonHugePages:") <= 0 || attach(fd, 0, 0, 1) < 0)
		_exit(99);
	for (;; ++*rounds)
		for (at = 0; at < 8 * MIB; at += MIB)
			((volatile char *)mem)[at]++;
}

static void test_swap(int fd)
{
	bool good = put(GROUP "/memory.swap.max", "max") &&
		    !system("umask 077; head -c 32M /dev/zero >" SWAP
			    " && mkswap -q " SWAP " && swapon " SWAP);
	volatile long *rounds = shared_page();
	pid_t pid = fork();
	long long before;
	int i;

	if (!pid)
		use_huge_pages(fd, rounds);
	for (i = 0; i < 20 && !grows(rounds); i++)
		;
	/* After the test before this one, memory counts as short for a second. */
	sleep(2);
	before = core_number(1, "faults") + core_number(1, "stops");
	/* Linux does not get this much, and the write fails. */
	for (i = 0; i < 3; i++)
		put(GROUP "/memory.reclaim", "8M");
	good = good && grows(rounds) &&
	       core_number(1, "faults") + core_number(1, "stops") == before;
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
	check(!system("swapoff " SWAP " && rm " SWAP) && good,
	      "with swap, reclaim leaves a decoupled thread its huge pages");
}

/* Maps a small file within the cgroup, and reads it on a compute core again and again. */
static void use_mapped_file(int fd, volatile long *rounds)
{
	int file = open("/root", O_TMPFILE | O_RDWR, 0600);
	long size = MIB / 4, at;
	volatile char *mem;

	if (!put(GROUP "/cgroup.procs", "0") || ftruncate(file, size))
		_exit(99);
	mem = mmap(NULL, size, PROT_READ, MAP_SHARED, file, 0);
	if (mem == MAP_FAILED || attach(fd, 0, 0, 1) < 0)
		_exit(99);
	for (;; ++*rounds)
		for (at = 0; at < size; at += 4096)
			(void)mem[at];
}

/* Reads three times the cgroup's limit, so that reclaim passes all of the cgroup's pages. */
static bool stream_file(void)
{
	int status = -1;
	pid_t pid = fork();

	if (!pid) {
		int file = open("/root", O_TMPFILE | O_RDWR, 0600);
		static char buffer[1 << 16];

		if (!put(GROUP "/cgroup.procs", "0") || ftruncate(file, 288 * MIB))
			_exit(99);
		while (read(file, buffer, sizeof(buffer)) > 0)
			;
		_exit(0);
	}
	waitpid(pid, &status, 0);
	return !status;
}

static void test_other_memory(int fd)
{
	bool good = put(GROUP "/memory.max", "96M");
	volatile long *rounds = shared_page();
	pid_t pid = fork();
	long long faults, limits;

	if (!pid)
		use_mapped_file(fd, rounds);
	good = good && grows(rounds);
	limits = number_in(GROUP "/memory.events", "max ");
	faults = core_number(1, "faults");
	good = good && stream_file() && grows(rounds) &&
	       number_in(GROUP "/memory.events", "max ") > limits;
	printf("# faults: %lld\n", core_number(1, "faults") - faults);
	printf("# interruptions: %s\n", core_file(1, "interruptions"));
	check(good && core_number(1, "faults") == faults && !*core_file(1, "interruptions"),
	      "reclaim spares a decoupled thread's file while it finds other memory");
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
	put(GROUP "/memory.max", "max");
}

/* The core's own code for a futex reads a page that nobody ever brings. */
static void test_waiting_page(int fd)
{
	volatile long *step = shared_page();
	pid_t pid = fork();
	int i;

	if (!pid) {
		struct uffdio_api api = { .api = UFFD_API };
		int *word = mmap(NULL, 4096, PROT_READ | PROT_WRITE,
				 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		struct uffdio_register range = {
			{ (long)word, 4096 }, UFFDIO_REGISTER_MODE_MISSING
		};
		int faults = syscall(SYS_userfaultfd, 0);

		if (ioctl(faults, UFFDIO_API, &api) || ioctl(faults, UFFDIO_REGISTER, &range) ||
		    attach(fd, 0, 0, 1) < 0)
			_exit(99);
		*step = 1;
		syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, 1, NULL);
		_exit(98);
	}
	for (i = 0; i < 3000 && !(*step && !strcmp(core_file(1, "state"), "trapped")); i++)
		usleep(10000);
	usleep(100000);
	check(*step && !detach(fd, pid, 0) && !waitpid(pid, NULL, WNOHANG),
	      "a thread whose futex waits for a page is brought back at once");
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
}

static void test_namespace(int fd)
{
	int status;
	pid_t pid = fork();

	if (!pid) {
		if (unshare(CLONE_NEWPID))
			_exit(99);
		pid = fork();
		if (!pid) {
			int core = attach(fd, 0, 0, -1);

			_exit(core < 0 || core_number(core, "pid") != 1 ||
			      core_number(core, "tid") != 1);
		}
		waitpid(pid, &status, 0);
		_exit(status != 0);
	}
	check(ends(pid, &status) && !status, "sysfs has the PIDs of the reader's namespace");
}

static void *share_core(void *fd)
{
	struct decouple_attach request = { .core = 1, .flags = DECOUPLE_SHARE };

	if (ioctl((long)fd, DECOUPLE_ATTACH, &request))
		_exit(99);
	while (!done)
		sched_yield();
	return NULL;
}

static long free_table_memory(void)
{
	return number_in("/sys/kernel/page_tables/free_kb", "");
}

/*
 * The seats of 63 threads take 252 KiB of the memory for page tables. Other processes also use
 * some of it now and then.
 */
static void test_seats(int fd)
{
	pthread_t threads[DECOUPLE_TURNS_MAX];
	long before = free_table_memory();
	int status, i;
	pid_t pid = fork();

	if (!pid) {
		for (i = 0; i < DECOUPLE_TURNS_MAX; i++)
			pthread_create(&threads[i], NULL, share_core, (void *)(long)fd);
		usleep(200000);
		done = true;
		for (i = 0; i < DECOUPLE_TURNS_MAX; i++)
			pthread_join(threads[i], NULL);
		_exit(0);
	}
	check(ends(pid, &status) && !status, "64 threads share a core");
	for (i = 0; i < 1000 && free_table_memory() < before - 100; i++)
		usleep(10000);
	check(i < 1000, "and leave nothing behind");
}

/*
 * Copy on write of a page with device memory: Linux reads the page like the program, by a user
 * access, while it holds the lock of the page table.
 */
static void test_device_copy(void)
{
	/*
	 * The features of a virtio device, in BAR 4 under QEMU. The register's first byte reads the
	 * same in accesses of any size.
	 */
	enum { FEATURES = 4 };
	int status, ends_of_pipe[2];
	glob_t found;
	pid_t pid;

	if (glob("/sys/bus/pci/devices/*/resource4", 0, NULL, &found) || pipe(ends_of_pipe)) {
		check(false, "a device with a BAR 4 is there");
		return;
	}
	pid = fork();
	if (!pid) {
		int fd = open(found.gl_pathv[0], O_RDWR | O_CLOEXEC);
		/* Only the private copy is written to. */
		volatile char *page = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
		char features, passed = 0;

		if (page == MAP_FAILED || !page[FEATURES])
			_exit(99);
		features = page[FEATURES];
		if (write(ends_of_pipe[1], (void *)&page[FEATURES], 1) != 1 ||
		    read(ends_of_pipe[0], &passed, 1) != 1 || passed != features)
			_exit(2);
		page[4095] = 1;
		_exit(page[4095] != 1 || page[FEATURES] != features);
	}
	check(ends(pid, &status) && !status, "a system call and a private copy read a device's page");
	globfree(&found);
}

int main(void)
{
	int fd = open_device();

	if (fd < 0) {
		printf("Bail out! /dev/decouple: %s\n", strerror(errno));
		return 1;
	}
	mkdir(GROUPS, 0700);
	if (mount("none", GROUPS, "cgroup2", 0, NULL) ||
	    !put(GROUPS "/cgroup.subtree_control", "+memory") || mkdir(GROUP, 0700)) {
		printf("Bail out! no cgroup: %s\n", strerror(errno));
		return 1;
	}
	test_time(fd);
	test_memory(fd);
	test_swap(fd);
	test_other_memory(fd);
	test_waiting_page(fd);
	test_namespace(fd);
	test_seats(fd);
	test_device_copy();
	rmdir(GROUP);
	umount(GROUPS);
	printf("1..%d\n# %d failed\n", tests, failures);
	return failures;
}
