/*
 * Controls the emulator with parallel time for passes.sh, and waits without polling beside the quanta.
 *
 *	control fine-rounds|coarse-rounds|true-pauses|compete|await-quanta
 *	control follow-tasks ADDRESS		the address of __switch_to(), as in /proc/kallsyms
 *	control await-file FOLDER NAME
 */
#include "emulator.h"
#include <err.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <unistd.h>

static void await_file(const char *folder, const char *name)
{
	int events = inotify_init();
	char buffer[4096];

	if (chdir(folder) || inotify_add_watch(events, ".", IN_CREATE) < 0)
		err(1, "%s", folder);
	while (access(name, F_OK))
		if (read(events, buffer, sizeof buffer) < 0)
			err(1, "inotify");
}

static void set_pace(long round_ns, long pause_ns)
{
	emulator(SET_QUANTUM, round_ns);
	emulator(SET_PAUSE, pause_ns);
}

int main(int count, char **words)
{
	const char *verb = count > 1 ? words[1] : "";

	if (!strcmp(verb, "fine-rounds"))
		set_pace(FOR_NOISE, PAUSE_NS);
	else if (!strcmp(verb, "coarse-rounds"))
		set_pace(COARSE, LONG_PAUSE_NS);
	else if (!strcmp(verb, "true-pauses"))
		set_pace(COARSE, PAUSE_NS);
	else if (!strcmp(verb, "compete"))
		emulator(SET_COMPETITION, 1);
	else if (!strcmp(verb, "follow-tasks") && count == 3)
		emulator(FOLLOW_TASKS, strtoul(words[2], NULL, 16));
	else if (!strcmp(verb, "await-file") && count == 4)
		await_file(words[2], words[3]);
	else if (!strcmp(verb, "await-quanta"))
		while (!emulator(COUNT_RANKS, 0))
			usleep(10000);
	else
		errx(2, "the head of control.c has the usage");
	return 0;
}
