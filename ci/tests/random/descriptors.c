/*
 * The steps with descriptors. A slot has a near end, which the threads look at and close, and a far end, through which any
 * actor feeds it. Each near end is also in one epoll file.
 */
#include "program.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mount.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>

#define NEAR(slot) (100 + (slot))
#define FAR(slot) (110 + (slot))

static const short event_sets[EVENT_SETS] = { POLLIN | POLLPRI, POLLIN, POLLIN | POLLRDHUP, POLLOUT };
static int epoll, post[2];

void prepare_descriptors(void)
{
	epoll = epoll_create1(0);
	MUST(epoll >= 0 && !socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, post));
	for (int slot = 0; slot < SLOTS; slot++)
		world->kinds[slot] = -1;
}

/* ---- The outsider gets a copy of each far end by a message. */

union rights {
	struct cmsghdr header;
	char bytes[CMSG_SPACE(sizeof(int))];
};

static void post_far_end(int slot)
{
	union rights rights = { { CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS } };
	struct msghdr message = { NULL, 0, &(struct iovec){ &slot, sizeof slot }, 1, &rights, sizeof rights };

	memcpy(CMSG_DATA(&rights.header), &(int){ FAR(slot) }, sizeof(int));
	MUST(sendmsg(post[0], &message, 0) > 0);
}

static void put_at(int fd, int number)
{
	MUST(dup2(fd, number) == number && !close(fd));
	fcntl(number, F_SETFL, O_NONBLOCK);
}

void fetch_far_ends(void)
{
	union rights rights;
	int slot, fd;

	while (recvmsg(post[1], &(struct msghdr){ NULL, 0, &(struct iovec){ &slot, sizeof slot }, 1, &rights, sizeof rights }, 0) > 0) {
		memcpy(&fd, CMSG_DATA(&rights.header), sizeof fd);
		put_at(fd, FAR(slot));
	}
}

/* ---- Steps */

static int bound_socket(int type, struct sockaddr_in *address)
{
	int fd = socket(AF_INET, type, 0);

	*address = (struct sockaddr_in){ AF_INET, 0, { htonl(INADDR_LOOPBACK) } };
	MUST(!bind(fd, address, sizeof *address) && !getsockname(fd, address, &(socklen_t){ sizeof *address }));
	return fd;
}

static void make_ends(enum kind kind, int ends[2])
{
	struct sockaddr_in address;
	sigset_t signals;
	int other;

	switch (kind) {
	case PIPE:
	case PIPE_WRITER:
		MUST(!pipe(ends));
		if (kind == PIPE_WRITER)
			other = ends[0], ends[0] = ends[1], ends[1] = other;
		return;
	case UNIX_STREAM:
	case UNIX_DATAGRAM:
		MUST(!socketpair(AF_UNIX, kind == UNIX_STREAM ? SOCK_STREAM : SOCK_DGRAM, 0, ends));
		return;
	case TCP:
		other = bound_socket(SOCK_STREAM, &address);
		ends[1] = socket(AF_INET, SOCK_STREAM, 0);
		setsockopt(ends[1], IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
		MUST(!listen(other, 1) && !connect(ends[1], &address, sizeof address));
		ends[0] = accept(other, NULL, NULL);
		close(other);
		return;
	case UDP:
		ends[0] = bound_socket(SOCK_DGRAM, &address);
		MUST(!connect(ends[1] = socket(AF_INET, SOCK_DGRAM, 0), &address, sizeof address));
		return;
	case SIGNAL_FILE:
		sigemptyset(&signals), sigaddset(&signals, signal_number(0));
		ends[0] = signalfd(-1, &signals, 0);
		break;
	case MOUNTS:
		ends[0] = open("/proc/mounts", O_RDONLY);
		break;
	default:
		ends[0] = kind == EVENT ? eventfd(0, 0) : timerfd_create(CLOCK_MONOTONIC, 0);
	}
	ends[1] = dup(ends[0]);
}

long open_slot(int slot, enum kind kind)
{
	int ends[2];

	make_ends(kind, ends);
	epoll_ctl(epoll, EPOLL_CTL_DEL, NEAR(slot), NULL);
	put_at(ends[0], NEAR(slot));
	put_at(ends[1], FAR(slot));
	post_far_end(slot);
	world->kinds[slot] = kind;
	/* A signalfd in an epoll file would follow the signals of whichever thread has asked last. */
	return kind == SIGNAL_FILE ? 0 :
		result_of(epoll_ctl(epoll, EPOLL_CTL_ADD, NEAR(slot), &(struct epoll_event){ kind == MOUNTS ? EPOLLPRI : EPOLLIN, { .u32 = slot } }));
}

/* With a signal mask, ppoll() is always Linux's. */
static int ask_linux(int fd, short events, int seconds)
{
	struct pollfd one = { fd, events };
	sigset_t all;

	sigfillset(&all);
	while (ppoll(&one, 1, &(struct timespec){ seconds }, &all) < 0 && errno == EINTR)
		;
	return one.revents;
}

long look_at_far_end(int slot) { return ask_linux(FAR(slot), POLLRDHUP, 0); }

/* Returns what the far end shows at once. Only the network may take its time. */
long close_slot(int slot, int manner)
{
	int kind = world->kinds[slot];

	if (kind < 0)
		return 0;
	epoll_ctl(epoll, EPOLL_CTL_DEL, NEAR(slot), NULL);
	if (manner == 0)
		close(NEAR(slot));
	else if (manner == 1)
		syscall(SYS_close_range, NEAR(slot), NEAR(slot), 0);
	else
		put_at(open("/dev/null", O_RDONLY), NEAR(slot));
	world->kinds[slot] = -1;
	return kind == TCP ? !!ask_linux(FAR(slot), POLLRDHUP, 5) : look_at_far_end(slot);
}

/* Packets and timers arrive later. Their feeder waits for them at the near end, which the outsider lacks. */
bool can_feed(int actor, int slot)
{
	int kind = world->kinds[slot];

	return kind >= 0 && kind != PIPE_WRITER && kind != SIGNAL_FILE &&
	       (actor != OUTSIDER || (kind != TCP && kind != UDP && kind != TIMER));
}

long feed(int slot, bool is_urgent)
{
	int kind = world->kinds[slot];
	long result;

	if (kind == MOUNTS)
		return result_of(mount(NULL, "/mnt", NULL, MS_REMOUNT | MS_BIND, NULL));
	/* A second packet has no event of its own that the feeder could wait for. */
	if ((kind == TCP || kind == UDP) && ask_linux(NEAR(slot), POLLIN | POLLPRI, 0))
		return 0;
	if (kind == TIMER)
		result = timerfd_settime(FAR(slot), TFD_TIMER_ABSTIME, &(struct itimerspec){ .it_value.tv_nsec = 1 }, NULL);
	else if (is_urgent && (kind == TCP || kind == UNIX_STREAM))
		result = send(FAR(slot), "!", 1, MSG_OOB | MSG_NOSIGNAL);
	else
		result = write(FAR(slot), &(long){ 1 }, sizeof(long));
	if (result >= 0 && (kind == TCP || kind == UDP || kind == TIMER))
		ask_linux(NEAR(slot), POLLIN | POLLPRI, 5);
	return result_of(result);
}

/* Afterwards the slot is not ready, unless it is shut down. */
long drain(int slot)
{
	char bytes[1024];
	long sum = 0, got;

	if (world->kinds[slot] == MOUNTS)
		return ask_linux(NEAR(slot), POLLPRI, 0);
	if (world->kinds[slot] == TCP || world->kinds[slot] == UNIX_STREAM)
		sum = result_of(recv(NEAR(slot), bytes, 1, MSG_OOB));
	while ((got = read(NEAR(slot), bytes, sizeof bytes)) > 0)
		sum += got;
	return mix(sum, result_of(got));
}

/* Changes the rules by which a socket is ready. */
long tune(int slot, int setting)
{
	if (setting < 2)
		return result_of(setsockopt(NEAR(slot), SOL_SOCKET, SO_OOBINLINE, &setting, sizeof setting));
	return world->kinds[slot] == UNIX_STREAM ? result_of(shutdown(NEAR(slot), SHUT_RD)) : 0;
}

static long look_by_epoll(int slots)
{
	struct epoll_event found[SLOTS];
	long count = epoll_wait(epoll, found, SLOTS, 0), ready = 0;

	for (int i = 0; i < count; i++)
		if (slots >> found[i].data.u32 & 1)
			ready |= (long)found[i].events << 16 * found[i].data.u32;
	return count < 0 ? -errno : ready;
}

static long look_by_select(int slots)
{
	fd_set sets[2] = { };
	long ready = 0;

	for (int slot = 0; slot < SLOTS; slot++)
		if (slots >> slot & 1)
			FD_SET(NEAR(slot), &sets[world->kinds[slot] == MOUNTS]);
	if (select(NEAR(SLOTS), &sets[0], NULL, &sets[1], &(struct timeval){ }) < 0)
		return -errno;
	for (int slot = 0; slot < SLOTS; slot++)
		ready |= (FD_ISSET(NEAR(slot), &sets[0]) | FD_ISSET(NEAR(slot), &sets[1])) << slot;
	return ready;
}

/* Returns 0 if none of the slots is ready. A poll with `memory` has that as its array, whatever is there. */
long look(enum way way, int slots, int events, void *memory)
{
	struct pollfd fds[SLOTS];
	long count, ready = 0;

	if (way == BY_EPOLL || way == BY_SELECT)
		return way == BY_EPOLL ? look_by_epoll(slots) : look_by_select(slots);
	for (int slot = 0; slot < SLOTS; slot++)
		fds[slot] = (struct pollfd){ slots >> slot & 1 ? NEAR(slot) : -1,
					     world->kinds[slot] == MOUNTS ? POLLPRI : event_sets[events], -1 };
	count = way == BY_POLL ? syscall(SYS_poll, memory ?: fds, SLOTS, 0) :
				 syscall(SYS_ppoll, memory ?: fds, SLOTS, &(struct timespec){ }, NULL, 8);
	if (count < 0 || memory)
		return result_of(count);
	for (int slot = 0; slot < SLOTS; slot++)
		ready |= (long)(unsigned short)fds[slot].revents << 16 * slot;
	return ready | count << 16 * SLOTS;
}
