/*
 * A library to preload into the ranks of a program whose main loop is timed. set-pace has made the emulator exact.
 *
 * It is not linked with MPI's library, because `decouple` would then load that library, too, which no user's does.
 */
#include "../calls/common.h"
#include <dlfcn.h>
#include <mpi.h>

static void *of_mpi(const char *name)
{
	void *library = dlopen("libmpi.so.40", RTLD_LAZY | RTLD_NOLOAD), *address = library ? dlsym(library, name) : NULL;

	EXPECT(address, "the program has no %s of Open MPI", name);
	return address;
}

#define OF_MPI(function) ((typeof(function) *)of_mpi(#function))

/* Whole cores change hands one after the other. No program's clock shall count the wait for the last one. */
static void await_all_ranks(void)
{
	typeof(PMPI_Test) *test = OF_MPI(PMPI_Test);
	MPI_Request barrier;
	int has_ended = 0;

	/* Fortran's number of MPI_COMM_WORLD. */
	OF_MPI(PMPI_Ibarrier)(OF_MPI(PMPI_Comm_f2c)(0), &barrier);
	while (!test(&barrier, &has_ended, MPI_STATUS_IGNORE) && !has_ended)
		for (int i = 0; i < 20; i++)
			_mm_pause();
}

int MPI_Comm_rank(MPI_Comm communicator, int *rank)
{
	static typeof(PMPI_Comm_rank) *real;

	if (!real) {
		real = OF_MPI(PMPI_Comm_rank);
		await_all_ranks();
	}
	return real(communicator, rank);
}
