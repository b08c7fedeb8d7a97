/*
 * A core answers an epoll_wait that finds nothing, and still each call has Linux's result: after the actions of another
 * process or of a peer, for an event that a look would consume, and with bad arguments.
 */
#include "polls.h"
#include <poll.h>
#include <sys/epoll.h>
#include <sys/mount.h>

enum { POLLS = 2000, ROUNDS = 60 };

static int events, ends[2], full[2];
static struct epoll_event found;
static volatile int *done;

static int look(void) { return epoll_wait(events, &found, 1, 0); }

static long forwarded_looks(void) { return forwarded(SYS_epoll_wait) + forwarded(SYS_epoll_pwait); }

static int stays_idle(int polls)
{
	for (int i = 0; i < polls; i++)
		if (i % 2 ? look() : epoll_pwait(events, &found, 1, 0, NULL))
			return 0;
	return 1;
}

static long looks_forwarded_between_files(void)
{
	long before = forwarded_looks();

	for (int i = 0; i < POLLS; i++)
		NEED(!close(open("/dev/null", O_RDONLY)) && !look());
	return forwarded_looks() - before;
}

static void watch(int fd, unsigned int kinds)
{
	NEED(!epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){ kinds, { .fd = fd } }));
}

static void begin_anew(unsigned int kinds)
{
	NEED((events = epoll_create1(0)) >= 0 && !pipe(ends));
	watch(ends[0], kinds);
}

static void write_byte(void) { NEED(write(ends[1], "x", 1) == 1); }
/* An offer expires while another process has the epoll file. */
static void let_go_and_write(void) { close(events), usleep(300000), write_byte(); }
static void add_ready_file(void) { watch(full[0], EPOLLIN); }
static void close_file(void) { NEED(!close(events)); }

static void *act_later(void *action)
{
	/* The poller gets its offer meanwhile. */
	usleep(100000);
	((void (*)(void))action)();
	*done = 1;
	return NULL;
}

/* The caller makes no other call until the action has ended. Returns the first result that is not 0. */
static int result_after_action(void)
{
	int result = 0;

	while (!*done && !(result = look()))
		;
	return result ?: look();
}

static int after_process(void (*action)(void))
{
	pid_t pid;
	int result;

	*done = 0;
	if (!(pid = child()))
		_exit(!!act_later(action));
	result = result_after_action();
	NEED(!status_of(pid));
	return result;
}

static int after_peer(void (*action)(void))
{
	pthread_t peer;
	int result, error;

	*done = 0;
	NEED(!pthread_create(&peer, NULL, act_later, action));
	result = result_after_action(), error = errno;
	pthread_join(peer, NULL);
	return result < 0 ? -error : result;
}

/* /proc/mounts tells of a change only once. The changes come while the driver makes its sets anew. */
static int lost_changes_of_mounts(void)
{
	int lost = 0;
	pid_t pid;

	NEED(!unshare(CLONE_NEWNS) && !mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL));
	NEED(!mount("none", "/mnt", "tmpfs", 0, NULL) && !umount("/mnt"));
	begin_anew(EPOLLIN);
	watch(open("/proc/self/mounts", O_RDONLY), EPOLLPRI);
	*done = 0;
	if (!(pid = child())) {
		for (int round = 0; round < ROUNDS; round++) {
			while (*done != 2 * round + 1)
				usleep(100);
			NEED(round % 2 ? !umount("/mnt") : !mount("none", "/mnt", "tmpfs", 0, NULL));
			++*done;
		}
		_exit(0);
	}
	for (int round = 0; round < ROUNDS; round++) {
		int seen = 0;

		for (++*done; *done % 2; getuid())
			for (int i = 0; i < 1 + round % 5; i++)
				seen += look();
		lost += !(seen + look());
	}
	NEED(!status_of(pid));
	return lost;
}

static int fails(int error, void *place, long count, void *mask)
{
	NEED(stays_idle(20));
	return syscall(SYS_epoll_pwait, events, place, count, 0, mask, 8) < 0 && errno == error;
}

int main(void)
{
	int wrong = 0;
	long count = POLLS;

	done = map(4096, MAP_SHARED);
	NEED(!pipe(full) && write(full[1], "x", 1) == 1);
	begin_anew(EPOLLIN);
	decouple(0);
	/* With whole cores the module watches the peers only after a round of its monitor. */
	for (double end = now() + 30; count >= POLLS / 4 && now() < end;) {
		long before = forwarded_looks();

		NEED(stays_idle(POLLS));
		count = forwarded_looks() - before;
	}
	wrong |= VERDICT(PLAIN || (forwarded_looks() && count < POLLS / 4), "%ld of %d calls reach Linux", count, POLLS);
	count = looks_forwarded_between_files();
	wrong |= VERDICT(PLAIN || count < POLLS / 4, "between other files' open and close %ld do", count);
	wrong |= VERDICT(fails(EINVAL, &found, 0, NULL) && fails(EINVAL, &found, 0x7fffffff, NULL) &&
			 fails(EFAULT, (void *)-64L, 1, NULL) && fails(EFAULT, &found, 1, (void *)8),
			 "bad arguments have Linux's errors");
	wrong |= VERDICT(stays_idle(20) && epoll_wait(ends[0], &found, 1, 0) < 0 && errno == EINVAL,
			 "another descriptor is another call");
	wrong |= VERDICT(after_process(write_byte) == 1 && look() == 1, "a level stays after another process's write");

	begin_anew(EPOLLIN | EPOLLET);
	wrong |= VERDICT(after_process(write_byte) == 1 && stays_idle(20), "an edge comes once");
	wrong |= VERDICT(after_process(let_go_and_write) == 1 && stays_idle(20), "so it does for an offer that lasts");
	wrong |= VERDICT(after_process(add_ready_file) == 1, "a ready file that another process adds is found");

	begin_anew(EPOLLIN);
	NEED(stays_idle(20));
	add_ready_file();
	wrong |= VERDICT(look() == 1 && found.data.fd == full[0], "a ready file that the thread adds is found");

	begin_anew(EPOLLIN);
	NEED(stays_idle(20) && dup2(full[0], events) == events);
	wrong |= VERDICT(poll(&(struct pollfd){ events, POLLIN }, 1, 0) == 1 && look() < 0 && errno == EINVAL,
			 "a replaced descriptor has its new file");

	begin_anew(EPOLLIN);
	wrong |= VERDICT(after_peer(close_file) == -EBADF, "a descriptor that a peer has closed is invalid");
	count = lost_changes_of_mounts();
	return wrong | VERDICT(!count, "%ld of %d changes of the mounts are lost", count, ROUNDS);
}
