#include <mpi.h>
#include <gossip_pool.h>
#include <stdio.h>

#define IONS 1000 /* in a row, with the charges +1, -1, +1, ... */

/* Adds the potential of one ion to the potentials at all other ions. */
static void add_ion(gossip_call *call, const void *argument, size_t size, void *array)
{
	int ion = *(const int *)argument;
	double terms[IONS];

	(void)size;
	for (int at = 0; at < IONS; at++)
		terms[at] = at == ion ? 0 : (ion % 2 ? -1.0 : 1.0) / (at > ion ? at - ion : ion - at);
	gossip_call_add(call, *(int64_t *)array, 0, terms, IONS);
}

static void print(void *potential)
{
	printf("Madelung's constant of the row is %.6f\n", -((double *)potential)[IONS / 2]);
}

int main(int argc, char **argv)
{
	MPI_Init(&argc, &argv);
	gossip_pool *pool = gossip_pool_open_mpi(MPI_COMM_WORLD);
	gossip_phase *phase = gossip_phase_new();
	int64_t array = gossip_phase_array(phase, IONS);
	int64_t function = gossip_phase_function(phase, "add_ion", add_ion, &array);

	for (int ion = 0; ion < IONS; ion++)
		gossip_phase_spawn(phase, function, &ion, sizeof ion, NULL, 0);
	if (!pool || gossip_pool_run(pool, phase) ||
	    gossip_pool_once(pool, print, (void *)gossip_phase_sums(phase, array))) {
		fprintf(stderr, "%s\n", gossip_pool_error());
		return 1;
	}
	int lost = gossip_pool_lost(pool);

	gossip_phase_free(phase);
	gossip_pool_close(pool);
	if (lost) /* MPI would wait for the dead ranks. */
		return 0;
	MPI_Barrier(MPI_COMM_WORLD); /* From here on this is an ordinary MPI program again. */
	return MPI_Finalize();
}
