/*
 * A library to preload into mpi-stencil with 20 steps. `decouple` puts its own library before this one, so the time from
 * MPI_Init on includes the moves to the cores and back. Each rank prints its times in the form of probe.c.
 */
#include <stdio.h>
#include <x86intrin.h>

static long initialised, tenth_step, last_step;
static int exchanges;

/* A register or a word of the stack holds any argument. */
#define WRAP(name, before, after) \
	__attribute__((weak)) int P##name(); \
	int name(long a, long b, long c, long d, long e, long f, long g, long h, long i, long j, long k, long l) \
	{ before; int result = P##name(a, b, c, d, e, f, g, h, i, j, k, l); after; return result; }

/* Open MPI spins without PAUSE, which is slow to emulate. So each look in the one long barrier takes 4 µs more. */
__attribute__((weak)) int opal_progress_register(), opal_progress_unregister();

static int rest(void)
{
	for (int i = 0; i < 25; i++)
		asm volatile(".rept 4; pause; .endr");
	return 0;
}

WRAP(MPI_Init, , initialised = __rdtsc())
WRAP(MPI_Barrier, opal_progress_register(rest), opal_progress_unregister(rest))
WRAP(MPI_Sendrecv, if (exchanges == 18 || exchanges == 38) *(exchanges == 18 ? &tenth_step : &last_step) = __rdtsc(), exchanges++)
WRAP(MPI_Finalize, long end = __rdtsc(), printf("from-init %f\nstep %f\n", (end - initialised) / 1e6, (last_step - tenth_step) / 1e7))
