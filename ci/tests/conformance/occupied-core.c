/*
 * Other parties want an occupied core. A program whose cpuset has no other CPU shares the core, and never runs outside of
 * that cpuset. An attempt to take the CPU offline fails, and leaves the thread where it is.
 */
#include "case.h"

#define LIMITED GROUP "-limited"

static volatile struct { int rounds, strays, must_end; } *shared;
static char folder[64];

static const char *file_of_core(const char *name)
{
	static char path[96];

	sprintf(path, "%s/%s", folder, name);
	return path;
}

/* Computes with sleeps in between, so that both the scheduler's wakes and its ticks choose a CPU. */
static void work_beside(int core, int has_quota)
{
	if (has_quota)
		put(LIMITED "/cgroup.procs", "0");
	while (!shared->must_end) {
		compute(0.002 * (shared->rounds % 8));
		shared->strays += sched_getcpu() != core;
		shared->rounds++;
		usleep(1000);
	}
	_exit(0);
}

/* True if the registers of this thread have survived the other program's turns. */
static int computes_rightly(void)
{
	double sum = 0;
	long count = 0;

	for (; shared->rounds < 100; count++)
		sum += 0.5;
	return sum * 2 == count;
}

static int is_silent(void)
{
	long stops = number_in(file_of_core("stops"), "");

	compute(0.3);
	return number_in(file_of_core("stops"), "") - stops < 5;
}

static int share_with_cpuset(int core, int has_quota)
{
	int wrong = 0;
	char text[16];
	pid_t other;

	sprintf(text, "%d", core);
	put(GROUP "/cpuset.cpus", text);
	put(LIMITED "/cpuset.cpus", text);
	join_group();
	shared->must_end = shared->strays = shared->rounds = 0;
	if (!(other = child()))
		work_beside(core, has_quota);
	wrong |= VERDICT(computes_rightly(), "the decoupled thread keeps its registers");
	shared->must_end = 1;
	NEED(!status_of(other));
	wrong |= VERDICT(!shared->strays, "the other program has left its cpuset in %d rounds", shared->strays);
	wrong |= VERDICT(number_in(file_of_core("interruptions"), "cpuset ") > 0, "the interruptions are counted");
	compute(0.1);
	return wrong | VERDICT(is_silent(), "the core is silent again");
}

static int stays_online(int core)
{
	char path[64];
	pid_t other;

	sprintf(path, "/sys/devices/system/cpu/cpu%d/online", core);
	shared->must_end = shared->strays = 0;
	if (!(other = child())) {
		int refusals = 0, fd = open(path, O_WRONLY);

		for (int i = 0; i < 20; i++)
			refusals += write(fd, "0", 1) < 0 && errno == EBUSY;
		shared->must_end = 1;
		_exit(refusals != 20);
	}
	while (!shared->must_end)
		shared->strays += sched_getcpu() != core;
	return VERDICT(!status_of(other), "the CPU cannot go offline") |
	       VERDICT(!shared->strays && number_in(file_of_core("tid"), "") == gettid(), "the thread keeps its core");
}

int main(void)
{
	int status;
	pid_t pid;

	shared = map(4096, MAP_SHARED);
	make_group("+cpuset +cpu");
	NEED(!mkdir(LIMITED, 0755));
	put(LIMITED "/cpu.max", "5000 10000");
	if (!(pid = child())) {
		int core, wrong;

		decouple(0);
		core = sched_getcpu();
		sprintf(folder, "/sys/kernel/decouple/core%d", core);
		wrong = stays_online(core);
		wrong |= share_with_cpuset(core, 0);
		_exit(wrong | share_with_cpuset(core, 1));
	}
	status = status_of(pid);
	rmdir(LIMITED);
	return !!status;
}
