/*
 * Threads that have outlived their job's first process keep their cores after a refused reservation, and give them to
 * all who ask at once. A process that is the first of many jobs waits for their watchers only once.
 */
#include "case.h"

#define AWAIT(condition) while (!(condition)) usleep(2000)
#define FOLLOW _IO('D', 12)

enum { THREADS = 2, JOBS = 30, JOB_OUTLIVE = 8 };

static volatile struct { int pid[THREADS], core[THREADS], result[THREADS], follows; } *shared;

static void hold_core(int index)
{
	int request[4] = { 0, 0, -1 };

	NEED(!ioctl(device(), _IOWR('D', 1, int[4]), request));
	shared->core[index] = request[2], shared->pid[index] = getpid();
	compute(120);
	_exit(0);
}

static void start_outlivers(void)
{
	int job = open("/dev/decouple", O_RDWR), state[10] = { JOB_OUTLIVE };
	pid_t first = fork();

	if (!first) {
		NEED(!ioctl(job, FOLLOW));
		for (int i = 0; i < THREADS; i++) {
			if (!fork())
				hold_core(i);
			AWAIT(shared->pid[i]);
		}
		_exit(0);
	}
	AWAIT(shared->pid[THREADS - 1]);
	NEED(!ioctl(job, _IOWR('D', 13, int[10]), state) && !status_of(first));
}

/* Core 0 is never a compute core. */
static int refused_reservation(void)
{
	uint64_t request[5] = { 1 | 1UL << shared->core[0] };
	char path[80];

	NEED(ioctl(device(), _IOW('D', 3, uint64_t[5]), request) && errno == EINVAL);
	sprintf(path, "/sys/kernel/decouple/core%d/pid", shared->core[0]);
	return VERDICT(number_in(path, "") == shared->pid[0], "the thread has its core after a refused reservation");
}

static int borrowers(void)
{
	int start[2], wrong;
	pid_t pids[THREADS];

	NEED(!pipe(start));
	for (int i = 0; i < THREADS; i++) {
		if ((pids[i] = child()))
			continue;
		NEED(read(start[0], &wrong, 1) == 1);
		shared->result[i] = try_decouple(0) ? errno : -1;
		pause();
	}
	usleep(200000);
	NEED(write(start[1], "xx", THREADS) == THREADS);
	AWAIT(shared->result[0] && shared->result[1]);
	wrong = VERDICT(shared->result[0] < 0 && shared->result[1] < 0, "two borrowers get two cores: %d, %d",
			shared->result[0], shared->result[1]);
	for (int i = 0; i < THREADS; i++)
		kill(shared->pid[i], SIGKILL), kill(pids[i], SIGKILL), status_of(pids[i]);
	return wrong;
}

/* Each job alone may take two seconds. */
static int many_jobs(void)
{
	int files[JOBS];
	double begin;
	pid_t pid;

	for (int i = 0; i < JOBS; i++)
		NEED((files[i] = open("/dev/decouple", O_RDWR)) >= 0);
	if (!(pid = child())) {
		for (int i = 0; i < JOBS; i++)
			NEED(!ioctl(files[i], FOLLOW));
		shared->follows = 1;
		pause();
	}
	AWAIT(shared->follows);
	begin = now();
	kill(pid, SIGKILL), status_of(pid);
	return VERDICT(now() - begin < JOBS, "the first process of %d jobs has ended after %.1f s", JOBS, now() - begin);
}

int main(void)
{
	int wrong;

	shared = map(4096, MAP_SHARED);
	start_outlivers();
	wrong = refused_reservation();
	wrong |= borrowers();
	return many_jobs() | wrong;
}
