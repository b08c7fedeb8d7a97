/*
 * A library to preload into `tacet`. It kills the program at the step whose number is in $KILL_AT, and prints that step.
 * With $KILL_BY it sends the signal of that number to the program's process group instead, as a terminal does.
 * A step changes a file, starts a program, or waits for one. strace could do the same, but takes minutes in an emulator.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static int steps_left;

__attribute__((constructor)) static void begin(void)
{
	steps_left = atoi(getenv("KILL_AT"));
	unsetenv("LD_PRELOAD");
}

static void step(const char *action, const char *object)
{
	/* One file stands for the hundreds in the copy of the topology. */
	if (strstr(object, "/tacet-on/root") && !strstr(object, "/cpuinfo"))
		return;
	if (--steps_left == 0) {
		dprintf(1, "%s %s\n", action, object);
		if (getenv("KILL_BY"))
			kill(0, atoi(getenv("KILL_BY")));
		else
			raise(SIGKILL);
	}
}

int open64(const char *path, int flags, mode_t mode)
{
	int file;

	if (flags & O_CREAT)
		step("creates", path);
	file = REAL(open64)(path, flags, mode);
	if (flags & O_CREAT)
		step("uses", path);
	return file;
}

int unlink(const char *path)
{
	step("removes", path);
	return REAL(unlink)(path);
}

pid_t fork(void)
{
	pid_t child;

	step("starts", "a program");
	child = REAL(fork)();
	if (child)
		step("waits for", "a program");
	return child;
}
