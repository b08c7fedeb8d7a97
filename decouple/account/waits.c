/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * libdecouple-waits.so, preloaded into a program: notes each wait for other ranks in a ring, without a system call. A wait ends a
 * step. src/waits.rs reads the ring.
 *
 * $TACET_WAITS_RING names a ring in System V's shared memory, which the job's watcher reads meanwhile. With $TACET_WAITS_FILE the
 * process has a ring of its own, and appends the last waits to that file at its end.
 *
 * Only one thread writes into a ring: the first one that waits. On x86-64 each argument of MPI's calls fills one slot of 8 bytes, so
 * one library serves every MPI without its header.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { SHARED_WAITS = 1 << 16, OWN_WAITS = 1 << 12 };
/* Beyond this size of the file, further ranks leave their waits out. */
enum { ENOUGH_BYTES = 8 << 20 };

/* The times are ticks of the time-stamp counter. A site is the caller's address, and the call in the lowest byte. */
struct wait { uint64_t begin, end, site; };
struct ring { uint64_t count, thread; struct wait waits[]; };
struct moment { uint64_t ticks, ns; };

static struct ring *ring;
static uint64_t mask;
/* The first of the tests that have failed since the last wait, or 0. */
static uint64_t testing_since;
/* For the file. A child that the rank forks has a copy of the ring. */
static struct moment loaded;
static uint64_t first_end;
static pid_t writer;
/* A thread passes calls on inside a wait, because MPI_Barrier may call PMPI_Barrier. */
static _Thread_local __attribute__((tls_model("initial-exec"))) enum { NEW, NOTES, PASSES_ON } role;

static struct moment now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return (struct moment) { __builtin_ia32_rdtsc(), time.tv_sec * 1000000000ull + time.tv_nsec };
}

/* The ring's pages are mapped here, so that no step has a page fault for them. */
__attribute__((constructor)) static void find_ring(void)
{
	const char *id = getenv("TACET_WAITS_RING");
	size_t waits = id ? SHARED_WAITS : OWN_WAITS, size = sizeof(*ring) + waits * sizeof(struct wait);
	struct shmid_ds segment;
	void *memory = MAP_FAILED;
	int before = errno;

	/* A launcher can carry the variable to another node, where the number means another segment. */
	if (id && !shmctl(atoi(id), IPC_STAT, &segment) && segment.shm_segsz == size && segment.shm_perm.mode & SHM_DEST)
		memory = shmat(atoi(id), NULL, 0);
	else if (!id && getenv("TACET_WAITS_FILE"))
		memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (memory != MAP_FAILED) {
		for (size_t at = 0; at < size; at += 4096)
			__atomic_fetch_add((uint64_t *)(memory + at), 0, __ATOMIC_RELAXED);
		ring = memory;
		mask = waits - 1;
		loaded = now();
	}
	errno = before;
}

/* A script can run several programs, one after the other. */
static int takes_ring(void)
{
	uint64_t earlier = ring->thread;
	int before = errno, is_free = !earlier || (kill(earlier, 0) && errno == ESRCH);

	errno = before;
	if (!is_free || !__atomic_compare_exchange_n(&ring->thread, &earlier, syscall(SYS_gettid), 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
		return 0;
	writer = getpid();
	return 1;
}

/*
 * Finds the function behind a hook, and returns whether the thread notes this call. A library that was loaded locally, as Python's
 * modules are, has its MPI only among its own dependencies.
 */
__attribute__((noinline, cold)) static int prepare(void **next, const char *name, void *caller)
{
	void *library;
	Dl_info info;

	if (!*next)
		*next = dlsym(RTLD_NEXT, name);
	if (!*next && dladdr(caller, &info) && (library = dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD)))
		*next = dlsym(library, name);
	if (!*next)
		errx(1, "the counter of steps finds no %s", name);
	if (role == NEW && ring)
		role = takes_ring() ? NOTES : PASSES_ON;
	return role == NOTES;
}

static inline void note(uint64_t begin, void *caller, int call)
{
	uint64_t count = ring->count, end = __builtin_ia32_rdtsc();

	ring->waits[count & mask] = (struct wait) { begin, end, (uint64_t)caller << 8 | call };
	__atomic_store_n(&ring->count, count + 1, __ATOMIC_RELEASE);
	testing_since = 0;
	if (!count)
		first_end = end;
}

#define PARAMETERS_6 long a, long b, long c, long d, long e, long f
#define PARAMETERS_9 PARAMETERS_6, long g, long h, long i
#define PARAMETERS_12 PARAMETERS_9, long j, long k, long l
#define ARGUMENTS_6 a, b, c, d, e, f
#define ARGUMENTS_9 ARGUMENTS_6, g, h, i
#define ARGUMENTS_12 ARGUMENTS_9, j, k, l

#define HOOK(name, slots, afterwards)								\
	int name(PARAMETERS_##slots)								\
	{											\
		static union { void *address; int (*call)(PARAMETERS_##slots); } next;		\
		uint64_t begin;									\
		int result;									\
												\
		if ((role != NOTES || !next.address) &&						\
		    !prepare(&next.address, #name, __builtin_return_address(0)))		\
			return next.call(ARGUMENTS_##slots);					\
		role = PASSES_ON;								\
		begin = __builtin_ia32_rdtsc();							\
		result = next.call(ARGUMENTS_##slots);						\
		role = NOTES;									\
		afterwards;									\
		return result;									\
	}
/* Fortran's bindings call the second name. */
#define BOTH(name, slots, afterwards) HOOK(MPI_##name, slots, afterwards) HOOK(PMPI_##name, slots, afterwards)
#define WAIT(name, slots) BOTH(name, slots, note(begin, __builtin_return_address(0), __LINE__))
/* The wait lasts from the first test to the one that sets its flag. */
#define TEST(name, flag)									\
	BOTH(name, 6, testing_since = testing_since ?: begin;					\
		      if (!result && *(int *)flag) note(testing_since, __builtin_return_address(0), __LINE__))
#include "waits.def"

/* One write: the ticks from the first wait to the last, the same in nanoseconds, the number of waits that follow, and those. */
__attribute__((destructor)) static void write_waits(void)
{
	const char *path = getenv("TACET_WAITS_FILE");
	struct moment end = now();
	uint64_t head[3], last, newest;
	struct iovec parts[3];
	int file;

	if (!path || writer != getpid() || !ring->count || mask != OWN_WAITS - 1)
		return;
	file = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
	last = (ring->count - 1) & mask;
	head[0] = ring->waits[last].end - first_end;
	head[1] = head[0] * ((double)(end.ns - loaded.ns) / (end.ticks - loaded.ticks));
	head[2] = lseek(file, 0, SEEK_END) > ENOUGH_BYTES ? 0 : ring->count < OWN_WAITS ? ring->count : OWN_WAITS;
	newest = head[2] ? last + 1 : 0;
	parts[0] = (struct iovec) { head, sizeof(head) };
	parts[1] = (struct iovec) { ring->waits + newest, (head[2] - newest) * sizeof(struct wait) };
	parts[2] = (struct iovec) { ring->waits, newest * sizeof(struct wait) };
	if (file < 0 || writev(file, parts, 3) != (ssize_t)(sizeof(head) + head[2] * sizeof(struct wait)) || close(file))
		warn("%s", path);
}
