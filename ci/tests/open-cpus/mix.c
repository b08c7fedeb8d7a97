/*
 * mix MILLISECONDS SEED: ranks with helpers come and go beside daemons of all classes, while root changes masks, cpusets,
 * quotas and the online CPUs. Each daemon checks its CPU after each 20 us, and that it neither starves nor wanders.
 * Some are bound to one CPU for a while, and check that they take turns.
 */
#include "common.h"

#define DAEMONS	12
#define GROUPS	2
/* A task that already runs on a core has so long to leave it. */
#define SETTLING	MS

static struct {
	/* The time since which a rank computes on the CPU, or 0 */
	atomic_long busy_since[CPUS];
	/* The rounds of the daemons that are bound to the CPU */
	atomic_long rounds[CPUS];
	atomic_long stays, checks;
	atomic_bool is_over;
	struct {
		pid_t pid;
		/* Odd while root changes the daemon's mask */
		atomic_long changes, mask;
	} daemons[DAEMONS];
} *all;

static const int policies[] = { SCHED_OTHER, SCHED_BATCH, SCHED_OTHER, SCHED_FIFO, SCHED_IDLE, SCHED_RR };

static int policy_of(int daemon)
{
	return daemon == DAEMONS - 1 ? SCHED_DEADLINE : policies[daemon % 6];
}

static bool is_real_time(int daemon)
{
	return policy_of(daemon) == SCHED_FIFO || policy_of(daemon) == SCHED_RR || policy_of(daemon) == SCHED_DEADLINE;
}

static bool was_busy(int cpu, long time)
{
	long since = all->busy_since[cpu];

	return since && since + SETTLING < time;
}

/* Returns the daemon's CPU. */
static int check_cpu(int me)
{
	long changes = all->daemons[me].changes, mask = all->daemons[me].mask, time = now();
	int cpu = sched_getcpu();

	if (changes & 1 || changes != all->daemons[me].changes)
		return cpu;
	/* A daemon that was bound to the rank's CPU while the rank had it stays there. */
	expect(!was_busy(cpu, time) || mask == 1 << cpu, "daemon %d runs on CPU %d, where a rank computes", me, cpu);
	/* Each cpuset has the service cores. */
	expect(!(mask & SERVICE) || !was_busy(cpu ^ 1, time), "daemon %d with mask %#lx runs beside a rank, on CPU %d",
	       me, mask, cpu);
	expect(!(mask & SERVICE) || mask >> cpu & 1, "daemon %d has left its mask %#lx for CPU %d", me, mask, cpu);
	all->checks++;
	return cpu;
}

static void check_turns(int me)
{
	long changes = all->daemons[me].changes, mask = all->daemons[me].mask;

	if (!(changes & 1) && !(mask & (mask - 1)))
		expect(!overlaps(&all->rounds[ffsl(mask) - 1]) || changes != all->daemons[me].changes,
		       "daemon %d runs at once with another one of mask %#lx", me, mask);
}

static void be_daemon(int me)
{
	set_policy(policy_of(me));
	while (!all->is_over) {
		int rounds = random() % (is_real_time(me) ? 20 : 100), moves = 0, cpu = check_cpu(me), last;
		long took = -now();

		for (int round = 0; round < rounds; round++) {
			compute(20 * US);
			if (round % 4 == 0)
				check_turns(me);
			last = cpu, cpu = check_cpu(me);
			moves += cpu != last;
		}
		took += now();
		expect(moves < 15, "daemon %d was moved %d times in %ld us", me, moves, took / US);
		expect(took < (policy_of(me) == SCHED_IDLE ? 2000 : 500) * MS, "daemon %d starved for %ld ms", me, took / MS);
		usleep(random() % 10000);
	}
	_exit(0);
}

static sem_t asked, answered;

static void *help(void *unused)
{
	for (;;) {
		sem_wait(&asked);
		compute(random() % MS);
		sem_post(&answered);
	}
	return NULL;
}

/* Root may have taken the CPU offline. */
static void be_rank(int cpu)
{
	pthread_t helper;

	if (!become_rank(cpu, 0))
		_exit(0);
	need(!pthread_create(&helper, NULL, help, NULL));
	for (int steps = random() % 10; steps--;) {
		pid_t pid;

		all->busy_since[cpu] = now();
		compute(random() % (10 * MS));
		all->busy_since[cpu] = 0;
		switch (random() % 4) {
		case 0:
			sem_post(&asked);
			sem_wait(&answered);
			break;
		case 1:
			if (is_child(&pid))
				_exit(0);
			need(waitpid(pid, NULL, 0) == pid);
			break;
		case 2:
			usleep(random() % 1000);
		}
	}
	all->stays++;
	_exit(0);
}

static void await(pid_t pid)
{
	int status;

	expect(waitpid(pid, &status, 0) == pid && !status, "process %d has ended with status %#x", pid, status);
}

static void start_ranks_on(int core)
{
	while (!all->is_over) {
		int cpu = 2 * core + random() % 2, seed = random();
		pid_t pid;

		if (is_child(&pid))
			srandom(seed), be_rank(cpu);
		await(pid);
		usleep(random() % 10000);
	}
	_exit(0);
}

static const char *group_file(int group, const char *name)
{
	static char path[64];

	sprintf(path, "/sys/fs/cgroup/mix%d/%s", group, name);
	return path;
}

/* A mask has a CPU that stays online, and a real-time task's has a service core. Linux refuses some changes. */
static void change_something(void)
{
	int daemon = random() % (DAEMONS - 1), group = random() % GROUPS;
	long mask = random() % 2 || is_real_time(daemon) ? (random() & ALL) | SERVICE : (long[]){ 0x14, 0x04, 0x10 }[random() % 3];
	char path[64];

	switch (random() % 8) {
	case 0:
		need(put(group_file(group, "cpuset.cpus"), "0-2,4,%ld", 3 + random() % 5));
		break;
	case 1:
		need(put(group_file(group, "cpu.max"), random() % 2 ? "max" : "8000 10000"));
		break;
	case 2:
		need(put(group_file(group, "cgroup.procs"), "%d", all->daemons[daemon].pid));
		break;
	case 3:
		sprintf(path, "/sys/devices/system/cpu/cpu%ld/online", 6 + random() % 2);
		if (put(path, "0"))
			need(put(path, "1"));
		break;
	default:
		all->daemons[daemon].changes++;
		all->daemons[daemon].mask = mask;
		need(bind_to(all->daemons[daemon].pid, mask));
		all->daemons[daemon].changes++;
	}
}

int main(int count, char **words)
{
	pid_t starters[CPUS / 2], pid;
	long end, seed;

	need(count == 3);
	end = now() + atol(words[1]) * MS, seed = 100 * atol(words[2]);
	all = shared(sizeof(*all));
	for (int group = 0; group < GROUPS; group++)
		mkdir(group_file(group, ""), 0755);
	for (int daemon = 0; daemon < DAEMONS; daemon++) {
		all->daemons[daemon].mask = ALL;
		if (is_child(&pid))
			srandom(seed + daemon), be_daemon(daemon);
		all->daemons[daemon].pid = pid;
	}
	for (int core = 1; core < CPUS / 2; core++)
		if (is_child(&starters[core]))
			srandom(seed + DAEMONS + core), start_ranks_on(core);
	for (srandom(seed + 99); now() < end; usleep(random() % 10000))
		change_something();
	all->is_over = true;
	for (int core = 1; core < CPUS / 2; core++)
		await(starters[core]);
	for (int daemon = 0; daemon < DAEMONS; daemon++)
		await(all->daemons[daemon].pid);
	expect(all->stays > 10 && all->checks > 1000, "only %ld ranks and %ld checks", all->stays, all->checks);
	return 0;
}
