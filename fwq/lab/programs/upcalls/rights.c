/*
 * Pairs of ranks open inboxes, pass the rights, bind, send 100 messages and revoke: rights RANKS.
 * All ranks begin each phase together. Prints "PHASE upcalls RANKS NS", the phase's mean time on a rank.
 */
#include "common.h"

enum { TURNS = 4, MESSAGES = 100 };
enum { OPEN, BIND, SEND, REVOKE, CLOSE, PHASES };

static const char *const names[PHASES] = {"open", "bind", "send", "revoke", "close"};
static struct {
	pthread_barrier_t all;
	atomic_long arrivals, times[PHASES];
} *common;
static volatile long received;
static int ranks;

static void count(const struct decouple_message *message, void *unused)
{
	received++;
}

static void run(int phase, int socket)
{
	static struct decouple_sender *sender;
	static int right;

	switch (phase) {
	case OPEN:
		received = 0;
		right = exchange(socket, decouple_inbox());
		break;
	case BIND:
		sender = bound(right);
		break;
	case SEND:
		for (int i = 0; i < MESSAGES; i++)
			MUST(!send_word(sender, i));
		AWAIT(received == MESSAGES);
		break;
	case REVOKE:
		MUST(!decouple_revoke());
		break;
	case CLOSE:
		MUST(!close(right));
		decouple_unbind(sender);
	}
}

/* The pause lets the ranks' Linux contexts fall asleep, however short the wait was. */
static void meet(void)
{
	long all = (common->arrivals++ / ranks + 1) * ranks;

	AWAIT(common->arrivals >= all);
	work(30000);
}

static void measure(int socket)
{
	start(NULL, count);
	for (int phase = 0; phase < PHASES; phase++)
		run(phase, socket);
	pthread_barrier_wait(&common->all);
	meet();
	set_round(FINE);
	for (int step = 0; step < TURNS * PHASES; step++) {
		uint64_t begin;

		meet();
		begin = __rdtsc();
		run(step % PHASES, socket);
		common->times[step % PHASES] += __rdtsc() - begin;
	}
	meet();
	set_round(COARSE);
}

int main(int argc, char **argv)
{
	pthread_barrierattr_t attributes;
	int ends[2];

	ranks = atoi(argv[1]);
	common = shared(sizeof *common);
	pthread_barrierattr_init(&attributes);
	pthread_barrierattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_barrier_init(&common->all, &attributes, ranks);
	for (int rank = 0; rank < ranks; rank++) {
		MUST(rank % 2 || !socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
		if (spawn())
			continue;
		go_to(CORE + 2 * rank, true);
		measure(ends[rank % 2]);
		exit(0);
	}
	reap();
	for (int phase = 0; phase < PHASES; phase++)
		printf("%s upcalls %d %ld\n", names[phase], ranks, common->times[phase] / TURNS / ranks);
}
