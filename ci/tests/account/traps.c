/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/* Programs without MPI for the account. They run in parallel time, where a tick is a nanosecond. */
#include "../../../fwq/lab/programs/calls/common.h"
#include <linux/decouple.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

enum { APART = 1 << 20 };

static void call(long number, int times)
{
	while (times--)
		syscall(number, 0);
}

/* Prints the time of so many calls, and of so many faults. */
static void time_traps(int calls, int faults)
{
	char *memory = mmap(NULL, (faults + 1L) * APART, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	long begin, middle, end;

	madvise(memory, (faults + 1L) * APART, MADV_NOHUGEPAGE);
	be_exact(200, false);
	call(SYS_getsid, 10);
	begin = __rdtsc();
	call(SYS_getpgid, calls);
	middle = __rdtsc();
	for (long page = 0; page < faults; page++)
		memory[page * APART] = 1;
	end = __rdtsc();
	be_quick();
	printf("%ld %ld\n", middle - begin, end - middle);
}

/* Prints how many of so many logs the driver gives, and keeps them. */
static void hold_logs(int wanted)
{
	int held = 0, file;

	for (; held < wanted; held++) {
		EXPECT((file = open("/dev/decouple", O_RDWR)) >= 0 && !ioctl(file, DECOUPLE_FOLLOW, 0), "no job: %m");
		if (ioctl(file, DECOUPLE_EVENTS, &(struct decouple_events) { 0 }))
			break;
	}
	printf("%d\n", held);
	fflush(stdout);
	pause();
}

int main(int count, char **words)
{
	if (!strcmp(words[1], "time")) {
		time_traps(atoi(words[2]), atoi(words[3]));
	} else if (!strcmp(words[1], "compute")) {
		compute(atol(words[2]));
	} else if (!strcmp(words[1], "logs")) {
		hold_logs(atoi(words[2]));
	} else if (!strcmp(words[1], "hide")) {
		/* Only root may trace a process that is not dumpable. */
		call(SYS_getpgid, 7);
		prctl(PR_SET_DUMPABLE, 0);
		call(SYS_getsid, 5);
		prctl(PR_SET_DUMPABLE, 1);
		call(SYS_getpgid, 4);
	} else {
		EXPECT(!strcmp(words[1], "pause"), "usage: traps time CALLS FAULTS | compute NS | logs COUNT | hide | pause");
		call(SYS_getpgid, 7);
		puts("pauses");
		fflush(stdout);
		pause();
	}
	return 0;
}
