/*
 * Pairs of ranks open inboxes, pass the rights, bind, send 100 messages and revoke: rights RANKS.
 * Prints "rights upcalls RANKS NS", the time of one such turn on the slowest rank.
 */
#include "common.h"

enum { TURNS = 10, MESSAGES = 100 };

static volatile long received;

static void count(const struct decouple_message *message, void *unused)
{
	received++;
}

static void take_turn(int socket)
{
	int right = exchange(socket, decouple_inbox());
	struct decouple_sender *sender = bound(right);

	for (int i = 0; i < MESSAGES; i++)
		MUST(!send_word(sender, i));
	AWAIT(received == MESSAGES);
	MUST(!decouple_revoke() && !close(right));
	decouple_unbind(sender);
	received = 0;
}

int main(int argc, char **argv)
{
	int ranks = atoi(argv[1]), ends[2];
	struct { pthread_barrier_t all; atomic_int awake; long times[64]; } *common = shared(sizeof *common);
	pthread_barrierattr_t attributes;
	long slowest = 0;

	pthread_barrierattr_init(&attributes);
	pthread_barrierattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_barrier_init(&common->all, &attributes, ranks);
	for (int rank = 0; rank < ranks; rank++) {
		MUST(rank % 2 || !socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
		if (spawn())
			continue;
		go_to(CORE + 2 * rank, true);
		start(NULL, count);
		take_turn(ends[rank % 2]);
		pthread_barrier_wait(&common->all);
		common->awake++;
		AWAIT(common->awake == ranks);
		set_round(FINE);
		common->times[rank] = -__rdtsc();
		for (int turn = 0; turn < TURNS; turn++)
			take_turn(ends[rank % 2]);
		common->times[rank] += __rdtsc();
		pthread_barrier_wait(&common->all);
		set_round(COARSE);
		exit(0);
	}
	reap();
	for (int rank = 0; rank < ranks; rank++)
		slowest = common->times[rank] > slowest ? common->times[rank] : slowest;
	printf("rights upcalls %d %ld\n", ranks, slowest / TURNS);
}
