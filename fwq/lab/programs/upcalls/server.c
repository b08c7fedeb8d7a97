/*
 * A server on one core at 70 % load: server none|signals|upcalls SLICE_US. Of its requests 99.5 % take 1 us, and the
 * others 500 us. The server does not know which: a request that has lasted from one tick to the next gives way to new ones.
 * Prints "tail WAY SLICE NS", the 99th percentile of the short requests' time from arrival to answer.
 */
#include "common.h"
#include <math.h>

static bool by_signals, is_blocked;

/* A switch out of a signal's handler leaves the signal blocked. Ticks outside of a request do nothing, and need no mask. */
static void unmask(void)
{
	if (!by_signals)
		return decouple_unmask();
	if (is_blocked) {
		is_blocked = false;
		sigprocmask(SIG_SETMASK, &(sigset_t){}, NULL);
	}
}

#define decouple_unmask unmask
#include "../../../../decouple/upcalls/examples/threads.h"

enum { REQUESTS = 20000, EVERY = 200, SHORT = 1000, LONG = 500000, WORKERS = 200 };

static struct { long arrival, length; } requests[REQUESTS + 1];
static long times[REQUESTS], begin;
static struct thread workers[WORKERS], *idle[WORKERS], *preempted[WORKERS];
static volatile int taken, shorts, idle_count, first, last, ticks_seen;
static volatile bool serves;

static long now(void)
{
	return __rdtsc() - begin;
}

static bool has_arrived(void)
{
	return taken < REQUESTS && requests[taken].arrival <= now();
}

static void serve(struct thread *self)
{
	while (taken < REQUESTS) {
		if (has_arrived()) {
			int own = taken++;

			ticks_seen = 0;
			serves = true;
			work(requests[own].length);
			serves = false;
			if (requests[own].length == SHORT)
				times[shorts++] = now() - requests[own].arrival;
		} else if (first != last) {
			thread_yield();
		}
	}
}

static struct thread *enter(void)
{
	return idle[--idle_count];
}

static struct thread *preempt(struct thread *worker)
{
	preempted[last++ % WORKERS] = worker;
	return enter();
}

static struct thread *resume(struct thread *worker)
{
	idle[idle_count++] = worker;
	return first == last ? NULL : preempted[first++ % WORKERS];
}

static void tick(void *unused)
{
	/* Signals at the shortest slices leave no time for requests, so the run would never end. */
	if (by_signals && now() > requests[REQUESTS].arrival)
		signal_every(0);
	if (!serves || !ticks_seen++ || !has_arrived() || !idle_count)
		return;
	serves = false;
	is_blocked = true;
	threads_tick(NULL);
	ticks_seen = 1;
	serves = true;
}

static int compare(const void *one, const void *other)
{
	return (*(long *)one > *(long *)other) - (*(long *)one < *(long *)other);
}

int main(int argc, char **argv)
{
	double gap = (SHORT + (LONG - SHORT) / (double)EVERY) / 0.7, time = 1000000;

	MUST(argc == 3);
	srand48(1);
	for (int i = 0, longs = REQUESTS / EVERY; i <= REQUESTS; i++) {
		requests[i].arrival = time -= gap * log(1 - drand48());
		requests[i].length = drand48() * (REQUESTS - i) < longs ? longs--, LONG : SHORT;
	}
	for (int i = 0; i < WORKERS; i++)
		thread_create(idle[idle_count++] = &workers[i], serve);
	MUST(!mlockall(MCL_CURRENT));
	by_signals = !strcmp(argv[1], "signals");
	go_to(CORE, !by_signals);
	signal(SIGALRM, (void *)tick);
	if (!by_signals)
		start(tick, NULL);
	set_round(NORMAL);
	begin = __rdtsc();
	if (by_signals)
		signal_every(atoi(argv[2]));
	else if (!strcmp(argv[1], "upcalls"))
		MUST(!decouple_tick_every(1000 * atoi(argv[2])));
	threads_run(&(struct scheduler){.enter = enter, .tick = preempt, .yield = resume, .done = resume});
	set_round(COARSE);
	MUST(shorts == REQUESTS - REQUESTS / EVERY);
	qsort(times, shorts, sizeof *times, compare);
	printf("tail %s %s %ld\n", argv[1], argv[2], times[shorts * 99 / 100]);
}
