/* timed NAME COMMAND...: prints "command NAME MICROSECONDS". The command's own output is dropped. */
#include "common.h"
#include <spawn.h>
#include <sys/wait.h>

int main(int count, char **words)
{
	posix_spawn_file_actions_t actions;
	long begin, end;
	int status;
	pid_t child;

	EXPECT(count > 2, "usage: timed NAME COMMAND...");
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_addopen(&actions, 1, "/dev/null", O_WRONLY, 0);
	be_exact(1000, false);
	begin = clock_ns(CLOCK_MONOTONIC);
	EXPECT(!posix_spawnp(&child, words[2], &actions, NULL, words + 2, environ), "cannot start %s", words[2]);
	EXPECT(waitpid(child, &status, 0) == child && !status, "%s has failed", words[1]);
	end = clock_ns(CLOCK_MONOTONIC);
	be_quick();
	printf("command %s %ld\n", words[1], (end - begin) / 1000);
	return 0;
}
