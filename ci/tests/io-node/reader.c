/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * reader FILE: the ranks write stripes of one file by MPI-IO, and each then checks the stripes of all. That is done in
 * each way in which the MPI standard promises that a rank sees the writes of others. Each pass overwrites the bytes of the
 * one before, which the nodes have in their caches by then.
 */
#include <mpi.h>
#include <stdio.h>
#include <string.h>

/* No divisor of a page, so several nodes write into each page. */
#define STRIPE 733
#define STRIPES 16

enum way { SYNC, COLLECTIVE, ATOMIC, REOPEN, WAYS };

static unsigned char whole[STRIPES][STRIPE];

static void open_file(const char *name, MPI_File *file)
{
	MPI_File_open(MPI_COMM_WORLD, name, MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL, file);
}

static void order_accesses(enum way way, const char *name, MPI_File *file)
{
	if (way == REOPEN)
		MPI_File_close(file);
	else if (way != ATOMIC)
		MPI_File_sync(*file);
	MPI_Barrier(MPI_COMM_WORLD);
	if (way == REOPEN)
		open_file(name, file);
	else if (way != ATOMIC)
		MPI_File_sync(*file);
}

int main(int argc, char **argv)
{
	int rank, ranks, failed = 0;
	MPI_File file;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
	open_file(argv[1], &file);
	for (int pass = 0; pass <= WAYS; pass++) {
		enum way way = pass % WAYS;
		int stale = 0;

		MPI_File_set_atomicity(file, way == ATOMIC);
		for (int i = rank; i < STRIPES; i += ranks) {
			memset(whole[i], 1 + pass + i, STRIPE);
			(way == COLLECTIVE ? MPI_File_write_at_all : MPI_File_write_at)(file, i * STRIPE, whole[i], STRIPE, MPI_BYTE,
											MPI_STATUS_IGNORE);
		}
		order_accesses(way, argv[1], &file);
		memset(whole, 0, sizeof(whole));
		MPI_File_read_at(file, 0, whole, sizeof(whole), MPI_BYTE, MPI_STATUS_IGNORE);
		for (int i = 0; i < STRIPES; i++)
			for (int j = 0; j < STRIPE; j++)
				stale += whole[i][j] != 1 + pass + i;
		if (stale)
			failed = printf("pass %d: rank %d has read %d stale bytes\n", pass, rank, stale);
		order_accesses(way, argv[1], &file);
	}
	MPI_File_close(&file);
	MPI_Finalize();
	return failed != 0;
}
