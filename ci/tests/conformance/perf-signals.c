/*
 * A profiler inside a program asks perf for a signal after each 50 ms of processor time. The signals must come, and the
 * samples must name the hot code. On a busy host many samples lie in the handler, so the program waits for enough good ones.
 */
#include "case.h"
#include <linux/perf_event.h>

#define SAMPLES 10
/* The ring has room for all samples until the alarm. */
#define RING_PAGES 16

extern const char __start_hot[], __stop_hot[];
static volatile int signals;

struct record {
	struct perf_event_header header;
	const char *ip;
};

static void count(int number)
{
	signals++;
}

__attribute__((noinline, section("hot"))) static void compute_until_signal(void)
{
	for (int before = signals; signals == before;)
		;
}

static int hot_samples(volatile struct perf_event_mmap_page *ring)
{
	int hot = 0;

	for (uint64_t at = 0; at < ring->data_head;) {
		struct record *record = (void *)ring + 4096 + at;

		hot += record->header.type == PERF_RECORD_SAMPLE && record->ip >= __start_hot && record->ip < __stop_hot;
		at += record->header.size;
	}
	return hot;
}

static void give_up(int number)
{
	_exit(VERDICT(0, "%d signals in a minute, and too few samples in the hot code", signals));
}

int main(void)
{
	struct perf_event_attr attr = {
		.size = sizeof(attr), .type = PERF_TYPE_SOFTWARE, .config = PERF_COUNT_SW_TASK_CLOCK,
		.sample_period = 50000000, .sample_type = PERF_SAMPLE_IP, .exclude_kernel = 1,
	};
	int fd = syscall(SYS_perf_event_open, &attr, 0, -1, -1, 0);
	void *ring = mmap(NULL, (1 + RING_PAGES) * 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

	NEED(fd >= 0 && ring != MAP_FAILED);
	signal(SIGIO, count);
	signal(SIGALRM, give_up);
	NEED(!fcntl(fd, F_SETOWN, getpid()) && !fcntl(fd, F_SETFL, O_ASYNC));
	decouple(0);
	alarm(60);
	while (hot_samples(ring) < SAMPLES)
		compute_until_signal();
	return VERDICT(1, "%d signals", signals);
}
