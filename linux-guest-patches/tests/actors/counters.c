// SPDX-License-Identifier: GPL-2.0
/* Users of perf: on all CPUs, on a job, and on a process of their own. */
#include "actors.h"
#include <linux/perf_event.h>

/* With the watchdog's counter or without, so many events leave a CPU no counter. */
enum { EVENTS_PER_CPU = 7, INSTRUCTIONS = 20000000, PAGES = 200 };

static int everywhere[CPU_COUNT * EVENTS_PER_CPU], open_count, on_job = -1;

/* A hardware event counts only user mode. */
int open_event(int type, uint64_t config, pid_t pid, int cpu)
{
	struct perf_event_attr attributes = {
		.size = sizeof(attributes), .type = type, .config = config,
		.exclude_kernel = type == PERF_TYPE_HARDWARE,
		.read_format = PERF_FORMAT_TOTAL_TIME_ENABLED | PERF_FORMAT_TOTAL_TIME_RUNNING,
	};

	return syscall(SYS_perf_event_open, &attributes, pid, cpu, -1, PERF_FLAG_FD_CLOEXEC);
}

/* The count as perf stat scales it. 0 if the event has not run yet, and -1 for EOF. */
double read_event(int event)
{
	uint64_t values[3];

	if (read(event, values, sizeof(values)) != sizeof(values))
		return -1;
	return values[2] ? (double)values[0] * values[1] / values[2] : 0;
}

static void stop_counting_everywhere(void)
{
	while (open_count)
		close(everywhere[--open_count]);
}

/* A CPU that is offline refuses its events. */
static void count_everywhere(void)
{
	for (int i = 0; i < COUNT(everywhere); i++) {
		everywhere[open_count] = open_event(PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS, -1,
						    i / EVENTS_PER_CPU);
		open_count += everywhere[open_count] >= 0;
	}
	MUST(open_count);
}

static bool count_all_cpus(int hundredths, int unused)
{
	count_everywhere();
	rest(0.001 + hundredths / 100.0);
	stop_counting_everywhere();
	return true;
}

static bool count_job(int slot, int unused)
{
	if (on_job >= 0) {
		EXPECT(read_event(on_job) != -1, "an event of a job is not counted");
		close(on_job);
		on_job = -1;
		return true;
	}
	if (job_in(slot))
		on_job = open_event(PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS, job_in(slot), -1);
	return on_job >= 0;
}

static void execute(long instructions)
{
	asm volatile("1: .rept 98; nop; .endr; sub $100, %0; jg 1b" : "+r" (instructions));
}

/* The events of the CPUs come between two halves of the work, or are there during the second half. */
static void count_beside_cpus(int overlaps)
{
	int event = open_event(PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS, 0, -1);
	double count;

	decouple_self();
	execute(INSTRUCTIONS);
	count_everywhere();
	if (!overlaps)
		stop_counting_everywhere();
	execute(INSTRUCTIONS);
	stop_counting_everywhere();
	count = read_event(event);
	EXPECT(count > 1.9 * INSTRUCTIONS && count < 2.3 * INSTRUCTIONS, "%d instructions are counted as %.0f",
	       2 * INSTRUCTIONS, count);
}

static bool expect_own_count(int overlaps, int unused)
{
	return in_child(count_beside_cpus, overlaps);
}

/* A thread that begins during a shortage, and never traps, must get its counter afterwards. */
static bool expect_late_count(int unused, int unused_too)
{
	volatile int *stage = shared(sizeof(*stage));
	pid_t pid = child();
	int event;

	if (!pid) {
		MUST(WITHIN(10, *stage));
		decouple_self();
		for (*stage = 2;; execute(1000))
			compute(0.0001);
	}
	count_everywhere();
	event = open_event(PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS, pid, -1);
	*stage = 1;
	MUST(WITHIN(10, *stage == 2));
	stop_counting_everywhere();
	rest(1);
	EXPECT(read_event(event) > 0, "an event has not run since a shortage of counters");
	end(&pid);
	close(event);
	return true;
}

static void count_faults(int unused)
{
	int point = atoi(get(TRACING "events/exceptions/page_fault_user/id")), event;
	char *memory = shared(PAGES * 4096);

	decouple_self();
	event = open_event(PERF_TYPE_TRACEPOINT, point, 0, -1);
	for (int i = 0; i < PAGES; i++)
		memory[i * 4096] = 1;
	EXPECT(read_event(event) >= PAGES && read_event(event) < 1.2 * PAGES,
	       "the tracepoint has counted %.0f of %d faults", read_event(event), PAGES);
}

static bool expect_fault_count(int unused, int unused_too)
{
	return in_child(count_faults, 0);
}

/* No compute core counts the time stamp counter. The process ends before tacet off, or after it. */
static bool expect_lasting_refusal(int ends_first, int unused)
{
	volatile int *stage = shared(sizeof(*stage));
	pid_t pid = child();
	int event;

	if (!pid) {
		MUST(WITHIN(10, *stage));
		compute(0.01);
		decouple_self();
		for (*stage = 2;;)
			compute(1);
	}
	event = open_event(atoi(get("/sys/bus/event_source/devices/msr/type")), 0, pid, -1);
	*stage = 1;
	MUST(event >= 0 && WITHIN(10, *stage == 2));
	if (ends_first)
		end(&pid);
	MUST(switch_off(true, 0));
	EXPECT(ends_first || read_event(event) == -1, "after tacet off a refused event reads %.0f",
	       read_event(event));
	rest(0.01);
	end(&pid);
	EXPECT(read_event(event) <= 0, "after its task a refused event reads %.0f", read_event(event));
	close(event);
	return true;
}

static void stop(void)
{
	if (on_job >= 0)
		count_job(0, 0);
}

static const struct action actions[] = {
	{ "count-cpus", count_all_cpus, 12, 1, 3 },
	{ "count-job", count_job, CORE_COUNT, 1, 4 },
	{ "expect-own-count", expect_own_count, 2, 1, 0 },
	{ "expect-late-count", expect_late_count, 1, 1, 0 },
	{ "expect-fault-count", expect_fault_count, 1, 1, 0 },
	{ "expect-lasting-refusal", expect_lasting_refusal, 2, 1, 0 },
	{ }
};

const struct actor counters = { actions, NULL, NULL, stop, NULL, NULL };
