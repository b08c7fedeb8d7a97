/*
 * A part of the library to preload into the ranks. Open MPI waits by polling, which is slow to emulate. So a rank that
 * has polled for long lets time pass between two looks. That delays the end of a long wait by a 64th at most, and
 * no quantum.
 */
#define _GNU_SOURCE
#include "../../../../mk/emulator/guest/emulator.h"
#include <dlfcn.h>
#include <x86intrin.h>

/* Nanoseconds. A rank that has not looked for NEW_WAIT has done other work. */
enum { NEW_WAIT = 5000, MAX_REST = 100000 };

void opal_progress(void)
{
	static void (*look)(void);
	static long began, returned;
	long now = __rdtsc(), rest;

	if (!look)
		look = dlsym(RTLD_NEXT, "opal_progress");
	if (now - returned > NEW_WAIT)
		began = now;
	rest = (now - began) / 64;
	if (rest)
		emulator(REST, rest < MAX_REST ? rest : MAX_REST);
	look();
	returned = __rdtsc();
}
