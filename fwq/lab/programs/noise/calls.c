/*
 * A part of the library to preload into the ranks. A rank that waits in a barrier runs Open MPI's event loop every
 * 10 ms, and that loop makes a system call. The quanta do not show those calls, so this file times them.
 *
 * At its exit a rank adds to results/calls-RANK a line "BEGIN LENGTH" for each call, in nanoseconds. BEGIN is by
 * CLOCK_MONOTONIC. $MAX_CALLS is the room for the calls. The emulator's TSC counts nanoseconds.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <x86intrin.h>

/* libevent's flag. The helper threads of a rank run event loops, too, but theirs block. */
enum { EVLOOP_NONBLOCK = 2 };

static struct Call { long begin, length; } *calls;
static long count, room;

/* The first call is in MPI_Init. The pages are there at once, so that no later call has a page fault. */
static void make_room(void)
{
	room = atol(getenv("MAX_CALLS"));
	calls = mmap(NULL, room * sizeof *calls, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	if (calls == MAP_FAILED)
		err(1, "no memory for the times of %ld calls", room);
}

int event_base_loop(void *base, int flags)
{
	static int (*loop)(void *, int);
	long begin;
	int result;

	if (!loop)
		loop = dlsym(RTLD_NEXT, "event_base_loop");
	if (!(flags & EVLOOP_NONBLOCK))
		return loop(base, flags);
	if (!calls)
		make_room();
	if (count == room)
		errx(1, "Open MPI has run its event loop more than %ld times", room);
	begin = __rdtsc();
	result = loop(base, flags);
	calls[count++] = (struct Call){ begin, __rdtsc() - begin };
	return result;
}

__attribute__((destructor)) static void write_calls(void)
{
	struct timespec now;
	char path[64];
	long offset;
	FILE *file;

	/* The programs that start the rank have this library, too. */
	if (!calls)
		return;
	clock_gettime(CLOCK_MONOTONIC, &now);
	offset = now.tv_sec * 1000000000 + now.tv_nsec - __rdtsc();
	snprintf(path, sizeof path, "results/calls-%s", getenv("OMPI_COMM_WORLD_RANK"));
	if (!(file = fopen(path, "a")))
		err(1, "%s", path);
	for (long i = 0; i < count; i++)
		fprintf(file, "%ld %ld\n", calls[i].begin + offset, calls[i].length);
	if (fclose(file))
		err(1, "%s", path);
}
