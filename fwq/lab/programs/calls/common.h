/* The programs of `mk test calls` run in parallel time, where an instruction and a tick of the TSC take 1 ns. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define COUNT(array) ((int)(sizeof(array) / sizeof *(array)))
#define EXPECT(condition, ...) \
	((condition) ? (void)0 : (fprintf(stderr, "line %d: ", __LINE__), fprintf(stderr, __VA_ARGS__), fputc('\n', stderr), exit(1)))

/* The leaves of mk/qemu/parallel.c */
enum { SET_ROUND = 0x54610000, SET_PAUSE, SET_COMPETITION = 0x54610003 };

static inline void emulator(long leaf, long value) { asm volatile("cpuid" : "+a"(leaf), "+c"(value) : : "rbx", "rdx"); }

/* Short rounds are exact, and long ones are quick. With COMPETE two busy threads of a core run at half speed. */
/* The emulator takes adjacent CPUs for siblings, so on a machine without SMT none must compete. */
static inline void be_exact(long round_ns, bool compete)
{
	emulator(SET_ROUND, round_ns), emulator(SET_PAUSE, 40), emulator(SET_COMPETITION, compete && !getenv("WITHOUT_SMT"));
}

static inline void be_quick(void) { emulator(SET_ROUND, 20000), emulator(SET_PAUSE, 2000), emulator(SET_COMPETITION, 0); }

static inline void compute(long ns) { asm volatile("1: .rept 198; nop; .endr; sub $200, %0; jg 1b" : "+r"(ns)); }

static inline long clock_ns(clockid_t clock)
{
	struct timespec time;

	EXPECT(!clock_gettime(clock, &time), "clock_gettime: %m");
	return time.tv_sec * 1000000000 + time.tv_nsec;
}
