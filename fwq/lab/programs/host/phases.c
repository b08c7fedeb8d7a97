/*
 * Times phases of an MPI program without MPI's start, and prints them as the lines of host.py.
 *
 *	phases [FILE]             saves a copy of FILE as a checkpoint, or reads the one that it finds
 *	phases --allreduce BYTES  under libftcoll
 *
 * The variable CASE names the first phase, and DAEMON has the PID of the daemon, whose CPU time counts, too.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <mpi.h>
#include <scr.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define EXPECT(condition) ((condition) ? 0 : (fprintf(stderr, "phases: not %s\n", #condition), exit(1), 0))
#define ROUNDS 101

static double began, cpu_before;

static double ms(clockid_t clock)
{
	struct timespec now;

	EXPECT(!clock_gettime(clock, &now));
	return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static double cpu_ms(void)
{
	clockid_t daemon;

	EXPECT(!clock_getcpuclockid(atoi(getenv("DAEMON")), &daemon));
	return ms(CLOCK_PROCESS_CPUTIME_ID) + ms(daemon);
}

static void begin(void)
{
	began = ms(CLOCK_MONOTONIC);
	cpu_before = cpu_ms();
}

static void end(const char *name)
{
	struct rusage usage;

	getrusage(RUSAGE_SELF, &usage);
	printf("%s\tTacet\t%.3f\t%.3f\t%.3f\n", name, ms(CLOCK_MONOTONIC) - began, cpu_ms() - cpu_before,
	       usage.ru_maxrss / 1024.);
}

static void copy(const char *from, const char *to)
{
	static char bytes[1 << 18];
	int in = open(from, O_RDONLY), out = open(to, O_WRONLY | O_CREAT, 0600);
	ssize_t count;

	while ((count = read(in, bytes, sizeof bytes)) > 0)
		EXPECT(write(out, bytes, count) == count);
	EXPECT(!count && !close(in) && !close(out));
}

static void checkpoint(const char *file, const char *name)
{
	char path[SCR_MAX_FILENAME];
	int has_one;

	begin();
	EXPECT(!SCR_Init() && !SCR_Have_restart(&has_one, NULL) && has_one == !!strcmp(name, "checkpoint"));
	if (has_one) {
		EXPECT(!SCR_Start_restart(NULL) && !SCR_Route_file("saved", path));
		copy(path, "/dev/null");
		EXPECT(!SCR_Complete_restart(1));
	} else {
		begin();
		EXPECT(!SCR_Start_output(NULL, SCR_FLAG_CHECKPOINT) && !SCR_Route_file("saved", path));
		copy(file, path);
		EXPECT(!SCR_Complete_output(1));
	}
	end(name);
	begin();
	EXPECT(!SCR_Finalize());
	if (!strcmp(name, "restart"))
		end("the end of a segment");
}

static int less(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Open MPI's own function has the second name. A rank spins while it waits, so only the median of the elapsed times tells. */
static void allreduce(int count)
{
	double *in = malloc(8 * count), *out = malloc(8 * count), times[2][ROUNDS];
	int rank;

	for (int round = 0; round < 2 * ROUNDS; round++) {
		for (int at = 0; at < count; at++)
			in[at] = at;
		PMPI_Barrier(MPI_COMM_WORLD);
		began = ms(CLOCK_MONOTONIC);
		(round % 2 ? PMPI_Allreduce : MPI_Allreduce)(in, out, count, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
		times[round % 2][round / 2] = ms(CLOCK_MONOTONIC) - began;
	}
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	for (int is_peer = 0; !rank && is_peer < 2; is_peer++) {
		qsort(times[is_peer], ROUNDS, sizeof(double), less);
		printf("allreduce\t%s\t%.4f\n", is_peer ? "peer" : "Tacet", times[is_peer][ROUNDS / 2]);
	}
}

int main(int count, char **words)
{
	MPI_Init(&count, &words);
	if (count == 3)
		allreduce(atoi(words[2]) / 8);
	else
		checkpoint(words[1], getenv("CASE"));
	return MPI_Finalize();
}
