/* Fifty steps with a halo exchange and a reduction that does not block. Rank 1 takes a second longer before its 30th reduction. */
#include <mpi.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	MPI_Request request;
	int rank, other, done;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	for (int step = 1; step <= 50; step++) {
		MPI_Sendrecv(&rank, 1, MPI_INT, !rank, 0, &other, 1, MPI_INT, !rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		if (other != !rank)
			return 1;
		if (rank == 1 && step == 30)
			sleep(1);
		MPI_Iallreduce(&rank, &other, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD, &request);
		do
			MPI_Test(&request, &done, MPI_STATUS_IGNORE);
		while (!done);
	}
	return MPI_Finalize();
}
