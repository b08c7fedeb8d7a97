/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/* Starts as a hybrid program does. Open MPI then uses CMPXCHG16B. */
#include <mpi.h>

int main(int argc, char **argv)
{
	int provided;

	MPI_Init_thread(&argc, &argv, MPI_THREAD_FUNNELED, &provided);
	MPI_Barrier(MPI_COMM_WORLD);
	return MPI_Finalize();
}
