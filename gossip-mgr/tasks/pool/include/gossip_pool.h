/* libgossip_pool: small tasks on many processes, of which a failure repeats only the lost ones.
 * The manual is docs/manager/tasks-library.md. Link with -lgossip_pool.
 *
 * All workers run the same program, and make the same calls in the same order. One thread at a time may use a pool or
 * a phase. A function that fails returns NULL or a negative number, and gossip_pool_error() says why. After a failed
 * call that builds a phase, gossip_pool_run() fails too, so it is enough to check that call.
 *
 * The library copies all buffers that it is given. The arguments and values that it hands out are
 * aligned as by malloc(). */
#ifndef GOSSIP_POOL_H
#define GOSSIP_POOL_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct gossip_pool gossip_pool;	  /* this process as one of the workers */
typedef struct gossip_phase gossip_phase; /* tasks that run together */
typedef struct gossip_call gossip_call;	  /* a running task; valid until its function returns */

/* The message of this thread's last error, valid until the next error. */
const char *gossip_pool_error(void);

/* Joins the workers that `gossip-mgr tasks start` has started. A program that was started alone is its only worker.
 * If an earlier start has saved phases, and the user has not said what becomes of them, the call fails. Under
 * `gossip-mgr tasks start` it ends the process instead, and that command asks the user. */
gossip_pool *gossip_pool_open(void);

/* Makes a pool of processes that can already talk. `allgather` must fill `all` with the `bytes` of each rank's `own`,
 * and return 0. Only this call uses it. MPI programs have gossip_pool_open_mpi(), below. */
typedef int gossip_allgather(const void *own, void *all, size_t bytes, void *context);
gossip_pool *gossip_pool_open_with(int rank, int size, gossip_allgather *allgather, void *context);

/* Waits for the other workers, which may still need the last results, and frees the pool. Returns 0. */
int gossip_pool_close(gossip_pool *pool);

int gossip_pool_rank(gossip_pool *pool); /* this worker's number, from 0 */
int gossip_pool_size(gossip_pool *pool); /* the number of workers, with the lost ones */
int gossip_pool_lost(gossip_pool *pool); /* the workers lost until the end of the last run; the same at all workers */

/* Runs all tasks of the phase. Returns 0 when this worker has all results. Returns GOSSIP_FAILED if tasks have failed:
 * the results of the other tasks can be read then. A phase can run any number of times. */
enum { GOSSIP_ERROR = -1, GOSSIP_FAILED = -2 };
int gossip_pool_run(gossip_pool *pool, gossip_phase *phase);

/* Lets one worker call `action`, and flushes that worker's streams. If the worker dies meanwhile, another worker calls
 * `action` again. `action` may read results, and cannot run a phase. Returns 0. */
int gossip_pool_once(gossip_pool *pool, void (*action)(void *context), void *context);

/* Keys with counts. One worker makes such a call, without the others, and not in a task.
 * gossip_pool_set() gives the key a new value, adds `count` to the key's count, and returns 0.
 * gossip_pool_get() sleeps until the key exists and has at least `count`, and takes `count` off.
 * The call returns the key's value, which is valid until this thread's next gossip_pool_get().
 * The call fails if no worker is left that could set the key. `size` may be NULL. */
int gossip_pool_set(gossip_pool *pool, const char *key, const void *value, size_t size,
		    uint64_t count);
const void *gossip_pool_get(gossip_pool *pool, const char *key, uint64_t count, size_t *size);

gossip_phase *gossip_phase_new(void);
int gossip_phase_free(gossip_phase *phase);

/* Chooses the balancing, and how many workers keep each result. The default is GOSSIP_RETAIN with 2 copies. */
enum { GOSSIP_RETAIN, GOSSIP_STEAL, GOSSIP_PERSIST, GOSSIP_FIXED };
int gossip_phase_configure(gossip_phase *phase, int balance, int copies);

/* Adds a function, and returns its number. The function must give the same answer at each worker, and cannot change
 * or run a phase. */
typedef void gossip_function(gossip_call *call, const void *argument, size_t size, void *context);
int64_t gossip_phase_function(gossip_phase *phase, const char *name, gossip_function *function, void *context);

/* Adds a shared array of doubles, and returns its number. The elements are zero at the start of each run. */
int64_t gossip_phase_array(gossip_phase *phase, size_t length);

/* Adds a task, and returns its number. The task runs when the values of the `count` tasks in `inputs` exist. All bytes
 * of the argument must be equal at all workers: clear the padding of a struct, and pass no pointer. */
int64_t gossip_phase_spawn(gossip_phase *phase, int64_t function, const void *argument, size_t size,
			   const int64_t *inputs, size_t count);

/* The results of the last run: the value of a task that is no input of another task, and the elements of an array.
 * Both are valid until the phase is changed, run or freed. `size` may be NULL. */
const void *gossip_phase_value(gossip_phase *phase, int64_t task, size_t *size);
const double *gossip_phase_sums(gossip_phase *phase, int64_t array);

/* The number of the task's inputs, and the value of one of them. `size` may be NULL. */
size_t gossip_call_inputs(gossip_call *call);
const void *gossip_call_input(gossip_call *call, size_t index, size_t *size);

/* Sets the task's value. Without this call the value is empty. */
void gossip_call_return(gossip_call *call, const void *value, size_t size);

/* Adds terms to an array, from its element `first` on. The terms count once, and only
 * if the task succeeds. */
void gossip_call_add(gossip_call *call, int64_t array, size_t first, const double *terms, size_t count);

/* Makes the task fail. Tasks that need its value do not run. All other tasks do. */
void gossip_call_fail(gossip_call *call, const char *reason);

/* Include mpi.h before this file to get gossip_pool_open_mpi(). The program compiles that function, for any MPI. */
#ifdef MPI_VERSION
static inline int gossip_pool_allgather_mpi(const void *own, void *all, size_t bytes, void *communicator)
{
	return MPI_Allgather(own, (int)bytes, MPI_BYTE, all, (int)bytes, MPI_BYTE, *(MPI_Comm *)communicator);
}

/* Makes a pool of a communicator's ranks. No later call of this library uses MPI. */
static inline gossip_pool *gossip_pool_open_mpi(MPI_Comm communicator)
{
	int rank = -1, size = 0;

	MPI_Comm_rank(communicator, &rank);
	MPI_Comm_size(communicator, &size);
	return gossip_pool_open_with(rank, size, gossip_pool_allgather_mpi, &communicator);
}
#endif

#ifdef __cplusplus
}
#endif
#endif
