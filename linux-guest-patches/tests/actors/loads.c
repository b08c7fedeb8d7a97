// SPDX-License-Identifier: GPL-2.0
/* Other work of the node: real-time and deadline tasks, bursts, and a reader that is short of memory. */
#include "actors.h"

#define SMALL_GROUP	GROUPS "small/"

enum { BURSTERS = 8 };

unsigned int real_time_cpus;
bool has_deadline_task;
static pid_t deadline_task;

/* The CPUs that Linux has for a process of the top cgroup. */
static unsigned int usable_cpus(void)
{
	return online_cpus() & ~partitioned_cpus;
}

/* A real-time task computes on a CPU for some time. Linux leaves other tasks 5 % of that CPU. */
static bool hog(int cpu, int tenths)
{
	pid_t pid;

	if (!(usable_cpus() & BIT(cpu)))
		return false;
	real_time_cpus = BIT(cpu);
	pid = child();
	if (!pid) {
		double until = now() + 0.1 + tenths / 10.0;

		if (bind_to(0, BIT(cpu)))
			MUST(!sched_setscheduler(0, SCHED_FIFO, &(struct sched_param) { 10 }));
		while (now() < until)
			compute(0.001);
		_exit(0);
	}
	MUST(waitpid(pid, NULL, 0) == pid);
	return true;
}

/* The same on the first CPU beside no rank. */
static bool hog_spare_cpu(int tenths, int unused)
{
	unsigned int spare = usable_cpus() & ~quiet_cpus();

	return spare && hog(__builtin_ctz(spare), tenths);
}

/* The task takes a fifth of a CPU. Linux admits it only while its mask has a whole root domain. */
static bool switch_deadline_task(int unused, int unused_too)
{
	struct {
		uint32_t size, policy;
		uint64_t flags, priorities, runtime, deadline, period;
	} attr = { sizeof(attr), SCHED_DEADLINE, 0, 0, 10000000, 50000000, 50000000 };

	if (has_deadline_task) {
		end(&deadline_task);
		has_deadline_task = false;
		/* Linux keeps the task's bandwidth until its next deadline. */
		rest(0.1);
		return true;
	}
	deadline_task = child();
	while (!deadline_task)
		compute(1);
	has_deadline_task = !syscall(SYS_sched_setattr, deadline_task, &attr, 0);
	if (!has_deadline_task)
		end(&deadline_task);
	return has_deadline_task;
}

/* A pause takes back half its length. So the longest pauses let a CPU become full only after 2.2 s. */
enum { SETTLED_S = 3 };

static void burst(double begin, double pause, volatile long *steps)
{
	static const double period = 0.5;

	for (;;) {
		double phase = now() - begin - period * (long)((now() - begin) / period);

		if (phase > period - pause)
			rest(period - phase);
		compute(0.001);
		if (now() > begin + SETTLED_S)
			__sync_fetch_and_add(&steps[sched_getcpu()], 1);
	}
}

/* Processes compute together, and pause together. They must get more than one CPU. */
static bool run_bursts(int twentieths, int unused)
{
	volatile long *steps = shared(CPU_COUNT * sizeof(*steps));
	long total = 0, most = 0;
	pid_t pids[BURSTERS];
	double begin = now();

	for (int i = 0; i < BURSTERS; i++) {
		pids[i] = child();
		if (!pids[i])
			burst(begin, (twentieths + 1) / 20.0, steps);
	}
	rest(SETTLED_S + 1);
	for (int i = 0; i < BURSTERS; i++)
		kill(pids[i], SIGKILL);
	for (int i = 0; i < BURSTERS; i++)
		end(&pids[i]);
	for (int cpu = 0; cpu < CPU_COUNT; cpu++) {
		total += steps[cpu];
		most = steps[cpu] > most ? steps[cpu] : most;
	}
	EXPECT(size_of(usable_cpus()) < 2 || has_restless_job() || most < total * 4 / 5,
	       "eight processes have done %ld of %ld steps on one CPU", most, total);
	return true;
}

/* Two short processes must have a CPU each at once. That holds only beside ranks that sleep. */
static bool expect_room(int unused, int unused_too)
{
	double begin = now();
	pid_t pids[2];

	for (int i = 0; i < COUNT(pids); i++) {
		pids[i] = child();
		if (!pids[i]) {
			compute(0.3);
			_exit(0);
		}
	}
	for (int i = 0; i < COUNT(pids); i++)
		MUST(waitpid(pids[i], NULL, 0) == pids[i]);
	EXPECT(now() < begin + 0.45, "two processes of 0.3 s have taken %.2f s", now() - begin);
	return true;
}

/* Reads twice as much of the root disk as the process's cgroup may keep. */
static bool read_under_pressure(int unused, int unused_too)
{
	pid_t pid = child();
	int status;

	if (!pid) {
		static char block[1 << 16];
		int disk = open("/dev/vda", O_RDONLY);

		MUST(put(SMALL_GROUP "cgroup.procs", "0") && !posix_fadvise(disk, 0, 0, POSIX_FADV_DONTNEED));
		for (int i = 0; i < 128; i++)
			MUST(read(disk, block, sizeof(block)) == sizeof(block));
		_exit(0);
	}
	MUST(waitpid(pid, &status, 0) == pid && !status);
	return true;
}

static void begin(void)
{
	MUST(put(GROUPS "cgroup.subtree_control", "+memory") && !mkdir(SMALL_GROUP, 0755));
	MUST(put(SMALL_GROUP "memory.high", "4M"));
}

static void stop(void)
{
	if (has_deadline_task)
		switch_deadline_task(0, 0);
}

static void reset(void)
{
	MUST(!rmdir(SMALL_GROUP));
}

static const struct action actions[] = {
	{ "hog", hog, CPU_COUNT, 10, 1 },
	{ "hog-spare", hog_spare_cpu, 25, 1, 1 },
	{ "deadline", switch_deadline_task, 1, 1, 2 },
	{ "bursts", run_bursts, 4, 1, 1 },
	{ "pressure", read_under_pressure, 1, 1, 1 },
	{ "expect-room", expect_room, 1, 1, 0 },
	{ }
};

const struct actor loads = { actions, begin, NULL, stop, NULL, reset };
