/*
 * The part `checkpoints` of `mk bench calls`: each rank reads its input, computes, writes a checkpoint, and computes again.
 */
#define _GNU_SOURCE
#include "../../../../mk/emulator/guest/emulator.h"
#include <err.h>
#include <fcntl.h>
#include <mpi.h>
#include <unistd.h>

#define BLOCK 65536
#define STEPS 200
/* The work of a step is a series of long PAUSEs, which cost the host little. */
#define STEP_NS 50000000

static char state[16 << 20];

static void compute(void)
{
	MPI_Barrier(MPI_COMM_WORLD);
	emulator(SET_QUANTUM, COARSE);
	emulator(SET_PAUSE, LONG_PAUSE_NS);
	for (int step = 0; step < STEPS; step++) {
		for (int ns = 0; ns < STEP_NS; ns += LONG_PAUSE_NS)
			asm volatile("pause");
		MPI_Barrier(MPI_COMM_WORLD);
	}
	emulator(SET_PAUSE, PAUSE_NS);
	emulator(SET_QUANTUM, NORMAL);
}

int main(int count, char **words)
{
	int input, checkpoint;

	MPI_Init(&count, &words);
	input = open("/dev/zero", O_RDONLY);
	for (size_t at = 0; at < sizeof state; at += BLOCK)
		if (read(input, state + at, BLOCK) != BLOCK)
			err(1, "input");
	compute();
	checkpoint = open("/tmp", O_TMPFILE | O_WRONLY, 0600);
	for (size_t at = 0; at < sizeof state; at += BLOCK)
		if (write(checkpoint, state + at, BLOCK) != BLOCK)
			err(1, "checkpoint");
	compute();
	return MPI_Finalize();
}
