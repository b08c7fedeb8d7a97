/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Preloaded into a program: counts the collective calls in which each rank waits for all others. They end the program's steps.
 * At its end a rank appends "CALLS NANOSECONDS" to the file $FWQ_COLLECTIVES. The time lies between its first call and its last.
 *
 * On x86-64 each argument of these calls fills one slot of 8 bytes, so one library serves every MPI without its header.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define PARAMETERS long a, long b, long c, long d, long e, long f, long g, long h, long i
#define ARGUMENTS a, b, c, d, e, f, g, h, i
typedef int (*collective)(PARAMETERS);

static long calls, first_ns, last_ns;
/* A child that the rank forks has a copy of the counts. */
static pid_t owner;
/* A profiler's MPI_Barrier calls PMPI_Barrier. */
static _Thread_local __attribute__((tls_model("initial-exec"))) int depth;

/* A library that was loaded locally, as Python's modules are, has its MPI only among its own dependencies. */
static collective find(const char *name, void *caller)
{
	void *next = dlsym(RTLD_NEXT, name), *library;
	Dl_info info;

	if (!next && dladdr(caller, &info) && (library = dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD)))
		next = dlsym(library, name);
	if (!next)
		errx(1, "the counter of collective calls finds no %s", name);
	return (collective)next;
}

static void count(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	last_ns = now.tv_sec * 1000000000 + now.tv_nsec;
	if (!__atomic_fetch_add(&calls, 1, __ATOMIC_RELAXED)) {
		first_ns = last_ns;
		owner = getpid();
	}
}

#define COUNTED(name)							\
	int name(PARAMETERS)						\
	{								\
		static collective next;					\
		int result;						\
									\
		if (!next)						\
			next = find(#name, __builtin_return_address(0)); \
		depth++;						\
		result = next(ARGUMENTS);				\
		if (!--depth)						\
			count();					\
		return result;						\
	}
/* Fortran's bindings call the second name. */
#define BOTH(name) COUNTED(MPI_##name) COUNTED(PMPI_##name)

BOTH(Barrier)
BOTH(Allreduce)
BOTH(Allgather)
BOTH(Allgatherv)
BOTH(Alltoall)
BOTH(Alltoallv)

__attribute__((destructor)) static void write_count(void)
{
	const char *path = getenv("FWQ_COLLECTIVES");
	FILE *file;

	if (!path || !calls || owner != getpid())
		return;
	file = fopen(path, "a");
	if (!file || fprintf(file, "%ld %ld\n", calls, last_ns - first_ns) < 0 || fclose(file))
		warn("%s", path);
}
