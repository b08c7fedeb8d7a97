/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/* A library that starts MPI in its constructor, which runs before that of the preload library. */
#include <mpi.h>
#include <stddef.h>

__attribute__((constructor)) static void begin(void)
{
	MPI_Init(NULL, NULL);
}

int main(void)
{
	return MPI_Finalize();
}
