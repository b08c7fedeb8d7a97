/*
 * accounts: the processor time of a thread that computes all the time is its wall time, however often it calls Linux. The
 * profiling clock drives RLIMIT_CPU and SIGPROF. The status is 0 if that holds for each gap between the calls.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <sys/time.h>

/* In the encoding of Linux's posix-timers.h */
#define PROFILING_CLOCK ((clockid_t)-8)

enum { SPAN_NS = 200000000 };

static long tick_ns;
static volatile int signals;

static void count_signal(int number) { signals++; }

static void call_with_gap(long gap_ns)
{
	const clockid_t clocks[] = { CLOCK_THREAD_CPUTIME_ID, CLOCK_PROCESS_CPUTIME_ID, PROFILING_CLOCK };
	long before[COUNT(clocks)], begin = __rdtsc(), wall;

	for (int i = 0; i < COUNT(clocks); i++)
		before[i] = clock_ns(clocks[i]);
	while ((wall = __rdtsc() - begin) < SPAN_NS) {
		compute(gap_ns);
		getpriority(PRIO_PROCESS, 0);
	}
	for (int i = 0; i < COUNT(clocks); i++) {
		long used = clock_ns(clocks[i]) - before[i];

		EXPECT(labs(used - wall) < wall / 10 + 2 * tick_ns, "clock %d has %ld of %ld ns with gaps of %ld ns", clocks[i],
		       used, wall, gap_ns);
	}
}

/* Linux checks such a timer at each tick, so a shorter interval gives no more signals. */
static void fastest_timer(void)
{
	signal(SIGPROF, count_signal);
	setitimer(ITIMER_PROF, &(struct itimerval){ { 0, 1 }, { 0, 1 } }, NULL);
	for (long end = __rdtsc() + SPAN_NS; __rdtsc() < end;)
		compute(10000);
	setitimer(ITIMER_PROF, &(struct itimerval){ }, NULL);
	EXPECT(signals > SPAN_NS / tick_ns / 2 && signals < SPAN_NS / tick_ns * 3 / 2, "%d signals in %ld ticks", signals,
	       SPAN_NS / tick_ns);
}

int main(void)
{
	const long gaps_ns[] = { 0, 35000, 1000000, 100000000 };
	struct timespec tick;

	clock_getres(CLOCK_MONOTONIC_COARSE, &tick);
	tick_ns = tick.tv_nsec;
	usleep(150000);
	for (int i = 0; i < COUNT(gaps_ns); i++) {
		/* If siblings wake each other many times in one round, their clocks drift apart, and ticks get lost. */
		if (gaps_ns[i])
			be_quick();
		else
			be_exact(500, false);
		call_with_gap(gaps_ns[i]);
	}
	fastest_timer();
}
