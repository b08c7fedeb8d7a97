// SPDX-License-Identifier: GPL-2.0
/*
 * Each way in which a shortcut of the module must end, and the checking mode that finds one which
 * does not. docs/local-calls.md has the rules. Core 1 must be a free compute core. Prints TAP.
 */
#include "../decouple-tests.h"
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>

#define CORE		1
#define CHECKING	"/sys/module/decouple/parameters/check_local"
#define KHUGEPAGED	"/sys/kernel/mm/transparent_hugepage/khugepaged/"
#define TRACING		"/sys/kernel/tracing/"
#define HUGE_PAGE	(2L << 20)

static atomic_long *stage;

static long exchange(const char *path, long value)
{
	FILE *file = fopen(path, "r+");
	char old[32] = "";

	if (!file || !fgets(old, sizeof(old), file) || dprintf(fileno(file), "%ld", value) < 0)
		exit(2);
	fclose(file);
	return old[0] == 'Y' ? 1 : atol(old);
}

/* Makes no system call. */
static time_t seconds(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC_COARSE, &time);
	return time.tv_sec;
}

static void sleep_until(long number)
{
	while (*stage < number)
		usleep(1000);
}

static void compute_until(long number)
{
	while (*stage < number)
		;
}

/* Runs @decoupled in a child on the core, and @other in this process meanwhile. */
static bool passes(bool (*decoupled)(void), void (*other)(pid_t pid))
{
	int status;
	pid_t pid;

	*stage = 0;
	pid = fork();
	if (!pid) {
		alarm(120);
		_exit(attach(open_device(), 0, 0, CORE) != CORE || !decoupled());
	}
	if (other)
		other(pid);
	return waitpid(pid, &status, 0) == pid && !status;
}

/* Polls until the core answers. */
static void poll_until_local(int fd)
{
	int counter = open("/sys/kernel/decouple/core1/syscalls", O_RDONLY), i;
	long before, after = 0;
	char text[32];

	do {
		before = after;
		for (i = 0; i < 20; i++)
			poll(&(struct pollfd){ fd, POLLIN }, 1, 0);
		text[pread(counter, text, sizeof(text) - 1, 0)] = 0;
		after = atol(text);
	} while (!before || after > before + 1);
}

static bool is_ready(int fd)
{
	return poll(&(struct pollfd){ fd, POLLIN }, 1, 0) == 1;
}

/* ---- A socket with one urgent byte becomes ready by an option, and Linux wakes nobody. */

static int urgent;

static void open_urgent(void)
{
	struct sockaddr_in address = { AF_INET, 0, { htonl(INADDR_LOOPBACK) } };
	int listener = socket(AF_INET, SOCK_STREAM, 0), sender = socket(AF_INET, SOCK_STREAM, 0);

	if (bind(listener, &address, sizeof(address)) || listen(listener, 1) ||
	    getsockname(listener, &address, &(socklen_t){ sizeof(address) }) ||
	    connect(sender, &address, sizeof(address)) || send(sender, "!", 1, MSG_OOB) != 1)
		exit(2);
	urgent = accept(listener, NULL, NULL);
	poll(&(struct pollfd){ urgent, POLLPRI }, 1, -1);
}

static void set_inline(int value)
{
	setsockopt(urgent, SOL_SOCKET, SO_OOBINLINE, &value, sizeof(value));
}

static bool sees_own_option(void)
{
	set_inline(0);
	poll_until_local(urgent);
	set_inline(1);
	return is_ready(urgent);
}

static bool sees_option_soon(void)
{
	set_inline(0);
	poll_until_local(urgent);
	*stage = 1;
	while (!is_ready(urgent))
		;
	return true;
}

static void set_option(pid_t pid)
{
	sleep_until(1);
	set_inline(1);
}

static long poll_differences(void)
{
	FILE *file = fopen("/sys/kernel/decouple/local_checks", "r");
	long checks, differences;
	char kind[16];

	while (fscanf(file, "%15s %ld %ld", kind, &checks, &differences) == 3)
		if (!strcmp(kind, "poll"))
			return differences;
	return -1;
}

/* The monitor may find the ready socket before a checked poll does. */
static bool finds_difference(void)
{
	long before = poll_differences();
	int tries;

	/* mk tolerates the warning of a thread with this name. */
	prctl(PR_SET_NAME, "planted");
	for (tries = 0; tries < 20 && poll_differences() == before; tries++)
		passes(sees_option_soon, set_option);
	prctl(PR_SET_NAME, "local-test");
	return poll_differences() > before;
}

/* ---- A peer closes a polled descriptor while the poller sleeps in a call, and has no core. */

static int polled[2], go[2];

static void *close_later(void *unused)
{
	char byte;

	if (read(go[0], &byte, 1) == 1)
		close(polled[0]);
	return (void *)read(go[0], &byte, 1);
}

static bool polls_and_joins(void)
{
	pthread_t peer;

	pthread_create(&peer, NULL, close_later, NULL);
	poll_until_local(polled[0]);
	*stage = 1;
	return !pthread_join(peer, NULL) && *stage == 2;
}

static void recouple_and_await_close(pid_t pid)
{
	close(polled[0]);
	sleep_until(1);
	usleep(200000);
	detach(open_device(), pid, pid);
	/* With whole cores the module stops listening to the scheduler in its next round. */
	usleep(500000);
	if (write(go[1], "x", 1) == 1 && poll(&(struct pollfd){ polled[1] }, 1, 30000) == 1)
		*stage = 2;
	if (write(go[1], "x", 1) != 1)
		exit(2);
}

/* ---- A tracepoint that is switched on during a run sees each later call. */

#define TRACED_CALLS	50

static bool polls_twice(void)
{
	int i;

	poll_until_local(go[0]);
	*stage = 1;
	compute_until(2);
	for (i = 0; i < TRACED_CALLS; i++)
		is_ready(go[0]);
	return true;
}

static void start_tracing(pid_t pid)
{
	char *command;

	sleep_until(1);
	if (asprintf(&command, "[ $(grep -c -e '-%d .*sys_poll(' " TRACING "trace) = %d ]", pid,
		     TRACED_CALLS) < 0 || setenv("HAS_ALL", command, 1))
		exit(2);
	exchange(TRACING "events/syscalls/sys_enter_poll/enable", 1);
	*stage = 2;
}

static bool traces_each_call(void)
{
	bool is_right;

	mount("tracefs", TRACING, "tracefs", 0, NULL);
	is_right = passes(polls_twice, start_tracing) && !system(getenv("HAS_ALL"));
	exchange(TRACING "events/syscalls/sys_enter_poll/enable", 0);
	return is_right;
}

/* ---- Another process reads the clock whose value the core has given. */

static bool reads_clock(void)
{
	struct timespec time;

	while (*stage >= 0 && !clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time))
		stage[1] = time.tv_sec * 1000000000 + time.tv_nsec;
	return *stage == -1;
}

static void read_clock_later(pid_t pid)
{
	struct timespec time;
	bool went_back = false;
	clockid_t clock;
	long earlier;
	int i;

	clock_getcpuclockid(pid, &clock);
	for (i = 0; i < 200; i += !!earlier) {
		usleep(2000);
		earlier = stage[1];
		clock_gettime(clock, &time);
		went_back |= time.tv_sec * 1000000000 + time.tv_nsec < earlier;
	}
	*stage = went_back ? -2 : -1;
}

/* ---- Another process starts a CPU timer, for which Linux keeps a sum of its own. */

/* That sum may be ahead by a timer tick, as beside any running thread. */
#define TICK_NS		10000000

static bool clock_goes_on(void)
{
	struct timespec time;
	long now, last = 0;

	for (stage[1] = 0; *stage >= 0; last = now) {
		clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
		now = time.tv_sec * 1000000000 + time.tv_nsec;
		if (now < last - TICK_NS)
			return false;
		stage[1] = now;
	}
	return true;
}

static void start_timers(pid_t pid)
{
	struct sigevent nothing = { .sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGURG };
	clockid_t clock;
	timer_t timer;
	int i;

	clock_getcpuclockid(pid, &clock);
	for (i = 0; i < 4; i++) {
		usleep(370000);
		if (timer_create(clock, &nothing, &timer))
			break;
		timer_settime(timer, 0, &(struct itimerspec){ .it_value.tv_nsec = 150000000 }, NULL);
		usleep(300000);
		timer_delete(timer);
	}
	*stage = -1;
}

/* ---- Memory that the thread gives back after khugepaged's visit stays free. */

static bool keeps_memory_free(void)
{
	char *memory = aligned_alloc(HUGE_PAGE, HUGE_PAGE);
	unsigned char present[HUGE_PAGE / 4096];

	madvise(memory, HUGE_PAGE, MADV_NOHUGEPAGE);
	memset(memory, 1, HUGE_PAGE);
	madvise(memory, HUGE_PAGE, MADV_HUGEPAGE);
	*stage = 1;
	compute_until(2);
	madvise(memory + 4096, HUGE_PAGE - 4096, MADV_DONTNEED);
	close(open("/dev/null", O_RDONLY));
	return !mincore(memory, HUGE_PAGE, present) && !(present[1] & 1);
}

static long full_scans(void)
{
	FILE *file = fopen(KHUGEPAGED "full_scans", "r");
	long count;

	if (!file || fscanf(file, "%ld", &count) != 1)
		exit(2);
	fclose(file);
	return count;
}

static void let_khugepaged_look(pid_t pid)
{
	long pause, enough;
	time_t end;

	sleep_until(1);
	pause = exchange(KHUGEPAGED "scan_sleep_millisecs", 10);
	for (enough = full_scans() + 2, end = seconds() + 60; full_scans() < enough && seconds() < end;)
		usleep(20000);
	exchange(KHUGEPAGED "scan_sleep_millisecs", pause);
	*stage = 2;
}

int main(void)
{
	long was_checking = exchange(CHECKING, 0), most_missing;

	stage = (atomic_long *)shared_page();
	open_urgent();
	if (pipe(polled) || pipe(go))
		return 2;
	check(passes(sees_own_option, NULL), "a poll sees the effect of the thread's own call at once");
	check(passes(sees_option_soon, set_option), "a poll sees a change that has come without a wake");
	check(passes(polls_and_joins, recouple_and_await_close),
	      "a close takes effect beside a poller that has lost its core");
	check(traces_each_call(), "a new tracepoint sees each later poll");
	check(passes(reads_clock, read_clock_later), "another process finds no less time than clock()");
	check(passes(clock_goes_on, start_timers), "another process's CPU timer does not turn clock() back");
	most_missing = exchange(KHUGEPAGED "max_ptes_none", 0);
	check(passes(keeps_memory_free, let_khugepaged_look), "a merge fills no memory that was given back");
	exchange(KHUGEPAGED "max_ptes_none", most_missing);
	exchange(CHECKING, 1);
	check(finds_difference(), "the checking mode reports a change without a wake");
	exchange(CHECKING, was_checking);
	printf("1..%d\n", tests);
	return failures != 0;
}
