/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * heat STEPS [plant]: heat conduction on a strip for each rank, with a halo exchange and a reduction in each step.
 *
 * With `plant` each of five ranks is delayed once. It prints the step, the cause, and the ns by which that step's work and the
 * whole step took longer than the median. The program runs in parallel time, where a tick is a nanosecond.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <mpi.h>
#include <pthread.h>
#include <semaphore.h>

enum { SIDE = 32, WORK_NS = 300000, PAGES = 60, APART = 1 << 20, STEPS_APART = 8, MOST_STEPS = 1000, UNMAPS = 400, SHARED_BYTES = 8 << 20 };
enum plant { WRITE, FAULTS, MUNMAP, SIGNAL, WORK, NONE };
static const char *const names[] = { "write", "page faults", "another thread's munmap", "signals", "the program's own work" };

static double fields[2][(SIDE + 2) * SIDE];
static char output[256 << 10], *untouched;
static int rank, ranks, file;
static pthread_t solver;
static sem_t soon;
static _Atomic enum { BEFORE, READY, DURING, AFTER } phase;

static void exchange_halo(double *u)
{
	int up = (rank + 1) % ranks, down = (rank + ranks - 1) % ranks;
	MPI_Request requests[4];
	MPI_Status statuses[4];

	MPI_Irecv(u, SIDE, MPI_DOUBLE, down, 0, MPI_COMM_WORLD, &requests[0]);
	MPI_Irecv(u + (SIDE + 1) * SIDE, SIDE, MPI_DOUBLE, up, 1, MPI_COMM_WORLD, &requests[1]);
	MPI_Isend(u + SIDE * SIDE, SIDE, MPI_DOUBLE, up, 0, MPI_COMM_WORLD, &requests[2]);
	MPI_Isend(u + SIDE, SIDE, MPI_DOUBLE, down, 1, MPI_COMM_WORLD, &requests[3]);
	MPI_Waitall(4, requests, statuses);
}

static void sweep(const double *u, double *next)
{
	for (int at = SIDE + 1; at < (SIDE + 1) * SIDE - 1; at++)
		next[at] = 0.25 * (u[at - 1] + u[at + 1] + u[at - SIDE] + u[at + SIDE]);
	/* The emulator is slow with floating point. */
	compute(WORK_NS);
}

static void handle(int signal) { compute(200000); }

/* This thread stays on Linux. */
static void *disturb(void *unused)
{
	char *pages = mmap(NULL, UNMAPS * 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

	sem_wait(&soon);
	for (phase = READY; phase == READY;)
		_mm_pause();
	if (rank == SIGNAL)
		pthread_kill(solver, SIGUSR1);
	for (int page = 0; rank == MUNMAP && page < UNMAPS && phase == DURING; page++)
		munmap(pages + page * 4096, 4096);
	/* The end of a thread unmaps its stack. */
	pause();
	return NULL;
}

/* Otherwise many steps have MPI's own page faults, which take as long as the shortest planted delay. */
static void map_shared_memory(void)
{
	FILE *maps = fopen("/proc/self/maps", "r");
	char rights[5], *begin, *end;

	while (fscanf(maps, "%p-%p %4s%*[^\n]", &begin, &end, rights) == 3)
		if (!strcmp(rights, "rw-s"))
			madvise(begin, end - begin < SHARED_BYTES ? end - begin : SHARED_BYTES, MADV_POPULATE_WRITE);
	fclose(maps);
}

static void prepare(void)
{
	pthread_t helper;

	map_shared_memory();
	solver = pthread_self();
	signal(SIGUSR1, handle);
	memset(output, 1, sizeof(output));
	file = memfd_create("field", 0);
	untouched = mmap(NULL, PAGES * APART, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	madvise(untouched, PAGES * APART, MADV_NOHUGEPAGE);
	sem_init(&soon, 0, 0);
	if (rank == MUNMAP || rank == SIGNAL)
		pthread_create(&helper, NULL, disturb, NULL);
}

static void delay(enum plant plant)
{
	if (plant == WRITE)
		EXPECT(write(file, output, sizeof(output)) == sizeof(output), "write: %m");
	for (int page = 0; plant == FAULTS && page < PAGES; page++)
		untouched[page * APART] = 1;
	if (plant == MUNMAP || plant == SIGNAL) {
		EXPECT(phase == READY, "the helper of rank %d is late", rank);
		phase = DURING;
	}
	if (plant == WORK)
		compute(150000);
}

static int compare(const void *one, const void *other) { return *(const long *)one - *(const long *)other; }

static long beyond_median(long *times, int steps, int step)
{
	long own = times[step - 1];

	qsort(times, steps, sizeof(*times), compare);
	return own - times[steps / 2];
}

int main(int count, char **words)
{
	int steps = atoi(words[1]), provided, late_step = 0;
	long works[MOST_STEPS] = { 0 }, wholes[MOST_STEPS] = { 0 }, begin = 0;

	MPI_Init_thread(&count, &words, MPI_THREAD_FUNNELED, &provided);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	if (count > 2) {
		prepare();
		late_step = (rank + 2) * STEPS_APART;
	}
	memset(fields, 0, sizeof(fields));
	fields[0][SIDE] = 1 + rank;
	MPI_Barrier(MPI_COMM_WORLD);
	be_exact(500, false);
	for (int step = 1; step <= steps; step++) {
		double *u = fields[~step & 1], *next = fields[step & 1], largest;
		long after_halo;

		/* The first steps set MPI's connections up. */
		if (step == STEPS_APART)
			begin = __rdtsc();
		if (step == late_step - STEPS_APART / 2)
			sem_post(&soon);
		exchange_halo(u);
		after_halo = __rdtsc();
		delay(step == late_step ? rank : NONE);
		sweep(u, next);
		works[step - 1] = __rdtsc() - after_halo;
		if (step == late_step)
			phase = AFTER;
		MPI_Allreduce(next + SIDE + 1, &largest, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
		wholes[step - 1] = __rdtsc() - after_halo;
	}
	if (!rank)
		printf("loop:%lld\n", __rdtsc() - begin);
	be_quick();
	if (late_step)
		printf("planted:%d:%d:%s:%ld:%ld\n", rank, late_step, names[rank], beyond_median(works, steps, late_step),
		       beyond_median(wholes, steps, late_step));
	return MPI_Finalize();
}
