/* single SYSTEM PAUSE-US...: the median nanoseconds of single operations, each after so many microseconds of computing. */
#include "common.h"

static int pair[2], events, file;
static char *fresh;

static void call_getppid(void) { getppid(); }
static void call_write(void) { EXPECT(write(file, "a step is done\n", 15) == 15, "write: %m"); }
static void call_fault(void) { *(fresh += 1 << 16) = 1; }
static void call_poll(void) { poll(&(struct pollfd){ pair[0], POLLIN }, 1, 0); }
static void call_ppoll(void) { ppoll(&(struct pollfd){ pair[0], POLLIN }, 1, &(struct timespec){ }, NULL); }
static void call_epoll(void) { epoll_wait(events, &(struct epoll_event){ }, 1, 0); }
static void call_clock(void) { clock(); }
static void call_getrusage(void) { getrusage(RUSAGE_SELF, &(struct rusage){ }); }

static void call_mask(void)
{
	static const sigset_t masks[2] = { { { 1 << (SIGUSR1 - 1) } } };
	static unsigned int turn;

	sigprocmask(SIG_SETMASK, &masks[turn++ % 2], &(sigset_t){ });
}

static int ascending(const void *a, const void *b) { return *(int *)a - *(int *)b; }

static int median(void (*call)(void), long pause_ns)
{
	enum { TRIES = 31, EXACT_NS = 40000 };
	int took[TRIES], tries = pause_ns > 10000000 ? 9 : TRIES;

	be_exact(100, false);
	for (int i = 0; i < tries; i++) {
		long before;

		if (pause_ns > 2 * EXACT_NS) {
			compute(EXACT_NS);
			be_quick();
			compute(pause_ns - 2 * EXACT_NS);
			be_exact(100, false);
			compute(EXACT_NS);
		} else if (pause_ns) {
			compute(pause_ns);
		}
		before = __rdtsc();
		call();
		took[i] = __rdtsc() - before;
	}
	be_quick();
	qsort(took, tries, sizeof *took, ascending);
	return took[tries / 2];
}

int main(int count, char **words)
{
	const struct { const char *name; void (*call)(void); } calls[] = {
		{ "getppid", call_getppid }, { "write", call_write }, { "fault", call_fault }, { "poll", call_poll },
		{ "ppoll", call_ppoll }, { "epoll_wait", call_epoll }, { "clock", call_clock }, { "getrusage", call_getrusage },
		{ "sigprocmask", call_mask },
	};

	socketpair(AF_UNIX, SOCK_STREAM, 0, pair);
	events = epoll_create1(0);
	epoll_ctl(events, EPOLL_CTL_ADD, pair[0], &(struct epoll_event){ EPOLLIN });
	file = fileno(tmpfile());
	fresh = mmap(NULL, 64 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	madvise(fresh, 64 << 20, MADV_NOHUGEPAGE);
	/* With whole cores the module watches a process's other threads from the monitor's first round on. */
	usleep(150000);
	for (int word = 2; word < count; word++)
		for (int i = 0; i < COUNT(calls); i++)
			printf("%s %s-%s %d\n", words[1], calls[i].name, words[word], median(calls[i].call, atol(words[word]) * 1000));
}
