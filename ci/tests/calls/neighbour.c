/*
 * neighbour CPU WORK-US: the calling thread makes a call every 5 ms, so its context lingers on CPU. A daemon on that CPU
 * is woken from CPU 0, and works for so long each time.
 *
 * Prints the thread's processor time in per mille of its work, and the longest delay of the daemon in microseconds.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <sched.h>
#include <stdatomic.h>
#include <sys/prctl.h>

enum { PAUSE_NS = 5000000, PAUSES = 30 };

static struct { atomic_long woken, longest, wakes; } *shared;

static bool is_child_on(int cpu)
{
	cpu_set_t one = { };

	if (fork())
		return false;
	CPU_SET(cpu, &one);
	EXPECT(!sched_setaffinity(0, sizeof one, &one) && !prctl(PR_SET_PDEATHSIG, SIGKILL), "cannot use CPU %d: %m", cpu);
	return true;
}

int main(int count, char **words)
{
	long used, worked = 0;
	int ends[2];

	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	EXPECT(!pipe(ends), "pipe: %m");
	if (is_child_on(atoi(words[1]))) {
		for (char byte; read(ends[0], &byte, 1) == 1; shared->wakes++) {
			long delay = __rdtsc() - shared->woken;

			if (delay > shared->longest)
				shared->longest = delay;
			compute(atol(words[2]) * 1000);
		}
	}
	if (is_child_on(0)) {
		for (;; usleep(11300)) {
			shared->woken = __rdtsc();
			EXPECT(write(ends[1], "x", 1) == 1, "write: %m");
		}
	}
	/* The first wakes meet the faults of new processes. */
	while (shared->wakes < 3)
		compute(PAUSE_NS), getppid();
	shared->longest = 0;
	used = clock_ns(CLOCK_THREAD_CPUTIME_ID);
	for (int i = 0; i < PAUSES; i++) {
		long begin = __rdtsc();

		compute(PAUSE_NS);
		worked += __rdtsc() - begin;
		getppid();
	}
	used = clock_ns(CLOCK_THREAD_CPUTIME_ID) - used;
	printf("%ld %ld\n", 1000 * used / worked, shared->longest / 1000);
}
