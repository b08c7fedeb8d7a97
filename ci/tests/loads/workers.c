/*
 * A library to preload into stress-ng. Each worker sets an alarm just before it begins. The library shortens that alarm, because a
 * second is long in the emulator. With $WORKERS it also decouples the worker, and appends its core to that file.
 */
#include <decouple.h>
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include <unistd.h>

enum { WORK_US = 20000 };

static pid_t first;

__attribute__((constructor)) static void begin(void)
{
	first = getpid();
}

static void decouple_worker(const char *path)
{
	int core = decouple_attach(0, 0, DECOUPLE_ANY_CORE);
	FILE *file;

	if (core < 0)
		return;
	file = fopen(path, "a");
	if (!file || fprintf(file, "%d\n", core) < 0 || fclose(file))
		err(1, "%s", path);
}

unsigned int alarm(unsigned int seconds)
{
	struct itimerval timer = { .it_value.tv_sec = seconds }, old;
	const char *path = getenv("WORKERS");
	static int has_begun;

	if (seconds && getppid() == first && !has_begun++) {
		if (path)
			decouple_worker(path);
		timer.it_value = (struct timeval){ .tv_usec = WORK_US };
	}
	setitimer(ITIMER_REAL, &timer, &old);
	return old.it_value.tv_sec + (old.it_value.tv_usec > 0);
}
