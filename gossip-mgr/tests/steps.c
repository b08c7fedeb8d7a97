/*
 * A program that computes nothing, and keeps its state by SCR: steps STEPS PAUSE_MS NAME FILES. SPDX-License-Identifier: MIT OR Apache-2.0
 *
 * Rank 0 says how it begins, which state it found, and each checkpoint. There is one after each step.
 * With the variable CARELESS it looks at no status of its start, and with CARELESS=exits it also ends without SCR_Finalize.
 */
#include <mpi.h>
#include <scr.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int rank;

static int each_file(int files, int step, const char *name, int *found_step, char *found_name)
{
	char file[64], path[SCR_MAX_FILENAME];

	for (int i = 0; i < files; i++) {
		FILE *stream;
		int is_fine;

		snprintf(file, sizeof file, "state.%d.%d", i, rank);
		if (SCR_Route_file(file, path) != SCR_SUCCESS)
			return 0;
		stream = fopen(path, found_name ? "r" : "w");
		if (!stream)
			return 0;
		is_fine = found_name ? fscanf(stream, "%d %63s", found_step, found_name) == 2 : fprintf(stream, "%d %s\n", step, name) > 0;
		if (fclose(stream) || !is_fine)
			return 0;
	}
	return 1;
}

int main(int argc, char **argv)
{
	const char *careless = getenv("CARELESS");
	char found[64] = "";
	int steps, pause, files, flag, step = 0;

	MPI_Init(&argc, &argv);
	if (argc != 5)
		return 2;
	steps = atoi(argv[1]), pause = atoi(argv[2]), files = atoi(argv[4]);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	if (SCR_Init() != SCR_SUCCESS && !careless)
		MPI_Abort(MPI_COMM_WORLD, 3);
	if (SCR_Have_restart(&flag, NULL) == SCR_SUCCESS && flag) {
		SCR_Start_restart(NULL);
		if (SCR_Complete_restart(each_file(files, 0, NULL, &step, found)) != SCR_SUCCESS) {
			if (!careless)
				MPI_Abort(MPI_COMM_WORLD, 4);
			step = 0;
		}
	}
	if (!rank)
		fprintf(stderr, "%s begins at step %d of %s\n", argv[3], step, step ? found : "none");
	while (step < steps) {
		usleep(pause * 1000);
		step++;
		SCR_Need_checkpoint(&flag);
		SCR_Start_output(NULL, SCR_FLAG_CHECKPOINT);
		if (SCR_Complete_output(each_file(files, step, argv[3], NULL, NULL)) == SCR_SUCCESS && !rank)
			fprintf(stderr, "%s has checkpoint %d\n", argv[3], step);
		if (SCR_Should_exit(&flag) == SCR_SUCCESS && flag)
			break;
	}
	if (!careless || strcmp(careless, "exits"))
		SCR_Finalize();
	MPI_Finalize();
	return 0;
}
