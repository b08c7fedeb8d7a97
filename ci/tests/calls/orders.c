/*
 * orders SCENE: a local call must not contradict a call that Linux has executed before it. The status is 0 if none did.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <stdatomic.h>
#include <sys/prctl.h>

#define ROUNDS 40

/*
 * A writer queues its data first, and wakes afterwards. Linux wakes the latest waiters first, so many epoll files delay
 * the wake that ends the core's answer.
 */
static void write_slowly(int ends[2], atomic_int *round)
{
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	while (!*round)
		usleep(1000);
	for (int i = 0; i < 900; i++)
		EXPECT(!epoll_ctl(epoll_create1(0), EPOLL_CTL_ADD, ends[0], &(struct epoll_event){ EPOLLIN }), "epoll: %m");
	for (int done = ++*round;; done++) {
		while (*round == done)
			usleep(200);
		EXPECT(write(ends[1], "x", 1) == 1, "write: %m");
	}
}

static void poll_after_peek(void)
{
	atomic_int *round = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	struct pollfd polled = { .events = POLLIN };
	int ends[2];
	char byte;

	EXPECT(!socketpair(AF_UNIX, SOCK_STREAM, 0, ends), "socketpair: %m");
	polled.fd = ends[0];
	if (!fork())
		write_slowly(ends, round);
	usleep(150000);
	for (int i = 0; i < 50; i++)
		poll(&polled, 1, 0);
	for (*round = 1; *round == 1;)
		compute(10000);
	for (int i = 0; i < ROUNDS; i++) {
		for (int j = 0; j < 3; j++)
			EXPECT(!poll(&polled, 1, 0), "an empty socket is ready");
		++*round;
		while (recv(ends[0], &byte, 1, MSG_PEEK | MSG_DONTWAIT) != 1)
			;
		EXPECT(poll(&polled, 1, 0) == 1, "round %d: poll has missed the data that recv has seen", i);
		EXPECT(read(ends[0], &byte, 1) == 1, "read: %m");
		compute(1000000);
	}
}

/* While a CPU timer runs, Linux keeps a second sum of the process's time. */
static void start_timers(clockid_t clock)
{
	timer_t timer;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	signal(SIGUSR1, SIG_IGN);
	EXPECT(!timer_create(clock, &(struct sigevent){ .sigev_signo = SIGUSR1 }, &timer), "timer_create: %m");
	for (;;) {
		usleep(17000 + rand() % 4000);
		timer_settime(timer, 0, &(struct itimerspec){ .it_value = { 0, 3000000 } }, NULL);
	}
}

static void clock_beside_timers(void)
{
	long last = 0, end = clock_ns(CLOCK_MONOTONIC) + 400000000;
	clockid_t clock;

	EXPECT(!clock_getcpuclockid(getpid(), &clock), "clock_getcpuclockid failed");
	if (!fork())
		start_timers(clock);
	for (int i = 0; clock_ns(CLOCK_MONOTONIC) < end; i++) {
		long now;

		/* Such calls invite the context to linger. */
		if (i % 40 == 0)
			getppid();
		compute(50000);
		now = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
		EXPECT(now >= last, "the clock has gone back by %ld ns", last - now);
		last = now;
	}
}

int main(int count, char **words)
{
	EXPECT(count == 2 && (!strcmp(words[1], "peek") || !strcmp(words[1], "timers")), "usage: orders peek|timers");
	if (!strcmp(words[1], "timers")) {
		clock_beside_timers();
		return 0;
	}
	be_exact(500, false);
	poll_after_peek();
	be_quick();
}
