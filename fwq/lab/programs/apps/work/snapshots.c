/* Ranks relax a field, and write it collectively into one file of parallel HDF5 after every few steps. */
#include <hdf5.h>
#include <stdio.h>

enum { ROWS = 128, COLUMNS = 256, SNAPSHOTS = 20, STEPS = 10 };
static double field[ROWS][COLUMNS];

static void relax(void)
{
	for (int i = 1; i < ROWS - 1; i++)
		for (int j = 1; j < COLUMNS - 1; j++)
			field[i][j] = (field[i - 1][j] + field[i + 1][j] + field[i][j - 1] + field[i][j + 1]) / 4 + 1e-3;
}

/* Returns HDF5's result, or ends the job after a failure. HDF5 has printed the cause. */
static hid_t must(hid_t result)
{
	if (result < 0)
		MPI_Abort(MPI_COMM_WORLD, 1);
	return result;
}

int main(int count, char **words)
{
	int rank, ranks;

	MPI_Init(&count, &words);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	hsize_t all[2] = { ROWS, COLUMNS * ranks }, own[2] = { ROWS, COLUMNS }, first[2] = { 0, COLUMNS * rank };
	hid_t access = H5Pcreate(H5P_FILE_ACCESS), transfer = H5Pcreate(H5P_DATASET_XFER);
	hid_t whole = H5Screate_simple(2, all, NULL), part = H5Screate_simple(2, own, NULL);

	must(H5Pset_fapl_mpio(access, MPI_COMM_WORLD, MPI_INFO_NULL));
	must(H5Pset_dxpl_mpio(transfer, H5FD_MPIO_COLLECTIVE));
	must(H5Sselect_hyperslab(whole, H5S_SELECT_SET, first, NULL, own, NULL));
	hid_t file = must(H5Fcreate("/tmp/snapshots.h5", H5F_ACC_TRUNC, H5P_DEFAULT, access));
	double begin = MPI_Wtime();

	field[0][1] = rank + 1;
	for (int snapshot = 0; snapshot < SNAPSHOTS; snapshot++) {
		char name[16];
		hid_t set;

		for (int step = 0; step < STEPS; step++)
			relax();
		snprintf(name, sizeof name, "field%d", snapshot);
		set = must(H5Dcreate(file, name, H5T_NATIVE_DOUBLE, whole, H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT));
		must(H5Dwrite(set, H5T_NATIVE_DOUBLE, part, whole, transfer, field));
		must(H5Dclose(set));
	}
	must(H5Fclose(file));
	if (!rank)
		printf("loop: %.6f s\n", MPI_Wtime() - begin);
	return MPI_Finalize();
}
