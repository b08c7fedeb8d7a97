/*
 * A core answers a poll that finds nothing, and still each poll has Linux's result: after a write of another process,
 * after a descriptor is closed or replaced by the thread or by a peer, and with a bad array.
 */
#include "polls.h"
#include <poll.h>

enum { POLLS = 2000 };

static struct pollfd fds[3];
static int ends[2], orders[2];
static volatile int *done;

/* True if all polls find nothing, and clear the old results. */
static int stays_idle(void)
{
	for (int i = 0; i < POLLS; i++) {
		fds[0].revents = fds[1].revents = fds[2].revents = -1;
		if (poll(fds, 3, 0) || fds[0].revents | fds[1].revents | fds[2].revents)
			return 0;
	}
	return 1;
}

static void new_pipe(void)
{
	NEED(!pipe(ends));
	fds[0] = fds[2] = (struct pollfd){ .fd = ends[0], .events = POLLIN }, fds[1].fd = -1;
}

/* The thread computes while another one acts, so no call of its own tells Linux to look again. */
static int finds_after_order(char order, short events)
{
	*done = 0;
	NEED(stays_idle() && write(orders[1], &order, 1) == 1);
	while (!*done)
		poll(fds, 3, 0);
	return poll(fds, 3, 0) == 2 && fds[0].revents == events && fds[2].revents == events;
}

static void *obey(void *unused)
{
	char order;

	NEED(read(orders[0], &order, 1) == 1);
	/* The poller gets its offer meanwhile. */
	usleep(50000);
	NEED(order == 'w' ? write(ends[1], "x", 1) == 1 : !close(ends[0]));
	*done = 1;
	return NULL;
}

int main(void)
{
	int wrong = 0, full[2];
	pthread_t peer;
	pid_t writer;
	long count;

	done = map(4096, MAP_SHARED);
	NEED(!pipe(orders) && !pipe(full) && write(full[1], "x", 1) == 1);
	new_pipe();
	writer = child();
	if (!writer)
		_exit(!!obey(NULL));
	decouple(0);
	/* With whole cores the module watches the peers only after a round of its monitor. */
	compute(0.4);
	wrong |= VERDICT(stays_idle(), "an empty pipe is not ready");
	count = forwarded(SYS_poll);
	wrong |= VERDICT(count < POLLS / 4, "%ld of %d polls have reached Linux", count, POLLS);
	wrong |= VERDICT(finds_after_order('w', POLLIN), "a write of another process is found");
	NEED(!status_of(writer));

	new_pipe();
	NEED(!pthread_create(&peer, NULL, obey, NULL));
	wrong |= VERDICT(finds_after_order('c', POLLNVAL), "a descriptor that a peer has closed is invalid");
	signal(SIGPIPE, SIG_IGN);
	wrong |= VERDICT(write(ends[1], "x", 1) < 0 && errno == EPIPE, "and its pipe has no reader");
	pthread_join(peer, NULL);

	new_pipe();
	NEED(stays_idle() && dup2(full[0], ends[0]) >= 0);
	wrong |= VERDICT(poll(fds, 3, 0) == 2, "a replaced descriptor has its new file");

	new_pipe();
	NEED(stays_idle());
	fds[2].fd = full[0];
	wrong |= VERDICT(poll(fds, 3, 0) == 1 && fds[2].revents == POLLIN, "a changed array is another poll");

	new_pipe();
	NEED(stays_idle());
	wrong |= VERDICT(syscall(SYS_poll, 8, 3, 0) < 0 && errno == EFAULT, "an unmapped array is an error");

	new_pipe();
	NEED(stays_idle());
	recouple(0);
	NEED(!close(ends[0]));
	wrong |= VERDICT(write(ends[1], "x", 1) < 0 && errno == EPIPE, "a close on Linux ends the pipe");
	return wrong;
}
