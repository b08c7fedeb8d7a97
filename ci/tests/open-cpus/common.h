/* Common functions of this suite. The machine has two sockets, each with two cores of two CPUs. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <linux/decouple.h>
#include "emulator.h"

#define US	1000L
#define MS	1000000L
#define CPUS	8
/* Masks of CPUs */
#define SERVICE	0x03
#define ALL	0xff

#define expect(is_true, ...) \
	do { if (!(is_true)) { dprintf(1, __VA_ARGS__); dprintf(1, "\n"); _exit(1); } } while (0)
#define need(is_done) expect(is_done, "%s: %m", #is_done)

static inline long now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec * 1000 * MS + time.tv_nsec;
}

/* Takes the CPU for so long, at little cost to the emulator. */
static inline void compute(long ns)
{
	for (; ns > 0; ns -= 20 * US)
		emulator(REST, ns < 20 * US ? ns : 20 * US);
}

/*
 * Computes four rounds, and counts them in @rounds. True if another task has done the same meanwhile. That is too
 * short for the two to have taken turns.
 */
static inline bool overlaps(atomic_long *rounds)
{
	long end = now() + 150 * US;
	int met = 0;

	for (int round = 0; round < 4; round++) {
		long count = ++*rounds;

		compute(20 * US);
		/* The emulator lets the time pass only at the next branch, so the clock comes first. */
		met += now() < end && *rounds != count;
	}
	return met == 4;
}

static inline void *shared(size_t size)
{
	void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

	need(memory != MAP_FAILED);
	return memory;
}

static inline bool bind_to(pid_t pid, unsigned long mask)
{
	return !syscall(SYS_sched_setaffinity, pid, sizeof(mask), &mask);
}

/* True in a new child, which does not outlive its parent. */
static inline bool is_child(pid_t *pid)
{
	pid_t parent = getpid();

	need((*pid = fork()) >= 0);
	if (!*pid && (prctl(PR_SET_PDEATHSIG, SIGKILL) || getppid() != parent))
		_exit(1);
	return !*pid;
}

static inline void set_policy(int policy)
{
	struct {
		unsigned int size, policy;
		unsigned long flags;
		int nice, priority;
		unsigned long runtime, deadline, period;
	} attributes = { sizeof(attributes), policy, .priority = policy == SCHED_FIFO || policy == SCHED_RR };

	if (policy == SCHED_DEADLINE)
		attributes.runtime = MS, attributes.deadline = attributes.period = 5 * MS;
	need(!syscall(SYS_sched_setattr, 0, &attributes, 0));
}

/* Binds the caller to @cpu, and decouples it there. */
static inline bool become_rank(int cpu, int flags)
{
	struct decouple_attach request = { .core = cpu, .flags = flags };

	return !ioctl(open("/dev/decouple", O_RDWR), DECOUPLE_ATTACH, &request) && bind_to(0, 1 << cpu);
}

static inline bool put(const char *path, const char *format, ...)
{
	int fd = open(path, O_WRONLY), length;
	va_list arguments;

	va_start(arguments, format);
	length = vdprintf(fd, format, arguments);
	va_end(arguments);
	close(fd);
	return length > 0;
}

/* The content of a file from @word on. */
static inline const char *find(const char *path, const char *word)
{
	static char text[8192];
	int fd = open(path, O_RDONLY);
	long length = read(fd, text, sizeof(text) - 1);

	need(length >= 0 && !close(fd));
	text[length] = 0;
	expect(strstr(text, word), "%s lacks \"%s\":\n%s", path, word, text);
	return strstr(text, word);
}
