/* scenes NAME: one situation of boot mode's scheduler. A failure prints its reason. */
#include "common.h"

#define RANK	2

/* The children's reports to their parent */
static struct {
	atomic_long rounds, overlaps, longest, before_ns, on_cpu[CPUS];
	atomic_bool is_ready;
} *told;

static void await_child(void)
{
	while (!atomic_exchange(&told->is_ready, false))
		usleep(1000);
}

static pid_t start_daemon(int policy, unsigned long mask)
{
	pid_t pid;

	if (!is_child(&pid))
		return pid;
	need(bind_to(0, mask));
	set_policy(policy);
	for (told->is_ready = true;; told->rounds++) {
		compute(20 * US);
		told->on_cpu[sched_getcpu()]++;
	}
}

/* The rank makes a call after each @work_ns, and notes the longest call. */
static pid_t start_rank(int cpu, int flags, long work_ns)
{
	pid_t pid;

	if (!is_child(&pid)) {
		await_child();
		return pid;
	}
	need(become_rank(cpu, flags));
	for (told->is_ready = true;;) {
		long took;

		compute(work_ns);
		took = -now();
		getppid();
		took += now();
		if (took > told->longest)
			told->longest = took;
	}
}

static void sibling(void)
{
	start_rank(RANK, 0, MS);
	for (int count = 0; count < CPUS; count++)
		start_daemon(SCHED_OTHER, ALL);
	usleep(300000);
	for (int cpu = 0; cpu < CPUS; cpu++)
		expect(!told->on_cpu[cpu] == (cpu / 2 == RANK / 2), "%ld rounds on CPU %d", told->on_cpu[cpu], cpu);
}

static void widened(void)
{
	pid_t pid;

	need(bind_to(0, SERVICE));
	start_rank(RANK, 0, MS);
	pid = start_daemon(SCHED_OTHER, 2 << RANK);
	/* A tick would move the daemon, too. */
	for (int count = 0; count < 5; count++) {
		need(bind_to(pid, 2 << RANK) && !usleep(2500) && bind_to(pid, ALL) && !usleep(100));
		expect(atomic_exchange(&told->on_cpu[RANK + 1], 0), "the daemon has not run on the sibling");
		usleep(1000);
		expect(!told->on_cpu[RANK + 1], "%ld further rounds on the sibling", told->on_cpu[RANK + 1]);
	}
}

static sem_t asked, answered;

static void *help(void *unused)
{
	for (;;) {
		sem_wait(&asked);
		compute(MS);
		told->on_cpu[sched_getcpu()]++;
		sem_post(&answered);
	}
	return NULL;
}

static void helper(void)
{
	pthread_t thread;
	long took;

	need(become_rank(RANK, 0) && !pthread_create(&thread, NULL, help, NULL));
	took = -now();
	for (int step = 0; step < 50; step++) {
		compute(MS);
		sem_post(&asked);
		sem_wait(&answered);
	}
	took += now();
	expect(told->on_cpu[RANK] == 50 && took < 103 * MS, "%ld of 50 on the rank's CPU, in %ld us",
	       told->on_cpu[RANK], took / US);
	/* Now the rank wakes while its helper works. */
	sem_post(&asked);
	usleep(300);
	took = -now();
	compute(5 * MS);
	took += now();
	expect(took < 5100 * US && !sem_trywait(&answered), "5 ms of the rank took %ld us", took / US);
}

static void long_call(void)
{
	const long size = 32 << 20;
	pid_t pid;

	if (is_child(&pid)) {
		char *buffer = shared(size);
		int zero = open("/dev/zero", O_RDONLY);

		need(bind_to(0, 1 << RANK));
		for (told->is_ready = true;;)
			need(read(zero, buffer, size) == size);
	}
	await_child();
	start_rank(RANK, 0, 20 * US);
	usleep(1000);
	told->longest = 0;
	usleep(30000);
	expect(told->longest < 50 * US, "a call took %ld us", told->longest / US);
}

static void real_time(void)
{
	char name[32];

	sprintf(name, "scenes[%d]", start_daemon(SCHED_FIFO, 1 << RANK));
	await_child();
	expect(!become_rank(RANK, 0) && errno == EADDRNOTAVAIL, "the core was not refused: %m");
	find("/sys/kernel/decouple/core2/kept_for", name);
	need(become_rank(RANK + 2, 0));
}

static void binding(void)
{
	start_rank(RANK, 0, MS);
	need(bind_to(0, 1 << RANK));
	expect(sched_getcpu() == RANK, "the program runs on CPU %d", sched_getcpu());
	need(bind_to(0, SERVICE));
	find("/sys/kernel/decouple/core2/interruptions", "binding");
}

static void *take_turns(void *unused)
{
	for (;; told->on_cpu[sched_getcpu()]++)
		told->overlaps += overlaps(&told->rounds);
	return NULL;
}

/* Starts a process that is bound to the rank's CPU, in a new cpuset of @cpus. */
static void start_peer(const char *cpus, int policy)
{
	pid_t pid;

	if (!is_child(&pid)) {
		await_child();
		return;
	}
	need(!chdir("/sys/fs/cgroup") && (!mkdir(cpus, 0755) || errno == EEXIST) && !chdir(cpus));
	need(put("cpuset.cpus", cpus) && put("cgroup.procs", "0") && bind_to(0, 1 << RANK));
	set_policy(policy);
	told->is_ready = true;
	take_turns(NULL);
}

/* For 50 ms the tasks take turns, and make progress on both CPUs. */
static void expect_turns(int one, int other)
{
	told->on_cpu[one] = told->on_cpu[other] = 0;
	usleep(50000);
	expect(!told->overlaps && told->on_cpu[one] > 50 && told->on_cpu[other] > 50, "%ld overlaps, %ld and %ld turns",
	       told->overlaps, told->on_cpu[one], told->on_cpu[other]);
}

static void bind_later(int policy)
{
	need(bind_to(0, 2));
	start_peer("0,2", SCHED_OTHER);
	start_rank(RANK, 0, MS);
	start_peer("1,2", policy);
	expect_turns(0, RANK);
}

static void bound_later(void)
{
	bind_later(SCHED_OTHER);
}

static void batch_later(void)
{
	bind_later(SCHED_BATCH);
}

/* The helper need not wait for the end of a time slice. */
static void helper_first(void)
{
	pthread_t thread;
	long took = 0;

	start_peer("2,4", SCHED_OTHER);
	need(become_rank(RANK, 0) && !pthread_create(&thread, NULL, help, NULL));
	for (int step = 0; step < 20; step++) {
		compute(MS);
		took -= now();
		sem_post(&asked);
		sem_wait(&answered);
		took += now();
	}
	expect(took < 30 * MS, "20 ms of the helper took %ld us", took / US);
}

/* A process that wakes all the time leaves a busy one at least a third of the time. */
static void restless(void)
{
	start_peer("2,4", SCHED_OTHER);
	need(bind_to(0, 1 << RANK) && !prctl(PR_SET_TIMERSLACK, 1));
	start_rank(RANK, 0, MS);
	told->rounds = 0;
	for (long end = now() + 60 * MS; now() < end;)
		usleep(20);
	expect(told->rounds >= 1000, "the busy process ran for %ld of 60 ms", told->rounds / 50);
}

static void two_cpusets(void)
{
	need(bind_to(0, SERVICE));
	start_peer("2,4", SCHED_OTHER);
	start_peer("2,6", SCHED_OTHER);
	start_rank(RANK, 0, MS);
	expect_turns(4, 6);
}

static void *take_turns_later(void *unused)
{
	sem_wait(&asked);
	return take_turns(NULL);
}

/* The first helper has left the CPU when the second one borrows it. */
static void two_helpers(void)
{
	pthread_t thread;

	need(become_rank(RANK, 0) && !pthread_create(&thread, NULL, take_turns, NULL));
	need(!pthread_create(&thread, NULL, take_turns_later, NULL));
	compute(5 * MS);
	sem_post(&asked);
	usleep(20000);
	expect(!told->overlaps && told->on_cpu[RANK], "%ld overlaps, %ld turns on the CPU", told->overlaps, told->on_cpu[RANK]);
}

static void real_time_later(void)
{
	long rounds;

	start_peer("0,2", SCHED_OTHER);
	need(bind_to(0, 1 << RANK));
	start_rank(RANK, 0, MS);
	set_policy(SCHED_FIFO);
	rounds = told->rounds;
	compute(20 * MS);
	expect(told->rounds == rounds, "the other process has run %ld rounds", told->rounds - rounds);
	/* Linux leaves ordinary tasks a twentieth of each second. */
	compute(1100 * MS);
	expect(told->rounds != rounds, "the other process starves");
	set_policy(SCHED_OTHER);
	usleep(5000);
	told->on_cpu[RANK] = 0;
	usleep(20000);
	expect(!told->on_cpu[RANK] && sched_getcpu() != RANK, "an ordinary process has stayed on the rank's CPU");
}

static void *answer(void *unused)
{
	set_policy(SCHED_FIFO);
	for (told->is_ready = true;; told->rounds++)
		sem_wait(&asked);
	return NULL;
}

/* A real-time thread has done its work when the thread that woke it goes on. */
static void real_time_first(void)
{
	pthread_t thread;

	need(bind_to(0, 1 << RANK));
	start_rank(RANK, 0, MS);
	need(!pthread_create(&thread, NULL, answer, NULL));
	await_child();
	for (long step = 1; step <= 100; step++) {
		sem_post(&asked);
		expect(told->rounds == step, "step %ld is not done", step);
		usleep(100);
		expect(sched_getcpu() != RANK, "the ordinary thread runs on the rank's CPU");
	}
}

static void be_daemon(void)
{
	for (;;)
		compute(MS);
}

static void half_awake(void)
{
	compute(600 * MS);
	usleep(600000);
}

/* Each of four children waits for the three others. */
static void queue(void)
{
	pid_t pid;

	for (int count = 0; count < 4; count++)
		if (is_child(&pid)) {
			need(bind_to(0, 1));
			compute(100 * MS);
			_exit(0);
		}
	while (wait(NULL) > 0);
}

/* Busy daemons of these classes come, and compute for so long. */
static void call_beside(const int *policies, int count, long ns)
{
	pid_t daemons[12];

	told->longest = told->rounds = 0;
	for (int i = 0; i < 2 * count; i++) {
		daemons[i] = start_daemon(policies[i / 2], ALL);
		await_child();
	}
	usleep(ns / US);
	dprintf(open("/dev/console", O_WRONLY), "progress: beside %d classes from policy %d on, a call takes up to %ld ns\n",
		count, *policies, told->longest);
	expect(told->rounds && told->longest < 50 * US, "a call took %ld us", told->longest / US);
	for (int i = 0; i < 2 * count; i++)
		need(!kill(daemons[i], SIGKILL));
	for (int i = 0; i < 2 * count; i++)
		need(wait(NULL) > 0);
}

static void classes(void)
{
	const int policies[] = { SCHED_OTHER, SCHED_BATCH, SCHED_IDLE, SCHED_DEADLINE, SCHED_RR, SCHED_FIFO };

	for (int cpu = RANK; cpu < CPUS; cpu += 2)
		start_rank(cpu, 0, 100 * US);
	/* The real-time daemons would leave this program no CPU. */
	need(!sched_setscheduler(0, SCHED_FIFO | SCHED_RESET_ON_FORK, &(struct sched_param){ 2 }));
	for (int i = 0; i < 6; i++)
		call_beside(&policies[i], 1, 50 * MS);
	call_beside(policies, 6, 300 * MS);
}

static long steal_ticks(void)
{
	long ticks;

	need(sscanf(find("/proc/stat", "cpu "), "cpu %*d %*d %*d %*d %*d %*d %*d %ld", &ticks) == 1);
	return ticks;
}

static void budget(void)
{
	long stolen, rounds;

	for (int cpu = RANK; cpu < CPUS; cpu += 2)
		start_rank(cpu, DECOUPLE_REMOTE_CALLS, 0);
	start_daemon(SCHED_OTHER, 1);
	need(bind_to(0, 2));
	await_child();
	stolen = -steal_ticks(), rounds = -told->rounds;
	usleep(100000);
	stolen += steal_ticks(), rounds += told->rounds;
	expect(rounds * 20 * US >= 50 * MS && stolen, "the daemon ran for %ld of 100 ms, with %ld ticks of steal",
	       rounds / 50, stolen);
}

static void throttled(void)
{
	pid_t pid = start_rank(RANK, 0, 1000 * MS);
	long took;

	mkdir("/sys/fs/cgroup/throttled", 0755);
	need(put("/sys/fs/cgroup/throttled/cgroup.procs", "%d", pid));
	need(put("/sys/fs/cgroup/throttled/cpu.max", "10000 1000000"));
	usleep(100000);
	took = -now();
	need(bind_to(pid, 1 << (RANK + 2)));
	took += now();
	need(put("/sys/fs/cgroup/throttled/cpu.max", "max"));
	expect(took < 50 * MS, "the move took %ld ms", took / MS);
}

static long count_of_rank(const char *row)
{
	long count;

	need(sscanf(find("/proc/interrupts", row), "%*s %*d %*d %ld", &count) == 1);
	return count;
}

static long switches_of(pid_t pid)
{
	char path[32];

	sprintf(path, "/proc/%d/status", pid);
	return atol(strchr(find(path, "nonvoluntary"), ':') + 1);
}

static void counters(void)
{
	pid_t pid = start_rank(RANK, 0, 1000 * MS);
	long ticks = -count_of_rank("LOC:"), taken = -count_of_rank("DEP:"), switches = -switches_of(pid);

	/* This runs a kernel thread on each CPU. */
	need(put("/proc/sys/vm/stat_refresh", "1"));
	usleep(200000);
	ticks += count_of_rank("LOC:"), taken += count_of_rank("DEP:"), switches += switches_of(pid);
	expect(!ticks && taken && !switches, "%ld ticks, %ld for the deputy, %ld switches", ticks, taken, switches);
}

/* A rank runs for 200 ms in a new cgroup. Returns the cgroup's time, and stores that of the rank's own clock there. */
static long usage_of_rank(const char *group, int flags, long work_ns, long *own)
{
	struct rusage usage;
	pid_t pid;

	need(!chdir("/sys/fs/cgroup") && !mkdir(group, 0755) && !chdir(group));
	if (is_child(&pid)) {
		need(put("cgroup.procs", "0"));
		told->before_ns = clock() * US;
		need(become_rank(RANK, flags));
		for (long end = now() + 200 * MS; now() < end; getppid())
			compute(work_ns);
		_exit(0);
	}
	/* The child leaves its CPU only after the parent has heard of its end. */
	need(!waitid(P_PID, pid, &(siginfo_t){ }, WEXITED | WNOWAIT) && !usleep(1000) && wait4(pid, NULL, 0, &usage) == pid);
	*own = (usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) * US - told->before_ns;
	return atol(strchr(find("cpu.stat", "usage_usec"), ' ')) * US;
}

static void pays(void)
{
	long taken = -count_of_rank("DEP:"), own, extra = usage_of_rank("pays", 0, 200 * MS, &own);

	taken += count_of_rank("DEP:"), extra -= own;
	expect(taken >= 40 && extra > taken * US && extra < taken * 20 * US, "%ld us for %ld interrupts", extra / US, taken);
}

static void pays_calls(void)
{
	long own, usage = usage_of_rank("pays-calls", DECOUPLE_REMOTE_CALLS, 20 * US, &own);

	expect(own > 198 * MS && usage > 198 * MS && usage < 205 * MS, "of 200 ms the rank has %ld us, and its cgroup %ld",
	       own / US, usage / US);
}

int main(int count, char **words)
{
	const struct {
		const char *name;
		void (*play)(void);
	} scenes[] = {
		{ "sibling", sibling }, { "helper", helper }, { "long-call", long_call },
		{ "real-time", real_time }, { "binding", binding }, { "classes", classes },
		{ "budget", budget }, { "throttled", throttled }, { "counters", counters },
		{ "daemon", be_daemon }, { "half-awake", half_awake }, { "queue", queue },
		{ "pays", pays }, { "pays-calls", pays_calls },
		{ "widened", widened }, { "bound-later", bound_later }, { "real-time-later", real_time_later },
		{ "two-cpusets", two_cpusets }, { "two-helpers", two_helpers }, { "real-time-first", real_time_first },
		{ "batch-later", batch_later }, { "helper-first", helper_first }, { "restless", restless },
	};

	/* The children of the last scene must have gone. */
	usleep(50000);
	emulator(SET_QUANTUM, FOR_NOISE);
	told = shared(sizeof(*told));
	for (size_t i = 0; count == 2 && i < sizeof(scenes) / sizeof(*scenes); i++)
		if (!strcmp(words[1], scenes[i].name))
			return scenes[i].play(), 0;
	return 2;
}
