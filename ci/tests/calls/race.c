/*
 * race ACTOR SEED ACTIONS: an actor writes, reads, closes, replaces, forks and signals at random. The main thread polls, reads
 * clocks and changes its signal mask all the time. Each result must be one that Linux had between the call's start and end.
 *
 * The actor is a `process`, a `thread` that sleeps between its actions, a `spinner` that computes, or the main thread `itself`.
 * Prints the number of the main thread's polls.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/wait.h>

enum { PIPE, UNIX, TCP, EVENT, SLOTS, FIRST_FD = 200, MOST_ACTIONS = 100000 };
enum { IDLE = 0, READY = POLLIN, CLOSED = POLLNVAL };

static struct {
	/* The numbers of the last action that has begun, and of the last that has ended. */
	atomic_int begun, ended;
	atomic_long signals, actor_ns;
	short states[MOST_ACTIONS + 1][SLOTS];
} *shared;

static const char *actor;
static int actions, events, listener, writers[SLOTS];
static unsigned int seed;
static pid_t main_id;
static long polls;
static volatile sig_atomic_t is_blocked, handled;

static bool is(const char *kind) { return !strcmp(actor, kind); }

/* ---- The actor */

static void make_ends(int slot, int ends[2])
{
	struct sockaddr_in address;
	socklen_t size = sizeof address;

	if (slot == PIPE) {
		EXPECT(!pipe(ends), "pipe: %m");
	} else if (slot == UNIX) {
		EXPECT(!socketpair(AF_UNIX, SOCK_STREAM, 0, ends), "socketpair: %m");
	} else if (slot == EVENT) {
		ends[1] = dup(ends[0] = eventfd(0, 0));
	} else {
		getsockname(listener, (void *)&address, &size);
		ends[1] = socket(AF_INET, SOCK_STREAM, 0);
		setsockopt(ends[1], IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
		EXPECT(!connect(ends[1], (void *)&address, size), "connect: %m");
		ends[0] = accept(listener, NULL, NULL);
	}
}

static void fill(int reader, int writer)
{
	EXPECT(write(writer, &(long){ 1 }, 8) == 8, "write: %m");
	/* TCP may deliver later. */
	EXPECT(poll(&(struct pollfd){ reader, POLLIN }, 1, -1) == 1, "poll: %m");
}

/* Puts a new file into the slot, or none. */
static void replace(int slot, short state)
{
	int fd = FIRST_FD + slot, old_writer = writers[slot], ends[2] = { -1, -1 };

	epoll_ctl(events, EPOLL_CTL_DEL, fd, NULL);
	if (state == CLOSED) {
		close(fd);
	} else {
		make_ends(slot, ends);
		if (state == READY)
			fill(ends[0], ends[1]);
		EXPECT(dup2(ends[0], fd) == fd, "dup2: %m");
		close(ends[0]);
		epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){ EPOLLIN, { .u32 = slot } });
	}
	/* A poll may still look at the old file, which must not hang up. So its writer lives until the slot's next change. */
	static int older[SLOTS];

	if (older[slot] > 0)
		close(older[slot]);
	older[slot] = old_writer;
	writers[slot] = ends[1];
}

static void act(int number)
{
	short *states = memcpy(shared->states[number], shared->states[number - 1], sizeof shared->states[0]);
	int slot = rand_r(&seed) % SLOTS, choice = rand_r(&seed) % 100;
	bool closes = choice >= 70 && !is("process");
	short old;

	/* Most of the time no file is ready. */
	for (int i = 0; i < SLOTS; i++)
		if (states[i] != IDLE && rand_r(&seed) % 8)
			slot = i;
	old = states[slot];
	if (choice >= 12)
		states[slot] = old != IDLE ? IDLE : closes && choice >= 85 ? CLOSED : READY;
	shared->begun = number;
	if (choice < 2) {
		pid_t child = fork();

		if (!child)
			_exit(0);
		waitpid(child, NULL, 0);
	} else if (choice < 12) {
		EXPECT(!tgkill(main_id, main_id, SIGRTMIN), "tgkill: %m");
		shared->signals++;
	} else if (closes || old == CLOSED) {
		replace(slot, states[slot]);
	} else if (old == IDLE) {
		fill(FIRST_FD + slot, writers[slot]);
	} else {
		EXPECT(read(FIRST_FD + slot, &(long){ 0 }, 8) == 8, "read: %m");
	}
	if (is("thread"))
		shared->actor_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
	shared->ended = number;
}

static void *act_always(void *unused)
{
	for (int number = 1; number <= actions; number++) {
		int pause_us = rand_r(&seed) % 150;

		if (is("spinner"))
			compute(pause_us * 1000);
		else
			usleep(pause_us);
		act(number);
	}
	return NULL;
}

/* ---- The main thread */

static void look_at_files(int way)
{
	struct pollfd fds[SLOTS];
	struct epoll_event found[SLOTS];
	int first = shared->ended, last, result, count = 0;

	for (int slot = 0; slot < SLOTS; slot++)
		fds[slot] = (struct pollfd){ FIRST_FD + slot, POLLIN, way < 2 ? -1 : 0 };
	result = way == 0 ? poll(fds, SLOTS, 0) : way == 1 ? ppoll(fds, SLOTS, &(struct timespec){ }, NULL) :
		 way == 2 ? epoll_wait(events, found, SLOTS, 0) : epoll_pwait(events, found, SLOTS, 0, NULL);
	last = shared->begun;
	polls++;
	if (result < 0 && errno == EINTR)
		return;
	for (int i = 0; way >= 2 && i < result; i++)
		fds[found[i].data.u32].revents = found[i].events;
	for (int slot = 0; slot < SLOTS; slot++) {
		/* epoll leaves a closed descriptor out. */
		short seen = fds[slot].revents, visible = way < 2 ? ~0 : READY;
		int number = first;

		while (number <= last && (shared->states[number][slot] & visible) != seen)
			number++;
		EXPECT(number <= last, "call %d finds %#x in slot %d during the actions %d to %d, after %#x", way, seen, slot, first,
		       last, shared->states[first][slot]);
		count += seen != 0;
	}
	EXPECT(result == count, "call %d returns %d for %d events", way, result, count);
}

static void look_at_clocks(void)
{
	static long last[4];
	long thread = clock_ns(CLOCK_THREAD_CPUTIME_ID), first = clock_ns(CLOCK_PROCESS_CPUTIME_ID), others, process;
	struct rusage usage;

	/* The core answers the second reading. */
	compute(5000);
	others = shared->actor_ns, process = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
	EXPECT(process > first, "the process's clock goes from %ld to %ld", first, process);
	EXPECT(!getrusage(RUSAGE_SELF, &usage), "getrusage: %m");
	long now[] = { thread, process, usage.ru_utime.tv_sec * 1000000 + usage.ru_utime.tv_usec,
		       usage.ru_stime.tv_sec * 1000000 + usage.ru_stime.tv_usec };

	for (int i = 0; i < COUNT(now); i++)
		EXPECT(now[i] >= last[i], "clock %d goes back from %ld to %ld", i, last[i], now[i]);
	EXPECT(thread > last[0], "the thread's clock stands still");
	EXPECT(process >= thread + others, "the process has %ld ns, and its threads %ld and %ld", process, thread, others);
	EXPECT((now[2] + now[3] + 2) * 1000 >= process, "the usage is %ld and %ld us of %ld ns", now[2], now[3], process);
	memcpy(last, now, sizeof now);
}

static void handle(int number)
{
	EXPECT(!is_blocked, "a blocked signal is handled");
	handled++;
}

static void block_for_a_while(void)
{
	sigset_t one, old;
	long sent;

	sigemptyset(&one), sigaddset(&one, SIGRTMIN);
	EXPECT(!sigprocmask(SIG_BLOCK, &one, &old) && !sigismember(&old, SIGRTMIN), "the signal was blocked");
	is_blocked = true;
	compute(1000);
	sent = shared->signals;
	is_blocked = false;
	EXPECT(!sigprocmask(SIG_UNBLOCK, &one, &old) && sigismember(&old, SIGRTMIN), "the signal was not blocked");
	/* A signal that has come before the block may still be on its way to the core. */
	for (long end = __rdtsc() + 1000000000; handled < sent;)
		EXPECT(__rdtsc() < end, "%d of %ld signals are handled", handled, sent);
}

int main(int count, char **words)
{
	struct sockaddr_in address = { AF_INET, 0, { htonl(INADDR_LOOPBACK) } };
	unsigned int own_seed = ~(seed = atoi(words[2]));
	pthread_t thread;
	int status = 0;

	actor = words[1], actions = atoi(words[3]), main_id = getpid();
	EXPECT(actions <= MOST_ACTIONS, "at most %d actions", MOST_ACTIONS);
	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	listener = socket(AF_INET, SOCK_STREAM, 0);
	EXPECT(!bind(listener, (void *)&address, sizeof address) && !listen(listener, 1), "no listener: %m");
	events = epoll_create1(0);
	for (int slot = 0; slot < SLOTS; slot++)
		replace(slot, IDLE);
	signal(SIGRTMIN, handle);
	usleep(150000);
	be_exact(1000, false);
	if (is("process") && !fork())
		_exit(!!act_always(NULL));
	if (is("thread") || is("spinner"))
		pthread_create(&thread, NULL, act_always, NULL);
	while (shared->ended < actions) {
		int choice = rand_r(&own_seed) % 6;

		for (int repeats = rand_r(&own_seed) % 16; repeats >= 0; repeats--)
			choice < 4 ? look_at_files(choice) : choice == 4 ? look_at_clocks() : block_for_a_while();
		if (is("itself") && rand_r(&own_seed) % 8 == 0)
			act(shared->ended + 1);
	}
	be_quick();
	if (is("process"))
		wait(&status);
	printf("%ld\n", polls);
	return status != 0;
}
