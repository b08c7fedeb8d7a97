/*
 * Two ways past the rules of idle polls: a process that shares only the memory takes the core of a sleeping poller, and a
 * supervisor replaces a polled descriptor through seccomp, without a system call of the thread.
 */
#include "case.h"
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/socket.h>

#define AWAIT(condition) while (!(condition)) usleep(2000)

static volatile struct { int poller, core, wrong_polls, listener, is_replaced; } *shared;
static int ends[2], wake[2];

/* Returns the number of polls that have found nothing. */
static int poll_often(int fd)
{
	int idle = 0;

	for (int i = 0; i < 200; i++)
		idle += !poll(&(struct pollfd){ fd, POLLIN }, 1, 0);
	return idle;
}

static int go_to_core(int core)
{
	int request[4] = { 0, 0, core };

	NEED(PLAIN || !ioctl(device(), _IOWR('D', 1, int[4]), request));
	compute(0.4);
	return request[2];
}

/* The same number is a readable pipe in this process's own table. */
static int take_core(void *unused)
{
	int full[2];

	NEED(!pipe(full) && write(full[1], "x", 1) == 1 && dup2(full[0], ends[0]) >= 0);
	AWAIT(shared->poller);
	usleep(100000);
	recouple(shared->poller);
	go_to_core(shared->core);
	shared->wrong_polls = poll_often(ends[0]);
	NEED(write(wake[1], "x", 1) == 1);
	return 0;
}

static int shared_memory(void)
{
	pid_t other, own = getpid();
	char byte;

	NEED(!pipe(ends) && !pipe(wake));
	device();
	other = clone(take_core, (char *)map(MIB, MAP_PRIVATE) + MIB, CLONE_VM | SIGCHLD, NULL);
	NEED(other > 0);
	shared->core = go_to_core(-1);
	poll_often(ends[0]);
	shared->poller = own;
	NEED(read(wake[0], &byte, 1) == 1 && !status_of(other));
	return VERDICT(!shared->wrong_polls, "%d polls of a readable pipe have found nothing", shared->wrong_polls);
}

static void poll_under_filter(void)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_dup2, 0, 1),
		BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
		BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
	};

	go_to_core(-1);
	poll_often(ends[0]);
	shared->listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER,
				   &(struct sock_fprog){ 4, code });
	poll_often(ends[0]);
	syscall(SYS_dup2, 0, ends[0]);
	for (shared->is_replaced = 1;;)
		;
}

static int supervisor(void)
{
	struct seccomp_notif_addfd replacement = { .flags = SECCOMP_ADDFD_FLAG_SETFD | SECCOMP_ADDFD_FLAG_SEND };
	struct seccomp_notif notice = { };
	int listener, has_ended;
	pid_t pid;

	NEED(!socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	if (!(pid = child()))
		poll_under_filter();
	close(ends[0]);
	AWAIT(shared->listener);
	listener = syscall(SYS_pidfd_getfd, syscall(SYS_pidfd_open, pid, 0), shared->listener, 0);
	NEED(listener >= 0 && !ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &notice));
	replacement.id = notice.id, replacement.srcfd = open("/dev/null", O_RDONLY), replacement.newfd = ends[0];
	NEED(ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &replacement) >= 0);
	AWAIT(shared->is_replaced);
	has_ended = poll(&(struct pollfd){ ends[1], POLLIN }, 1, 20000);
	kill(pid, SIGKILL), status_of(pid);
	return VERDICT(has_ended == 1, "the replaced socket is closed");
}

int main(void)
{
	shared = map(4096, MAP_SHARED);
	return shared_memory() | supervisor();
}
