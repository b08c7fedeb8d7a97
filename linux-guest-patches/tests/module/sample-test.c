// SPDX-License-Identifier: GPL-2.0
/*
 * Profilers get samples and signals of a decoupled thread (sample.c). Core 1 must be a free compute
 * core, and precise.ko must be loaded. Prints TAP.
 */
#include "../decouple-tests.h"
#include <asm/perf_regs.h>
#include <linux/perf_event.h>
#include <stdatomic.h>
#include <sys/syscall.h>

#define CORE	1
#define PERIOD	20000000ULL
#define PATTERN	0x0123456789abcdefULL

static atomic_int signals[NSIG];

static void count(int number)
{
	signals[number]++;
}

static int open_event(struct perf_event_attr attr)
{
	attr.size = sizeof(attr);
	attr.exclude_kernel = 1;
	return syscall(SYS_perf_event_open, &attr, 0, -1, -1, 0);
}

/* A disabled event that sends a signal after each @period nanoseconds of processor time. */
static int open_timer(int number, __u64 period)
{
	int event = open_event((struct perf_event_attr) {
		.type = PERF_TYPE_SOFTWARE, .config = PERF_COUNT_SW_TASK_CLOCK,
		.sample_period = period, .disabled = 1,
		.sigtrap = number == SIGTRAP, .remove_on_exec = 1,
	});

	signal(number, count);
	if (event < 0 || (number != SIGTRAP && (fcntl(event, F_SETOWN, getpid()) ||
						fcntl(event, F_SETSIG, number) ||
						fcntl(event, F_SETFL, O_ASYNC))))
		exit(1);
	return event;
}

static bool computes_until_signals(int number)
{
	int event = open_timer(number, PERIOD);

	ioctl(event, PERF_EVENT_IOC_ENABLE, 0);
	while (signals[number] < 10)
		;
	return !close(event) && core_number(CORE, "stops") >= 5;
}

static bool samples_vector_register(void)
{
	int event = open_event((struct perf_event_attr) {
		.type = PERF_TYPE_HARDWARE, .config = PERF_COUNT_HW_CPU_CYCLES,
		.sample_period = PERIOD, .precise_ip = 1, .sample_type = PERF_SAMPLE_REGS_INTR,
		.sample_regs_intr = 1ULL << PERF_REG_X86_XMM7,
	});
	struct perf_event_mmap_page *ring = mmap(NULL, 9 * 4096, PROT_READ | PROT_WRITE, MAP_SHARED,
						 event, 0);
	struct { struct perf_event_header header; __u64 abi, value; } *sample;
	__u64 head;

	if (ring == MAP_FAILED)
		return false;
	/* Keeps the pattern in the register until the next sample has come. */
	asm volatile("movq %2, %%xmm7; mov %1, %0; 1: cmp %1, %0; je 1b"
		     : "=&r" (head) : "m" (ring->data_head), "r" (PATTERN) : "xmm7", "cc", "memory");
	sample = (void *)ring + ring->data_offset + head;
	return sample->header.type == PERF_RECORD_SAMPLE && sample->value == PATTERN;
}

int main(void)
{
	/* A lost signal would hang the test. */
	alarm(240);
	check(attach(open_device(), 0, 0, CORE) == CORE, "the sampled thread is decoupled");
	ioctl(open_timer(SIGRTMIN, PERIOD), PERF_EVENT_IOC_REFRESH, 1);
	ioctl(open_timer(SIGUSR1, 100000 * PERIOD), PERF_EVENT_IOC_ENABLE, 0);
	check(computes_until_signals(SIGIO), "a profiler gets SIGIO");
	check(computes_until_signals(SIGTRAP), "a profiler gets SIGTRAP");
	check(signals[SIGRTMIN] == 1, "an event ends at its limit of overflows");
	check(!signals[SIGUSR1], "an event keeps its own period beside a faster one");
	check(samples_vector_register(), "a sample has the thread's XMM registers");
	printf("1..%d\n", tests);
	return failures != 0;
}
