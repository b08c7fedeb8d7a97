/*
 * cases: prints the results of bad and unusual calls. Each follows a series of calls that a core answers itself.
 * The lines must be those of plain Linux.
 */
#include "../../../fwq/lab/programs/calls/common.h"
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/user.h>
#include <sys/wait.h>

#define BIT(signal) (1UL << ((signal) - 1))

static int ends[2], events;
static struct pollfd idle[2];
static const struct timespec zero;

static void mask(int how, unsigned long set) { syscall(SYS_rt_sigprocmask, how, &set, NULL, 8); }

/* Afterwards the core has all answers, and may block each signal. */
static void warm_up(void)
{
	for (int i = 0; i < 40; i++) {
		poll(idle, 2, 0);
		epoll_wait(events, &(struct epoll_event){ }, 1, 0);
		getrusage(RUSAGE_SELF, &(struct rusage){ });
		mask(SIG_SETMASK, ~0UL), mask(SIG_SETMASK, 0);
	}
}

static void tell(const char *name, long result) { printf("%s: %ld %s\n", name, result, result < 0 ? strerror(errno) : ""); }

#define TRY(...) (warm_up(), tell(#__VA_ARGS__, syscall(__VA_ARGS__)))

static void with_address(const char *name, void *place)
{
	printf("-- %s\n", name);
	TRY(SYS_poll, place, 2, 0);
	TRY(SYS_ppoll, place, 2, &zero, NULL, 8);
	TRY(SYS_epoll_wait, events, place, 1, 0);
	TRY(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, place);
	TRY(SYS_clock_gettime, CLOCK_PROCESS_CPUTIME_ID, place);
	TRY(SYS_getrusage, RUSAGE_SELF, place);
	TRY(SYS_rt_sigprocmask, SIG_BLOCK, NULL, place, 8);
	TRY(SYS_rt_sigprocmask, SIG_UNBLOCK, place, NULL, 8);
}

static void addresses(void)
{
	char *pages = mmap(NULL, 4 * 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	memcpy(pages, idle, sizeof idle);
	memcpy(pages + 2 * 4096 - 8, idle, 8);
	mprotect(pages, 4096, PROT_READ);
	munmap(pages + 2 * 4096, 4096);
	with_address("read-only", pages);
	with_address("half mapped", pages + 2 * 4096 - 8);
	with_address("unmapped", pages + 2 * 4096);
	with_address("null", NULL);
	with_address("the end of the user half", (void *)(1UL << 47) - 4100);
	with_address("not canonical", (void *)(1UL << 62));
	with_address("the kernel's", (void *)0xffffffff80100000);
	with_address("the last bytes", (void *)-4L);
	TRY(SYS_ppoll, idle, 2, pages + 2 * 4096, NULL, 8);
	TRY(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, pages + 3 * 4096);
}

static void arguments(void)
{
	struct epoll_event event;
	struct timespec time;
	unsigned long set = 0;

	TRY(SYS_poll, NULL, 0, 0);
	TRY(SYS_poll, idle, 2 + (1UL << 32), 1UL << 32);
	TRY(SYS_poll, idle, -1, 0);
	TRY(SYS_ppoll, idle, 2, &(struct timespec){ 0, -1 }, NULL, 8);
	TRY(SYS_ppoll, idle, 2, &zero, &set, 7);
	TRY(SYS_epoll_wait, events, &event, 0, 0);
	TRY(SYS_epoll_wait, events, &event, 0x7fffffff, 0);
	TRY(SYS_epoll_wait, ends[0], &event, 1, 0);
	TRY(SYS_epoll_pwait, events, &event, 1, 0, &set, 7);
	TRY(SYS_clock_gettime, 64 + CLOCK_THREAD_CPUTIME_ID, &time);
	TRY(SYS_getrusage, 7, &(struct rusage){ });
	TRY(SYS_rt_sigprocmask, 3, &set, NULL, 8);
	TRY(SYS_rt_sigprocmask, 3, NULL, &set, 8);
	TRY(SYS_rt_sigprocmask, SIG_BLOCK, &set, NULL, 16);
}

static void poll_often(const char *name, struct pollfd *fds, int count)
{
	long sum = 0;

	for (int i = 0; i < 40; i++)
		sum += poll(fds, count, 0);
	printf("%s: %ld, the last has %#x\n", name, sum, fds[count - 1].revents);
}

static void descriptors(void)
{
	static struct pollfd many[3000];
	struct pollfd timer = { timerfd_create(CLOCK_MONOTONIC, 0), POLLIN };
	struct rlimit limit = { 4096, 4096 };

	poll_often("closed", &(struct pollfd){ 999, POLLIN }, 1);
	poll_often("no wait queue", &(struct pollfd){ open("/dev/null", O_RDONLY), POLLPRI }, 1);
	poll_often("an epoll file", &(struct pollfd){ events, POLLIN }, 1);
	poll_often("other events", &(struct pollfd){ ends[1], POLLIN }, 1);
	poll_often("other events", &(struct pollfd){ ends[1], POLLOUT }, 1);
	poll_often("a timer", &timer, 1);
	timerfd_settime(timer.fd, 0, &(struct itimerspec){ .it_value.tv_nsec = 1000000 }, NULL);
	compute(5000000);
	poll_often("the timer has expired", &timer, 1);
	setrlimit(RLIMIT_NOFILE, &limit);
	for (int i = 0; i < COUNT(many); i++)
		many[i] = (struct pollfd){ ends[0], POLLIN };
	for (int count = 110; count < 115; count++)
		poll_often("many", many, count);
	poll_often("thousands", many, COUNT(many));
	warm_up();
	setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 1, 4096 });
	tell("beyond the limit", poll(idle, 2, 0));
	setrlimit(RLIMIT_NOFILE, &limit);
}

/* ---- Others act while the main thread computes */

static atomic_int *stage;

static void await_stage(int number) { while (*stage != number) usleep(100); }

static void compute_meanwhile(void)
{
	for (*stage = 1; *stage != 2;)
		compute(1000);
	*stage = 0;
}

static pid_t in_process(void (*action)(pid_t))
{
	pid_t parent = getpid(), child = fork();

	if (!child) {
		await_stage(1);
		action(parent);
		*stage = 2;
		_exit(0);
	}
	return child;
}

static void lower_limit(pid_t pid) { prlimit(pid, RLIMIT_NOFILE, &(struct rlimit){ 1, 4096 }, NULL), usleep(250000); }
static void send_signals(pid_t pid) { kill(pid, SIGURG), kill(pid, SIGTERM); }

static void show_mask(pid_t pid)
{
	char line[128];
	FILE *status;

	usleep(250000);
	snprintf(line, sizeof line, "/proc/%d/status", pid);
	for (status = fopen(line, "r"); fgets(line, sizeof line, status);)
		if (!strncmp(line, "SigBlk", 6))
			fputs(line, stdout);
}

static void other_processes(void)
{
	unsigned long pending = 0, both = BIT(SIGURG) | BIT(SIGTERM);

	in_process(lower_limit), warm_up(), compute_meanwhile();
	tell("another process has lowered the limit", poll(idle, 2, 0));
	setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 4096, 4096 });
	wait(NULL);
	in_process(show_mask), warm_up(), mask(SIG_BLOCK, BIT(SIGUSR2)), compute_meanwhile();
	wait(NULL);
	/* Unblocked, Linux would drop the first signal, and end the process for the second. */
	in_process(send_signals), warm_up(), mask(SIG_BLOCK, both), compute_meanwhile();
	syscall(SYS_rt_sigpending, &pending, 8);
	printf("pending: %#lx\n", pending);
	while (syscall(SYS_rt_sigtimedwait, &both, NULL, &zero, 8) > 0)
		;
	wait(NULL);
}

static void *close_reader(void *pipe)
{
	int *own = pipe;
	char got;

	while (*stage != 1)
		EXPECT(read(own[2], &got, 1) == 1, "read: %m");
	close(own[0]);
	tell("a write to the pipe that another thread has polled, after its close", write(own[1], "x", 1));
	*stage = 2;
	return NULL;
}

static void other_thread(void)
{
	int own[4];
	pthread_t thread;

	signal(SIGPIPE, SIG_IGN);
	EXPECT(!pipe(own) && !pipe(own + 2), "pipe: %m");
	pthread_create(&thread, NULL, close_reader, own);
	usleep(10000);
	for (int i = 0; i < 40; i++)
		poll(&(struct pollfd){ own[0], POLLIN }, 1, 0);
	*stage = 1;
	EXPECT(write(own[3], "x", 1) == 1, "write: %m");
	while (*stage != 2)
		compute(1000);
	*stage = 0;
	poll_often("closed by another thread", &(struct pollfd){ own[0], POLLIN }, 1);
	pthread_join(thread, NULL);
}

/* ---- Observers */

static void call_each(void)
{
	tell("poll", syscall(SYS_poll, idle, 2, 0));
	tell("ppoll", syscall(SYS_ppoll, idle, 2, &zero, NULL, 8));
	tell("epoll_pwait", syscall(SYS_epoll_pwait, events, &(struct epoll_event){ }, 1, 0, NULL, 8));
	tell("clock_gettime", syscall(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, &(struct timespec){ }));
	tell("rt_sigprocmask", syscall(SYS_rt_sigprocmask, SIG_BLOCK, NULL, NULL, 8));
}

static void trace(pid_t pid)
{
	struct user_regs_struct regs;

	EXPECT(!ptrace(PTRACE_SEIZE, pid, 0, PTRACE_O_TRACESYSGOOD), "ptrace: %m");
	ptrace(PTRACE_INTERRUPT, pid, 0, 0), waitpid(pid, NULL, 0);
	*stage = 2;
	/* Each call stops twice, and a line of output follows it. */
	for (int stop = 0; stop < 20; stop++) {
		ptrace(PTRACE_SYSCALL, pid, 0, 0), waitpid(pid, NULL, 0);
		ptrace(PTRACE_GETREGS, pid, 0, &regs);
		if (stop % 4 == 0)
			printf("the tracer sees %lld\n", regs.orig_rax);
	}
	ptrace(PTRACE_DETACH, pid, 0, 0);
}

static void observers(void)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_write, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_exit_group, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EDOM),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	in_process(trace), warm_up(), compute_meanwhile();
	call_each();
	wait(NULL);
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	warm_up();
	EXPECT(!syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &(struct sock_fprog){ COUNT(code), code }), "seccomp: %m");
	call_each();
	call_each();
}

int main(void)
{
	setlinebuf(stdout);
	stage = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	EXPECT(!pipe(ends), "pipe: %m");
	idle[0] = (struct pollfd){ ends[0], POLLIN }, idle[1] = (struct pollfd){ -1 };
	events = epoll_create1(0);
	epoll_ctl(events, EPOLL_CTL_ADD, ends[0], &(struct epoll_event){ EPOLLIN });
	usleep(150000);
	addresses();
	arguments();
	descriptors();
	other_processes();
	other_thread();
	observers();
}
