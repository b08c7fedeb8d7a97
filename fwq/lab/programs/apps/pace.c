/*
 * A library to preload into the ranks of a program whose main loop is timed. set-pace has made the emulator exact.
 */
#include "../calls/common.h"
#include <mpi.h>

/* Whole cores change hands one after the other. No program's clock shall count the wait for the last one. */
static void await_all_ranks(void)
{
	MPI_Request barrier;
	int has_ended = 0;

	PMPI_Ibarrier(MPI_COMM_WORLD, &barrier);
	while (!PMPI_Test(&barrier, &has_ended, MPI_STATUS_IGNORE) && !has_ended)
		for (int i = 0; i < 20; i++)
			_mm_pause();
}

int MPI_Comm_rank(MPI_Comm communicator, int *rank)
{
	static bool has_begun;

	if (!has_begun) {
		has_begun = true;
		await_all_ranks();
	}
	return PMPI_Comm_rank(communicator, rank);
}
