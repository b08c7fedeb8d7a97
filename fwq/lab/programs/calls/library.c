/* library CPU: the microseconds of libdecouple's moves, and of Linux's move to that CPU. Prints them as timed.c does. */
#include "common.h"
#include <dlfcn.h>
#include <sched.h>

#define TIME(name, call) do { \
	long begin = clock_ns(CLOCK_MONOTONIC); \
	EXPECT((call) >= 0, name " has failed"); \
	if (round) \
		printf("command " name " %ld\n", (clock_ns(CLOCK_MONOTONIC) - begin) / 1000); \
} while (0)

static int move_to(int cpu)
{
	cpu_set_t one;

	CPU_ZERO(&one);
	CPU_SET(cpu, &one);
	return sched_setaffinity(0, sizeof one, &one);
}

int main(int count, char **words)
{
	void *library = dlopen("/usr/local/lib/libdecouple.so", RTLD_NOW);
	int (*attach)(int, int, int) = dlsym(library, "decouple_attach"), (*detach)(int, int) = dlsym(library, "decouple_detach");

	EXPECT(count == 2 && attach && detach, "usage: library CPU, with libdecouple");
	be_exact(300, false);
	/* The first round maps the code. */
	for (int round = 0; round < 2; round++) {
		EXPECT(!move_to(0), "sched_setaffinity: %m");
		TIME("sched_setaffinity()", move_to(atoi(words[1])));
		TIME("decouple_attach()", attach(0, 0, -1));
		TIME("decouple_detach()", detach(0, 0));
	}
	be_quick();
}
