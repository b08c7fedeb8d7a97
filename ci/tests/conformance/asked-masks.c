/* After another process's job, a cpuset that shrinks and grows leaves the same masks as without that job. */
#include "case.h"
#include <dirent.h>
#include <linux/io_uring.h>

#define SLEEPERS 100
#define ROUNDS 8

static char all_cpus[16];

static long mask_of(pid_t pid)
{
	char file[64], text[8192] = "", *at;
	int fd;

	/* Unlike sched_getaffinity, this file shows the mask that Linux uses. */
	sprintf(file, "/proc/%d/status", pid);
	NEED((fd = open(file, O_RDONLY)) >= 0 && read(fd, text, sizeof(text) - 1) > 0);
	NEED(!close(fd) && (at = strstr(text, "Cpus_allowed:")));
	return strtol(strchr(at, '\t'), NULL, 16);
}

static void ask_for(pid_t pid, unsigned long mask)
{
	NEED(!syscall(SYS_sched_setaffinity, pid, sizeof(mask), &mask));
}

static pid_t start_sleeper(void)
{
	pid_t pid = child();
	char number[16];

	while (!pid)
		pause();
	sprintf(number, "%d", pid);
	put(GROUP "/cgroup.procs", number);
	return pid;
}

/* Ends a sleeper, and returns its last mask. */
static long end_sleeper(pid_t pid)
{
	long mask = mask_of(pid);

	kill(pid, SIGKILL);
	status_of(pid);
	return mask;
}

static void bind_to_own_core(pid_t pid)
{
	ask_for(pid, 1UL << sched_getcpu());
}

static void move_to_root(pid_t pid)
{
	char number[16];

	sprintf(number, "%d", pid);
	put("/sys/fs/cgroup/cgroup.procs", number);
}

static void tell_to_stop(pid_t pid)
{
	kill(pid, SIGUSR1);
}

/* Runs a job, which does `deed` to the process `other`. Returns the job's core when Linux has it again. */
static int run_job(void (*deed)(pid_t), pid_t other)
{
	pid_t pid = child();
	char file[64];
	int core;

	if (!pid) {
		decouple(0);
		core = sched_getcpu();
		if (deed)
			deed(other);
		recouple(0);
		_exit(100 + core);
	}
	core = WEXITSTATUS(status_of(pid)) - 100;
	NEED(core > 0);
	sprintf(file, "/sys/devices/system/cpu/cpu%d/topology/core_id", core);
	while (access(file, F_OK))
		usleep(2000);
	/* The module sets the masks after the core's return. */
	usleep(300000);
	return core;
}

static long after_small_cpuset(int has_job)
{
	pid_t sleeper = start_sleeper();

	ask_for(sleeper, 3);
	put(GROUP "/cpuset.cpus", "0");
	if (has_job)
		run_job(NULL, 0);
	put(GROUP "/cpuset.cpus", all_cpus);
	return end_sleeper(sleeper);
}

static long after_shrinking_and_growing(pid_t sleeper)
{
	put(GROUP "/cpuset.cpus", "0");
	put(GROUP "/cpuset.cpus", all_cpus);
	return end_sleeper(sleeper);
}

static int keeps_binding_to_absent_core(void)
{
	pid_t during = start_sleeper(), after = start_sleeper();
	long mask, plain;

	ask_for(after, 1UL << run_job(bind_to_own_core, during));
	/* A slow machine may not have finished the core's return. */
	for (int tries = 0; tries < 100 && mask_of(during) != mask_of(after); tries++)
		usleep(100000);
	mask = after_shrinking_and_growing(during);
	plain = end_sleeper(after);
	return VERDICT(mask == plain, "bound to an absent core: mask %lx, to an online one: %lx", mask, plain);
}

/* Linux warns if the mask that it keeps for a process has only absent CPUs when the process enters the root cpuset. */
static int enters_root_cpuset(void)
{
	long asked = 1L << run_job(NULL, 0), mask;
	pid_t sleeper = start_sleeper();

	ask_for(sleeper, asked);
	put(GROUP "/cpuset.cpus", "0");
	run_job(move_to_root, sleeper);
	put(GROUP "/cpuset.cpus", all_cpus);
	for (int tries = 0; tries < 100 && mask_of(sleeper) != asked; tries++)
		usleep(100000);
	mask = end_sleeper(sleeper);
	return VERDICT(mask == asked, "asked for %lx: mask %lx in the root cpuset", asked, mask);
}

/* The poller of an io_uring binds itself, and inherits the mask that its creator has asked for. */
static int leaves_poller_alone(void)
{
	struct io_uring_params settings = { .flags = IORING_SETUP_SQPOLL | IORING_SETUP_SQ_AFF, .sq_thread_idle = 10 };
	pid_t poller = 0;
	struct dirent *entry;
	DIR *threads;

	ask_for(0, -1UL);
	NEED(syscall(SYS_io_uring_setup, 4, &settings) >= 0 && (threads = opendir("/proc/self/task")));
	while ((entry = readdir(threads)))
		if (atoi(entry->d_name) && atoi(entry->d_name) != getpid())
			poller = atoi(entry->d_name);
	for (int tries = 0; tries < 100 && mask_of(poller) != 1; tries++)
		usleep(100000);
	run_job(NULL, 0);
	return VERDICT(mask_of(poller) == 1, "a poller on CPU 0 has the mask %lx", mask_of(poller));
}

static volatile sig_atomic_t is_stopped;

static void stop(int number)
{
	is_stopped = 1;
}

static int count_narrow(const pid_t *sleepers)
{
	int count = 0;

	for (int i = 0; i < SLEEPERS; i++)
		count += mask_of(sleepers[i]) != 3;
	return count;
}

/* The cpuset of processes without a mask of their own changes all the time while a core leaves. */
static int leaves_unbound_alone(void)
{
	pid_t sleepers[SLEEPERS], changer;
	int narrow = 0;

	signal(SIGUSR1, stop);
	for (int i = 0; i < SLEEPERS; i++)
		sleepers[i] = start_sleeper();
	for (int round = 0; round < ROUNDS; round++) {
		if (!(changer = child())) {
			do {
				put(GROUP "/cpuset.cpus", "0");
				put(GROUP "/cpuset.cpus", "0-1");
			} while (!is_stopped);
			_exit(0);
		}
		run_job(tell_to_stop, changer);
		NEED(!status_of(changer));
		for (int tries = 0; tries < 30 && count_narrow(sleepers); tries++)
			usleep(100000);
		narrow += count_narrow(sleepers);
	}
	for (int i = 0; i < SLEEPERS; i++)
		end_sleeper(sleepers[i]);
	return VERDICT(!narrow, "%d unbound processes lack a CPU of their cpuset", narrow);
}

int main(void)
{
	long plain, mask;
	int wrong;

	sprintf(all_cpus, "0-%ld", sysconf(_SC_NPROCESSORS_CONF) - 1);
	make_group("+cpuset");
	put(GROUP "/cpuset.cpus", all_cpus);
	/* An earlier case may have left a core with the module. */
	run_job(NULL, 0);
	plain = after_small_cpuset(0);
	mask = after_small_cpuset(1);
	wrong = VERDICT(mask == plain, "asked for 3: mask %lx, without a job %lx", mask, plain);
	wrong |= keeps_binding_to_absent_core();
	/* Before 6.2 Linux does not keep the mask that a thread has asked for (docs/limits.md). */
	if (plain == 3)
		wrong |= enters_root_cpuset() || leaves_unbound_alone();
	else
		dprintf(1, "two checks are left out: this Linux keeps no asked masks\n");
	return wrong | leaves_poller_alone();
}
