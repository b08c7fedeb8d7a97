// SPDX-License-Identifier: GPL-2.0
/* Time, files, sets of CPUs and processes. */
#include "actors.h"
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include "../../../mk/emulator/guest/emulator.h"

/* The machine may be damaged, so any process that finds a fault ends it at once. */
void fail(const char *format, ...)
{
	char reason[7000];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(reason, sizeof(reason), format, arguments);
	va_end(arguments);
	for (char *at = reason; (at = strchr(at, '\n'));)
		*at = ' ';
	dprintf(1, "actors: fault %s\n", reason);
	rest(0.1);
	put("/proc/sysrq-trigger", "b");
	exit(1);
}

double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

void rest(double seconds)
{
	usleep(seconds * 1e6);
}

/* Keeps the CPU busy for so much of its time. The emulator needs no instructions for that. */
void compute(double seconds)
{
	enum { STEP_NS = 100000 };

	for (; seconds > 0; seconds -= STEP_NS / 1e9)
		emulator(REST, STEP_NS);
}

void *shared(size_t size)
{
	void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	MUST(memory != MAP_FAILED);
	return memory;
}

/* A result of text() or get() lasts for the next calls of these functions. */
static char *next_buffer(size_t *size)
{
	static char buffers[16][16384];
	static unsigned int next;

	*size = sizeof(buffers[0]);
	return buffers[next++ % COUNT(buffers)];
}

char *text(const char *format, ...)
{
	va_list arguments;
	size_t size;
	char *buffer = next_buffer(&size);

	va_start(arguments, format);
	vsnprintf(buffer, size, format, arguments);
	va_end(arguments);
	return buffer;
}

/* The beginning of a file, without a last newline. Empty if the file cannot be read. */
char *get(const char *path)
{
	int file = open(path, O_RDONLY);
	size_t size, length = 0;
	char *buffer = next_buffer(&size);
	ssize_t count;

	while ((count = read(file, buffer + length, size - 1 - length)) > 0)
		length += count;
	close(file);
	buffer[length && buffer[length - 1] == '\n' ? length - 1 : length] = 0;
	return buffer;
}

bool put(const char *path, const char *value)
{
	int file = open(path, O_WRONLY | O_APPEND);
	bool is_done = file >= 0 && dprintf(file, "%s\n", value) > 0;

	if (file >= 0)
		close(file);
	return is_done;
}

bool exists(const char *path)
{
	return !access(path, F_OK);
}

/* Reads a list such as 0-3,6. */
unsigned int set_of(const char *list)
{
	unsigned int set = 0;
	char *end;

	for (; *list >= '0' && *list <= '9'; list = end + (*end == ',')) {
		long first = strtol(list, &end, 10), last = *end == '-' ? strtol(end + 1, &end, 10) : first;

		while (first <= last && first < CPU_COUNT)
			set |= BIT(first++);
	}
	return set;
}

char *list_of(unsigned int set)
{
	char *list = text("%s", "");

	for (int cpu = 0; cpu < CPU_COUNT; cpu++)
		if (set & BIT(cpu))
			sprintf(list + strlen(list), *list ? ",%d" : "%d", cpu);
	return list;
}

int size_of(unsigned int set)
{
	return __builtin_popcount(set);
}

bool bind_to(pid_t pid, unsigned int set)
{
	unsigned long mask = set;

	return !syscall(SYS_sched_setaffinity, pid, sizeof(mask), &mask);
}

pid_t child(void)
{
	pid_t pid = fork();

	MUST(pid >= 0);
	if (!pid)
		prctl(PR_SET_PDEATHSIG, SIGKILL);
	return pid;
}

bool in_child(void (*test)(int), int argument)
{
	pid_t pid = child();
	int status;

	if (!pid) {
		test(argument);
		_exit(0);
	}
	MUST(waitpid(pid, &status, 0) == pid && !status);
	return true;
}

void end(pid_t *pid)
{
	if (*pid) {
		kill(*pid, SIGKILL);
		EXPECT(WITHIN(20, waitpid(*pid, NULL, WNOHANG)), "a process survives SIGKILL");
	}
	*pid = 0;
}

/* The command's messages are in the file `said`. */
bool succeeds(const char *command)
{
	return !system(text("exec %s >said 2>&1", command));
}
