/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * writer FILE ROUNDS: each rank computes a block in each round, and writes it by MPI-IO. Word i of the file is i * i.
 * After half of the rounds each rank makes /home/halfway.RANK, and waits for /home/go.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <mpi.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* No multiple of a page, so neighbours write parts of the same page. */
#define WORDS 5001

static uint64_t block[WORDS];

/* The meter counts between the markers of window 1 (fwq/src/marker.rs). The alignment keeps the code in one page. */
__attribute__((noinline, aligned(256))) static void compute(uint64_t first)
{
	asm volatile("nopl 0x4e515701(%%rax)" ::: "memory");
	for (int again = 0; again < 200; again++)
		for (uint64_t i = 0; i < WORDS; i++)
			((volatile uint64_t *)block)[i] = (first + i) * (first + i);
	asm volatile("nopl 0x4e517701(%%rax)" ::: "memory");
}

static void pause_halfway(int rank)
{
	char name[32];

	snprintf(name, sizeof(name), "/home/halfway.%d", rank);
	close(creat(name, 0644));
	while (access("/home/go", F_OK))
		sleep(1);
}

int main(int argc, char **argv)
{
	int rounds = atoi(argv[2]), rank, ranks, descriptor;
	MPI_File file;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
	MPI_File_open(MPI_COMM_WORLD, argv[1], MPI_MODE_CREATE | MPI_MODE_WRONLY, MPI_INFO_NULL, &file);
	descriptor = open(argv[1], O_WRONLY);
	/* The faults of fresh memory are the program's own, and must not count. */
	for (int i = 0; i < WORDS; i++)
		block[i] = 1;
	for (int round = 0; round < rounds; round++) {
		uint64_t first = (uint64_t)(round * ranks + rank) * WORDS;

		if (round == rounds / 2)
			pause_halfway(rank);
		compute(first);
		if (round == 0)
			MPI_File_write_at_all(file, first * 8, block, WORDS, MPI_UINT64_T, MPI_STATUS_IGNORE);
		else
			MPI_File_write_at(file, first * 8, block, WORDS, MPI_UINT64_T, MPI_STATUS_IGNORE);
		/* Linux sends this block while the rank computes the next one. */
		if (sync_file_range(descriptor, 0, 0, SYNC_FILE_RANGE_WRITE))
			MPI_Abort(MPI_COMM_WORLD, 1);
	}
	MPI_File_sync(file);
	MPI_File_close(&file);
	return MPI_Finalize();
}
