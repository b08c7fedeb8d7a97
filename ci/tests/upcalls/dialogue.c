/*
 * Sends numbered lines by stdio to a filter that echoes them: dialogue <ANSWERS >QUESTIONS.
 * Prints to stderr the system calls of both cores that have reached Linux meanwhile.
 */
#include "../../../fwq/lab/programs/upcalls/common.h"

enum { FIRST = 100, LINES = 1000 };

static void converse(int lines)
{
	char answer[16];

	for (int i = 0; i < lines; i++)
		MUST(printf("%d\n", i) > 0 && !fflush(stdout) && fgets(answer, sizeof answer, stdin) && atoi(answer) == i);
}

/* The count includes the calls that read it. */
static long calls_for(int lines)
{
	long before = calls_of(CORE) + calls_of(OTHER_CORE);

	converse(lines);
	return calls_of(CORE) + calls_of(OTHER_CORE) - before;
}

int main(void)
{
	long first;

	set_round(NORMAL);
	calls_for(FIRST);
	first = calls_for(FIRST);
	fprintf(stderr, "%ld\n", calls_for(FIRST + LINES) - first);
	set_round(COARSE);
	/* The descriptor's number is a file's now, and the filter still waits for the channel. */
	MUST(dup(1) >= 0 && freopen("/tmp/dialogue", "w", stdout) && puts("end") >= 0 && !fflush(stdout));
	MUST(lseek(1, 0, SEEK_END) == 4);
}
