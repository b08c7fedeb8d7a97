/* The C interface with inputs, values and wrong calls. With the argument "die", rank 0 dies in its first task. */
#include <mpi.h>
#include <gossip_pool.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHECK(condition) \
	((condition) ? 0 : (fprintf(stderr, "line %d: %s\n", __LINE__, gossip_pool_error()), exit(1), 0))
#define SAYS(words) strstr(gossip_pool_error(), words)

static void add(gossip_call *call, const void *argument, size_t size, void *dies)
{
	double sum = *(const double *)argument;

	if (*(int *)dies)
		raise(SIGKILL);
	for (size_t at = 0; at < gossip_call_inputs(call); at++)
		sum += *(const double *)gossip_call_input(call, at, NULL);
	if (sum < 0)
		gossip_call_fail(call, "below zero");
	gossip_call_return(call, &sum, size);
}

static void print(void *sum)
{
	printf("%g\n", *(double *)sum);
}

int main(int argc, char **argv)
{
	MPI_Init(&argc, &argv);
	CHECK(!gossip_pool_open() && SAYS("MPI communicator"));
	gossip_pool *pool = gossip_pool_open_mpi(MPI_COMM_WORLD);
	gossip_phase *phase = gossip_phase_new();
	int dies = argc > 1 && gossip_pool_rank(pool) == 0, ranks, one = 1;
	int64_t function = gossip_phase_function(phase, "add", add, &dies), tasks[100], total;
	double number;
	size_t size;

	/* Fixed shares make sure that rank 0 gets a task. */
	CHECK(pool && gossip_phase_configure(phase, GOSSIP_FIXED, 2) == 0);
	for (number = 0; number < 100; number++)
		tasks[(int)number] = gossip_phase_spawn(phase, function, &number, sizeof number, NULL, 0);
	total = gossip_phase_spawn(phase, function, &number, sizeof number, tasks, 100);
	CHECK(!gossip_phase_value(phase, total, NULL) && SAYS("run it first"));
	CHECK(gossip_pool_run(pool, phase) == 0 && gossip_pool_lost(pool) == (argc > 1));
	CHECK(gossip_phase_value(phase, total, &size) && size == sizeof number);
	CHECK(gossip_pool_once(pool, print, (void *)gossip_phase_value(phase, total, NULL)) == 0);
	if (argc == 1) {
		MPI_Allreduce(&one, &ranks, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
		CHECK(ranks == gossip_pool_size(pool));
	}

	/* The last rank lives in both runs. Its value reaches the others, which sleep until then. */
	number = 2.5;
	if (gossip_pool_rank(pool) == gossip_pool_size(pool) - 1)
		CHECK(gossip_pool_set(pool, "step", &number, sizeof(number), 0) == 0);
	CHECK(*(const double *)gossip_pool_get(pool, "step", 0, &size) == 2.5 && size == 8);
	CHECK(!gossip_pool_get(pool, "step", 1, NULL) && SAYS("all workers wait"));

	number = -1;
	gossip_phase_spawn(phase, function, &number, sizeof number, NULL, 0);
	CHECK(gossip_pool_run(pool, phase) == GOSSIP_FAILED && SAYS("task 101 (add): below zero"));
	CHECK(*(const double *)gossip_phase_value(phase, total, NULL) == 5050);
	tasks[0] = -1;
	CHECK(gossip_phase_spawn(phase, function, NULL, 0, tasks, 1) == GOSSIP_ERROR);
	CHECK(gossip_pool_run(pool, phase) == GOSSIP_ERROR && SAYS("task 102 has an input that is not an earlier task"));
	CHECK(gossip_pool_run(NULL, phase) == GOSSIP_ERROR && SAYS("null pointer"));
	CHECK(gossip_phase_free(phase) == 0 && gossip_pool_close(pool) == 0);
	return argc > 1 ? 0 : MPI_Finalize();
}
