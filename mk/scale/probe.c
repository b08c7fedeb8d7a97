/*
 * The measurements of `mk bench scale` inside the emulator with parallel time, whose TSC counts nanoseconds.
 *
 *	probe time NAME COMMAND...			prints the command's time; for the name "whole" it samples the kernels
 *	probe linux|decoupled RANKS PHASE...		runs the phases with a rank on each of the CPUs 2, 4, ...
 *
 * Each result is a line "NAME VALUE". All ranks begin a phase together, and the phase lasts until the last rank is done.
 */
#define _GNU_SOURCE
#include "emulator.h"
#include <err.h>
#include <fcntl.h>
#include <linux/decouple.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include <x86intrin.h>

#define BYTES (32L << 20)
#define MAX_RANKS 126
#define STEPS 3000
#define STEP_NS 100000
#define LONG_NS 10000000000L
#define SAMPLE_NS 50000

static struct {
	_Atomic long arrived, on_siblings;
	long end[MAX_RANKS];
	int step[MAX_RANKS][STEPS];
} *shared;
static int rank, ranks, sibling;
static char *const memory = (char *)(1L << 40);
static char block[65536];

static void need(int is_ok, const char *what)
{
	if (!is_ok)
		err(1, "%s", what);
}

static void barrier(void)
{
	static long goal;

	goal += ranks;
	for (shared->arrived++; shared->arrived < goal;)
		asm volatile(".rept 8; pause; .endr");
}

static void work(const char *phase)
{
	if (!strcmp(phase, "small") || !strcmp(phase, "huge")) {
		need(mmap(memory, BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == memory, phase);
		need(!madvise(memory, BYTES, *phase == 'h' ? MADV_HUGEPAGE : MADV_NOHUGEPAGE), phase);
		for (long at = 0; at < BYTES; at += 4096)
			((volatile char *)memory)[at] = 1;
	} else if (!strcmp(phase, "unmap")) {
		need(!munmap(memory, BYTES), phase);
	} else if (!strcmp(phase, "calls") || !strcmp(phase, "yields")) {
		for (int i = 0; i < 2000; i++)
			*phase == 'c' ? getppid() : sched_yield();
	} else if (!strcmp(phase, "write")) {
		int file = open("/tmp", O_TMPFILE | O_WRONLY, 0600);

		for (int i = 0; i < 64; i++)
			need(write(file, block, sizeof block) == sizeof block, phase);
	} else {
		errx(2, "no phase %s", phase);
	}
}

static void time_phase(const char *phase)
{
	long begin, end = 0;

	barrier();
	emulator(SET_QUANTUM, strcmp(phase, "calls") ? NORMAL : FINE);
	barrier();
	begin = __rdtsc();
	work(phase);
	shared->end[rank] = __rdtsc();
	barrier();
	for (int other = 0; other < ranks; other++)
		end = shared->end[other] > end ? shared->end[other] : end;
	if (!rank)
		dprintf(1, "%s %f\n", phase, (end - begin) / 1e6);
}

/* A step takes as long as its slowest rank. The barrier's own time depends on the length of a round, and is left out. */
static void print_noise(const char *phase, long length)
{
	long fastest = shared->step[0][0], slowest = 0, all = 0;

	for (int step = 0; step < STEPS; step++) {
		int longest = 0;

		for (int other = 0; other < ranks; other++) {
			int ns = shared->step[other][step];

			longest = ns > longest ? ns : longest;
			fastest = ns < fastest ? ns : fastest;
			all += ns;
		}
		slowest += longest;
	}
	dprintf(1, "%s-slowdown %f\n", phase, 100.0 * (slowest - STEPS * fastest) / (STEPS * fastest));
	dprintf(1, "%s-stolen %f\n", phase, 1e6 * (all - STEPS * fastest * ranks) / all);
	dprintf(1, "%s-sibling %f\n", phase, 1e6 * shared->on_siblings / ranks / length);
	shared->on_siblings = 0;
}

static void compute(long ns)
{
	asm volatile("1: .rept 198; nop; .endr; sub $200, %0; jg 1b" : "+r"(ns));
}

/* Some of Linux's timers have periods of seconds, which the steps are too short for. */
static void watch_siblings(void)
{
	long executed;

	barrier();
	emulator(SET_QUANTUM, COARSE);
	executed = emulator(GET_EXECUTED, sibling);
	compute(LONG_NS);
	shared->on_siblings += emulator(GET_EXECUTED, sibling) - executed;
	barrier();
	if (!rank)
		dprintf(1, "long-sibling %f\n", 1e6 * shared->on_siblings / ranks / LONG_NS);
}

/* Fixed work quanta with a barrier after each, as in StepSync of MPI-FWQ. The first round of steps warms up. */
static void measure_noise(const char *phase)
{
	long begin = 0, executed = 0;

	barrier();
	emulator(SET_QUANTUM, FOR_NOISE);
	emulator(SET_COMPETITION, strstr(phase, "pessimistic") != NULL);
	for (int steps = STEPS / 10; steps <= STEPS; steps *= 10) {
		begin = __rdtsc();
		executed = emulator(GET_EXECUTED, sibling);
		for (int step = 0; step < steps; step++) {
			long before = __rdtsc();

			compute(STEP_NS);
			shared->step[rank][step] = __rdtsc() - before;
			barrier();
		}
	}
	shared->on_siblings += emulator(GET_EXECUTED, sibling) - executed;
	barrier();
	emulator(SET_COMPETITION, 0);
	if (!rank)
		print_noise(phase, __rdtsc() - begin);
}

static void run_rank(int device, char **phases)
{
	struct decouple_attach request = { .core = DECOUPLE_CORE_ANY };
	int cpu = 2 + 2 * rank;
	cpu_set_t own = { };

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	CPU_SET(cpu, &own);
	need(!sched_setaffinity(0, sizeof own, &own), "affinity");
	memset(block, 1, sizeof block);
	memset(shared->step[rank], 0, sizeof shared->step[rank]);
	barrier();
	need(device < 0 || (!ioctl(device, DECOUPLE_ATTACH, &request) && request.core / 2 == cpu / 2), "decouple");
	sibling = (device < 0 ? cpu : request.core) ^ 1;
	for (; *phases; phases++)
		if (strstr(*phases, "quiet") || strstr(*phases, "storm"))
			measure_noise(*phases);
		else if (!strcmp(*phases, "long"))
			watch_siblings();
		else
			time_phase(*phases);
	emulator(SET_QUANTUM, COARSE);
	_exit(0);
}

static int time_command(const char *name, char **command)
{
	long begin = __rdtsc();
	int status;

	emulator(SET_QUANTUM, NORMAL);
	emulator(SET_SAMPLES, strcmp(name, "whole") ? 0 : SAMPLE_NS);
	if (!fork())
		need(!execvp(*command, command), *command);
	wait(&status);
	printf("\n%s %f\n", name, (__rdtsc() - begin) / 1e6);
	emulator(SET_SAMPLES, 0);
	emulator(SET_QUANTUM, COARSE);
	return status != 0;
}

int main(int count, char **words)
{
	int device = -1, status;

	if (count > 3 && !strcmp(words[1], "time"))
		return time_command(words[2], words + 3);
	if (count < 4 || (ranks = atoi(words[2])) < 1 || ranks > MAX_RANKS)
		errx(2, "the head of probe.c has the usage");
	if (!strcmp(words[1], "decoupled"))
		need((device = open("/dev/decouple", O_RDWR)) >= 0, "/dev/decouple");
	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	for (rank = 0; rank < ranks; rank++)
		if (!fork())
			run_rank(device, words + 3);
	while (wait(&status) > 0)
		if (status)
			errx(1, "a rank has failed");
	return device >= 0 && ioctl(device, DECOUPLE_GIVE_BACK);
}
