/* A cpuset shrinks while a core returns to Linux. No bound process may keep a CPU that the cpuset has lost. */
#include "case.h"

#define SLEEPERS 100
#define ROUNDS 12

static pid_t sleepers[SLEEPERS];

/* The module remembers a mask that a process has asked for, and sets it again when a core returns. */
static void start_sleepers(void)
{
	int *ready = map(4096, MAP_SHARED);
	cpu_set_t first_two;

	CPU_ZERO(&first_two);
	CPU_SET(0, &first_two);
	CPU_SET(1, &first_two);
	for (int i = 0; i < SLEEPERS; i++) {
		if ((sleepers[i] = child()))
			continue;
		join_group();
		NEED(!sched_setaffinity(0, sizeof(first_two), &first_two));
		__atomic_add_fetch(ready, 1, __ATOMIC_SEQ_CST);
		for (;;)
			pause();
	}
	while (__atomic_load_n(ready, __ATOMIC_SEQ_CST) < SLEEPERS)
		usleep(10000);
}

static int sleepers_beyond_cpu_0(void)
{
	char file[64];
	int count = 0;

	for (int i = 0; i < SLEEPERS; i++) {
		sprintf(file, "/proc/%d/status", sleepers[i]);
		count += number_in(file, "Cpus_allowed:") != 1;
	}
	return count;
}

/* Takes a core, leaves it, and returns when Linux has it again. */
static void borrow_core(void)
{
	char file[64];

	decouple(0);
	sprintf(file, "/sys/devices/system/cpu/cpu%d/topology/core_id", sched_getcpu());
	recouple(0);
	bind_to(0);
	while (access(file, F_OK))
		usleep(200);
}

int main(void)
{
	int strays = 0;
	pid_t pid;

	make_group("+cpuset");
	start_sleepers();
	for (int round = 0; round < ROUNDS; round++) {
		put(GROUP "/cpuset.cpus", "0-1");
		if (!(pid = child())) {
			borrow_core();
			usleep(round * 1000);
			put(GROUP "/cpuset.cpus", "0");
			_exit(0);
		}
		NEED(!status_of(pid));
		/* The module may still be at work. */
		for (int tries = 0; tries < 30 && (usleep(100000), sleepers_beyond_cpu_0()); tries++)
			;
		strays += sleepers_beyond_cpu_0();
	}
	for (int i = 0; i < SLEEPERS; i++) {
		kill(sleepers[i], SIGKILL);
		status_of(sleepers[i]);
	}
	return VERDICT(!strays, "%d processes have a CPU outside their cpuset", strays);
}
