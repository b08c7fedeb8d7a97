// SPDX-License-Identifier: GPL-2.0
/*
 * With whole cores a bystander has the mask that Linux would give it: the asked one, within its
 * cpuset. Prints TAP. The machine has the CPUs 0 to 3, and all but the first are compute cores.
 *
 *   masks-test [SEED [STEPS]]
 */
#include "../decouple-tests.h"
#include <dirent.h>
#include <sched.h>
#include <stdarg.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <linux/io_uring.h>

#define GROUPS	"/sys/fs/cgroup/"

enum { CPUS = 4, ALL = 15, BYSTANDERS = 6, SETS = 3 };

static const char *const sets[SETS] = { GROUPS, GROUPS "masks-1/", GROUPS "masks-2/" };
static pid_t jobs[CPUS];
static int device;

static bool put(int set, const char *name, const char *format, ...)
{
	char path[128];
	va_list values;
	int fd, length;

	snprintf(path, sizeof(path), "%s%s", sets[set], name);
	fd = open(path, O_WRONLY);
	va_start(values, format);
	length = vdprintf(fd, format, values);
	va_end(values);
	close(fd);
	return length > 0;
}

static bool set_cpus(int set, long cpus)
{
	char list[16] = "";

	for (int cpu = 0; cpu < CPUS; cpu++)
		if (cpus >> cpu & 1)
			sprintf(list + strlen(list), "%d,", cpu);
	return put(set, "cpuset.cpus", "%s", list);
}

static bool join(int set, pid_t pid)
{
	return put(set, "cgroup.procs", "%d", pid);
}

static bool ask(pid_t tid, long mask)
{
	return !syscall(SYS_sched_setaffinity, tid, sizeof(mask), &mask);
}

static long told(pid_t tid)
{
	long mask = 0;

	syscall(SYS_sched_getaffinity, tid, sizeof(mask), &mask);
	return mask;
}

/* The mask that the scheduler obeys. */
static long in_force(pid_t tid)
{
	char line[256];
	long mask = 0;
	FILE *status;

	snprintf(line, sizeof(line), "/proc/%d/status", tid);
	status = fopen(line, "r");
	while (status && fgets(line, sizeof(line), status))
		if (!strncmp(line, "Cpus_allowed:", 13))
			mask = strtol(line + 13, NULL, 16);
	if (status)
		fclose(status);
	return mask & ALL;
}

static pid_t sleeper(void)
{
	pid_t pid = fork();

	while (!pid) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		pause();
	}
	return pid;
}

static void end(pid_t pid)
{
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
}

static bool start_job(int core)
{
	jobs[core] = sleeper();
	if (ask(jobs[core], ALL) && attach(device, jobs[core], 0, core) == core)
		return true;
	end(jobs[core]);
	jobs[core] = 0;
	return false;
}

/* Returns when Linux has the cores of @mask again. */
static bool end_jobs(long mask)
{
	for (int core = 1; core < CPUS; core++)
		if (jobs[core] && mask >> core & 1) {
			end(jobs[core]);
			jobs[core] = 0;
		}
	return !ioctl(device, DECOUPLE_GIVE_BACK);
}

static bool has(pid_t tid, long mask)
{
	for (int tries = 0; tries < 200 && in_force(tid) != mask; tries++)
		usleep(10000);
	if (in_force(tid) != mask)
		printf("# the mask of thread %d is %lx, and not %lx\n", tid, in_force(tid), mask);
	return in_force(tid) == mask;
}

static bool restores_what_it_has_read(long mask)
{
	long read;

	if (!ask(0, mask) || !start_job(2) || !start_job(3))
		return false;
	read = told(0);
	return ask(0, 1) && ask(0, read) && end_jobs(ALL) && has(getpid(), mask);
}

/* taskset reads its mask first. */
static bool asks_for_all_online_cpus(void)
{
	return start_job(2) && start_job(3) && told(0) && ask(0, 3) && end_jobs(ALL) &&
	       has(getpid(), 3);
}

static bool asks_by_the_call_of_32_bits(void)
{
	int *mask = mmap(NULL, 4096, PROT_READ | PROT_WRITE,
			 MAP_PRIVATE | MAP_ANONYMOUS | MAP_32BIT, -1, 0);
	long result = 241;

	*mask = 2;
	if (!ask(0, 1) || !start_job(3))
		return false;
	asm volatile("int $0x80" : "+a" (result) : "b" (0), "c" (8), "d" (mask)
		     : "memory", "r8", "r9", "r10", "r11");
	return !result && end_jobs(ALL) && has(getpid(), 2);
}

/* Returns the poller of a new ring of io_uring, after it has set its own mask; or -1. */
static pid_t start_poller(unsigned int flags)
{
	struct io_uring_params ring = { .flags = IORING_SETUP_SQPOLL | flags, .sq_thread_idle = 1 };
	char path[64], text[256] = "";
	struct dirent *thread;
	pid_t poller = -1;
	DIR *threads;

	if (syscall(SYS_io_uring_setup, 2, &ring) < 0)
		return -1;
	threads = opendir("/proc/self/task");
	while ((thread = readdir(threads)))
		if (atoi(thread->d_name) && atoi(thread->d_name) != getpid())
			poller = atoi(thread->d_name);
	snprintf(path, sizeof(path), "/proc/%d/stat", poller);
	for (int tries = 0; tries < 3000 && !strstr(text, ") S "); tries++) {
		int fd = open(path, O_RDONLY);

		if (read(fd, text, sizeof(text) - 1) < 0)
			return -1;
		close(fd);
		usleep(10000);
	}
	return poller;
}

static bool poller_keeps_its_cpu(void)
{
	pid_t poller = start_job(3) ? start_poller(IORING_SETUP_SQ_AFF) : -1;

	return has(poller, 1) && start_job(2) && end_jobs(ALL) && has(poller, 1);
}

static bool poller_keeps_the_last_cpu(void)
{
	bool is_full = start_job(1) && start_job(2) && start_job(3);
	pid_t poller = is_full ? start_poller(IORING_SETUP_SQ_AFF) : -1;

	return has(poller, 1) && end_jobs(ALL) && has(poller, 1);
}

/* True if a poller that starts beside a job on CPU 2 ends with the mask that it gets without one. */
static bool poller_is_as_on_linux(long asked, unsigned int flags)
{
	pid_t control, poller;
	int status;

	if (asked != ALL && !ask(0, asked))
		return false;
	control = fork();
	if (!control)
		_exit(in_force(start_poller(flags)));
	waitpid(control, &status, 0);
	poller = start_job(2) ? start_poller(flags) : -1;
	return poller > 0 && end_jobs(ALL) && has(poller, WEXITSTATUS(status));
}

static bool poller_of_refugee(void)
{
	return poller_is_as_on_linux(4, 0);
}

static bool poller_of_two_cpus(void)
{
	return poller_is_as_on_linux(6, 0);
}

static bool poller_of_unbound(void)
{
	return poller_is_as_on_linux(ALL, 0);
}

static bool bound_poller_of_refugee(void)
{
	return poller_is_as_on_linux(4, IORING_SETUP_SQ_AFF);
}

/* Linux changes no mask if both cpusets have the same online CPUs. */
static bool stays_within_its_cpuset(void)
{
	pid_t pid = sleeper();

	return set_cpus(1, 7) && start_job(3) && join(1, pid) && end_jobs(ALL) && has(pid, 7);
}

static bool outlasts_a_partition(void)
{
	pid_t pid = sleeper();

	return set_cpus(2, 1) && set_cpus(1, 2) && start_job(3) &&
	       put(1, "cpuset.cpus.partition", "root") && has(pid, in_force(pid) & ~2) &&
	       put(1, "cpuset.cpus.partition", "member") && end_jobs(ALL) && has(pid, ALL);
}

/* Many mappings make each fork long, so that the core returns during one. */
static bool forks_while_its_cpu_returns(void)
{
	volatile long *state = shared_page();
	bool good = start_job(3);
	pid_t parent = fork();
	int status;

	if (!parent) {
		static pid_t children[2000];
		int count = 0;

		good = ask(0, 8);
		for (int i = 0; i < 4000; i++)
			mmap(NULL, 4096, i % 2, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		for (*state = 1; *state == 1 && count < 2000;)
			children[count++] = sleeper();
		while (count--)
			good &= has(children[count], 8);
		_exit(!good);
	}
	while (!*state)
		usleep(1000);
	good &= end_jobs(ALL);
	*state = 2;
	return waitpid(parent, &status, 0) == parent && !status && good;
}

/* Threads that are bound to one CPU never run at once. */
static bool shares_one_cpu_meanwhile(void)
{
	pid_t first = sleeper(), second = sleeper();

	return ask(first, 8) && start_job(3) && ask(second, 8) &&
	       __builtin_popcountl(in_force(first)) == 1 && in_force(second) == in_force(first);
}

struct bystander {
	pid_t pid;
	int set;
	long asked;
};

static bool obey_the_rule(const struct bystander *all, const long *cpusets)
{
	long online = ALL;
	bool good = true;

	for (int core = 1; core < CPUS; core++)
		online &= ~(jobs[core] ? 1 << core : 0);
	for (const struct bystander *one = all; one < all + BYSTANDERS; one++) {
		long due = one->asked & cpusets[one->set] ?: cpusets[one->set];
		long found = in_force(one->pid) & online;

		if (!(due & online) || found == (due & online))
			continue;
		printf("# asked %lx, cpuset %lx, online %lx: the mask is %lx\n", one->asked,
		       cpusets[one->set], online, found);
		good = false;
	}
	return good;
}

static int seed = 1, steps = 80;

/* Before Linux 6.2 a new cpuset makes Linux itself forget the asked masks. */
static bool random_steps(void)
{
	long cpusets[SETS] = { ALL, 13, 7 };
	struct bystander all[BYSTANDERS];
	bool keeps_asked, good = set_cpus(1, cpusets[1]) && set_cpus(2, cpusets[2]);
	struct utsname system;

	uname(&system);
	keeps_asked = strverscmp(system.release, "6.2") >= 0;
	srand(seed);
	for (int i = 0; i < BYSTANDERS; i++) {
		all[i] = (struct bystander) { sleeper(), i % SETS, ALL };
		good &= join(all[i].set, all[i].pid);
	}
	for (int step = 0; step < steps && good; step++) {
		struct bystander *one = &all[rand() % BYSTANDERS];
		int kind = rand() % 6, set = rand() % SETS, core = 1 + rand() % 3;
		long mask = 1 + rand() % ALL;

		if (kind < 2) {
			good = ask(one->pid, mask) == !!(mask & cpusets[one->set]);
			one->asked = mask & cpusets[one->set] ? mask : one->asked;
		} else if (kind == 2 && keeps_asked && join(set, one->pid)) {
			one->set = set;
		} else if (kind == 3 && keeps_asked && set && set_cpus(set, mask)) {
			cpusets[set] = mask;
		} else if (kind > 3 && (jobs[core] ? end_jobs(1 << core) : start_job(core))) {
			good = obey_the_rule(all, cpusets);
		}
		if (!good)
			printf("# step %d of the seed %d, of the kind %d\n", step, seed, kind);
	}
	return good && end_jobs(ALL) && obey_the_rule(all, cpusets);
}

static bool restores_all(void)
{
	return restores_what_it_has_read(ALL);
}

static bool restores_some(void)
{
	return restores_what_it_has_read(7);
}

/* Each test has a process of its own, with which its jobs and bystanders end. */
static void try(bool (*test)(void), const char *name)
{
	pid_t pid = fork();
	int status;

	if (!pid)
		exit(!test());
	waitpid(pid, &status, 0);
	while (wait(NULL) > 0)
		continue;
	check(end_jobs(ALL) && !status, name);
}

int main(int argc, char **argv)
{
	seed = argc > 1 ? atoi(argv[1]) : seed;
	steps = argc > 2 ? atoi(argv[2]) : steps;
	device = open_device();
	prctl(PR_SET_CHILD_SUBREAPER, 1);
	put(0, "cgroup.subtree_control", "+cpuset");
	mkdir(sets[1], 0755);
	mkdir(sets[2], 0755);
	try(restores_all, "a bystander that sets the mask that it has read loses no CPU");
	try(restores_some, "and gains none");
	try(asks_for_all_online_cpus, "a mask of all CPUs that are online stays as it is");
	try(asks_by_the_call_of_32_bits, "a mask of the 32-bit system call lasts");
	try(poller_keeps_its_cpu, "a poller of io_uring keeps its CPU between two jobs");
	try(poller_keeps_the_last_cpu, "also if that CPU is the only one that Linux has");
	try(poller_of_refugee, "a poller inherits the mask that its owner has asked for, not the refuge");
	try(poller_of_two_cpus, "also if only a part of that mask is absent");
	try(poller_of_unbound, "a poller of an unbound owner gets the core that returns");
	try(bound_poller_of_refugee, "a poller with a CPU of its own inherits nothing");
	try(stays_within_its_cpuset, "a core that returns does not widen a cpuset");
	try(outlasts_a_partition, "a partition during a job takes no CPU from unbound processes");
	try(forks_while_its_cpu_returns, "a child of a fork during the return has its parent's mask");
	try(shares_one_cpu_meanwhile, "the threads of a taken CPU get one other CPU together");
	try(random_steps, "after random steps each bystander has its asked mask within its cpuset");
	rmdir(sets[1]);
	rmdir(sets[2]);
	printf("1..%d\n", tests);
	return failures != 0;
}
