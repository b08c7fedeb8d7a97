/*
 * mpirun stepper SYSTEM STEP-US STEPS VARIANT...: the mean nanoseconds of a step with each variant, by the job's own clock.
 *
 * A step is a fixed piece of work and an MPI_Allreduce. With the variants `clock` and `line` each rank makes that call in
 * every 100th step, each rank in another one. With `halo` it exchanges as many messages as LAMMPS does in a step.
 */
#include "common.h"
#include <mpi.h>

enum { WARM_STEPS = 3, MESSAGES = 12, MESSAGE_BYTES = 1024 };

static int rank, ranks, file;

static void exchange(void)
{
	static char out[MESSAGE_BYTES], in[MESSAGE_BYTES];

	for (int i = 0; i < MESSAGES; i++) {
		int distance = (1 << i / 2 % 3) % ranks, to = (rank + (i % 2 ? distance : ranks - distance)) % ranks;
		int from = (2 * rank + ranks - to) % ranks;

		MPI_Sendrecv(out, sizeof out, MPI_CHAR, to, 0, in, sizeof in, MPI_CHAR, from, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
	}
}

static void step(const char *variant, long work_ns, bool is_due)
{
	double one = 1, sum;

	compute(work_ns);
	if (!strcmp(variant, "halo"))
		exchange();
	else if (is_due && !strcmp(variant, "clock"))
		clock();
	else if (is_due && !strcmp(variant, "line"))
		dprintf(file, "a step is done\n");
	MPI_Allreduce(&one, &sum, 1, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
	EXPECT(sum == ranks, "the sum is %g", sum);
}

int main(int count, char **words)
{
	long work_ns = atol(words[2]) * 1000, steps = atol(words[3]), begin = 0;

	MPI_Init(&count, &words);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	file = fileno(tmpfile());
	/* Open MPI polls now and then, and the first polls of a rank go to Linux. */
	for (int i = 0; i < 30 && strcmp(words[4], "halo"); i++)
		step("none", 8000000, false);
	/* Open MPI enlarges a list once, when a late rank finds more than four messages. That takes as long as half a step. */
	for (int late = 0; late < ranks && strcmp(words[4], "halo"); late++)
		step("none", rank == late ? 1000000 : 1000, false);
	for (int word = 4; word < count; word++) {
		const char *variant = words[word];
		bool is_halo = !strcmp(variant, "halo");

		/* The first uses of Open MPI's buffers and of a call are page faults. */
		for (int i = 0; i < (is_halo ? WARM_STEPS : 300); i++)
			step(variant, 1000, i % 100 == 0);
		if (!rank)
			be_exact(is_halo ? 500 : 1000, true);
		/* A context learns the rhythm of its thread's calls. */
		for (long i = is_halo ? -1 : strcmp(variant, "line") ? -20 : -300; i < steps; i++) {
			if (!i)
				begin = __rdtsc();
			step(variant, work_ns, (i + 300 + rank * 7) % 100 == 0);
		}
		if (!rank) {
			printf("%s %s %lld\n", words[1], variant, (__rdtsc() - begin) / steps);
			be_quick();
		}
	}
	return MPI_Finalize();
}
