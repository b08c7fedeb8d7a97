/*
 * A library to preload into the ranks. The emulator's rounds are short, and siblings compete, from the program's first
 * MPI_Comm_rank until MPI_Finalize. The job's start and the moves to the cores would take most of the host's time otherwise.
 * With $TIMES_WHOLE_COMMAND the caller has set that pace before the start, and it lasts beyond MPI_Finalize.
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
		be_exact(500, true);
	}
	return PMPI_Comm_rank(communicator, rank);
}

int MPI_Finalize(void)
{
	if (!getenv("TIMES_WHOLE_COMMAND"))
		be_quick();
	return PMPI_Finalize();
}
