/*
 * turns ROUNDS: two threads pass a byte there and back, and wait for it by a read that does not block. No core can answer
 * that call. Prints the mean microseconds of a round.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <pthread.h>

static int ends[2], rounds;

static void *play(void *end)
{
	int fd = *(int *)end;
	char byte = 0;

	for (int i = 0; i < rounds; i++) {
		EXPECT(fd != ends[0] || write(fd, &byte, 1) == 1, "write: %m");
		while (read(fd, &byte, 1) != 1)
			EXPECT(errno == EAGAIN, "read: %m");
		EXPECT(fd == ends[0] || write(fd, &byte, 1) == 1, "write: %m");
	}
	return NULL;
}

int main(int count, char **words)
{
	pthread_t other;
	long begin;

	rounds = atoi(words[1]);
	socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends);
	pthread_create(&other, NULL, play, &ends[1]);
	usleep(50000);
	be_exact(500, false);
	begin = __rdtsc();
	play(&ends[0]);
	printf("%lld\n", (__rdtsc() - begin) / rounds / 1000);
	be_quick();
	pthread_join(other, NULL);
}
