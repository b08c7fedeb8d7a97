/*
 * The measurements of `mk bench calls` inside the emulator with parallel time, whose TSC counts nanoseconds.
 *
 *	probe time NAME COMMAND...			prints the command's time; for the name "whole" it samples the kernels
 *	probe linux|decoupled RANKS PHASE...		runs the phases with a rank on each core from the second on
 *
 * Each result is a line "NAME VALUE". All ranks begin a phase together, and the phase lasts until the last rank is done.
 */
#define _GNU_SOURCE
#include "../../../../mk/emulator/guest/emulator.h"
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
#define SAMPLE_NS 50000

static struct {
	_Atomic long arrived;
	long end[MAX_RANKS];
} *shared;
static int rank, ranks, file;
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
		file = open("/tmp", O_TMPFILE | O_WRONLY, 0600);
		for (int i = 0; i < 64; i++)
			need(write(file, block, sizeof block) == sizeof block, phase);
	} else {
		errx(2, "no phase %s", phase);
	}
}

/*
 * The first writes after a boot or after `tacet on` take about a tenth longer, on ranks that chance picks. Writes to
 * pages that the same CPU has just freed repeat within 1 %. Small pages come from the same lists.
 */
static void warm_up(const char *phase)
{
	if (strcmp(phase, "write") && strcmp(phase, "small"))
		return;
	emulator(SET_QUANTUM, NORMAL);
	barrier();
	work(phase);
	barrier();
	if (strcmp(phase, "write"))
		work("unmap");
	else
		close(file);
}

static void time_phase(const char *phase)
{
	long begin, end = 0;

	warm_up(phase);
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

static void run_rank(int device, char **phases)
{
	int threads = getenv("WITHOUT_SMT") ? 1 : 2, cpu = threads * (1 + rank);
	struct decouple_attach request = { .core = DECOUPLE_CORE_ANY };
	cpu_set_t own = { };

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	CPU_SET(cpu, &own);
	need(!sched_setaffinity(0, sizeof own, &own), "affinity");
	memset(block, 1, sizeof block);
	barrier();
	need(device < 0 || (!ioctl(device, DECOUPLE_ATTACH, &request) && request.core / threads == 1 + rank), "decouple");
	for (; *phases; phases++)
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
