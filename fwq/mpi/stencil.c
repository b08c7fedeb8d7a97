/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Heat that spreads in a cube, by MPI and OpenMP: each rank has a slab of layers, its threads share them, and the slabs' outer layers go to
 * the neighbours after each step.
 *
 *	mpirun -n 2 mpi-stencil SIDE STEPS
 *
 * Prints a sum over the bits of all temperatures: the same for any number of ranks and threads.
 */
#include <mpi.h>
#include <omp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fwq.h"

static int number(const char *text)
{
	char *end;
	long value = strtol(text, &end, 10);

	return *text && !*end && value > 0 && value <= 100000 ? value : 0;
}

/* One layer's new temperatures. The border of the cube keeps its own. */
static void spread(const double *from, double *to, long side)
{
	long layer = side * side;

	for (long y = 1; y < side - 1; y++)
		for (long i = y * side + 1; i < y * side + side - 1; i++)
			to[i] = from[i] + 0.1 * (from[i - 1] + from[i + 1] + from[i - side] + from[i + side] +
						   from[i - layer] + from[i + layer] - 6 * from[i]);
}

int main(int argc, char **argv)
{
	long side = argc == 3 ? number(argv[1]) : 0, steps = argc == 3 ? number(argv[2]) : 0;
	long first, last, layers, layer = side * side;
	double *now, *next, begun, took;
	uint64_t sum = 0, total;
	int rank, ranks, below, above;

	/*
	 * Only the first thread speaks MPI. To ask for that by MPI_Init_thread has Open MPI use cmpxchg16b, which the emulated machine
	 * lacks (docs/testing.md).
	 */
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	if (side < 3 || !steps || ranks > side) {
		if (!rank)
			fprintf(stderr, "usage: mpirun -n RANKS mpi-stencil SIDE STEPS (SIDE at least 3 and RANKS)\n");
		MPI_Finalize();
		return 2;
	}
	first = side * rank / ranks;
	last = side * (rank + 1) / ranks;
	layers = last - first;
	below = rank ? rank - 1 : MPI_PROC_NULL;
	above = rank + 1 < ranks ? rank + 1 : MPI_PROC_NULL;

	/* With a neighbour's layer on either side. */
	now = calloc((layers + 2) * layer, sizeof(*now));
	next = calloc((layers + 2) * layer, sizeof(*next));
	if (!now || !next) {
		fprintf(stderr, "mpi-stencil: no memory for %ld layers of %ld x %ld points\n", layers, side, side);
		MPI_Abort(MPI_COMM_WORLD, 1);
	}
	for (long i = 0; i < layers * layer; i++)
		now[layer + i] = (first * layer + i) % 1009;
	memcpy(next, now, (layers + 2) * layer * sizeof(*now));

	MPI_Barrier(MPI_COMM_WORLD);
	begun = MPI_Wtime();
	for (long step = 0; step < steps; step++) {
		double *old = now;

		MPI_Sendrecv(now + layer, layer, MPI_DOUBLE, below, 0, now + (layers + 1) * layer, layer, MPI_DOUBLE, above, 0,
			     MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		MPI_Sendrecv(now + layers * layer, layer, MPI_DOUBLE, above, 1, now, layer, MPI_DOUBLE, below, 1,
			     MPI_COMM_WORLD, MPI_STATUS_IGNORE);
#pragma omp parallel for schedule(static)
		for (long z = 1; z <= layers; z++)
			if (first + z > 1 && first + z < side)
				spread(now + z * layer, next + z * layer, side);
		now = next;
		next = old;
		FWQ_STEP();
	}
	took = MPI_Wtime() - begun;

	for (long i = layer; i < (layers + 1) * layer; i++) {
		uint64_t bits;

		memcpy(&bits, now + i, sizeof(bits));
		sum += bits;
	}
	MPI_Reduce(&sum, &total, 1, MPI_UINT64_T, MPI_SUM, 0, MPI_COMM_WORLD);
	if (!rank) {
		printf("%ld^3 points, %ld steps, %d ranks, %d threads each: %.3f s\n", side, steps, ranks, omp_get_max_threads(), took);
		printf("answer: %016llx\n", (unsigned long long)total);
	}
	free(now);
	free(next);
	MPI_Finalize();
	return 0;
}
