// SPDX-License-Identifier: GPL-2.0
/*
 * The system calls that a decoupled thread may answer itself must behave like Linux's: the same
 * results, errors and registers. Waiting threads must be woken, and tracers and filters must
 * see the calls.
 */
#include "modes.h"
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/user.h>

#define ROUNDS	2000
#define REGISTERS 10

static long futex(void *at, int operation, uint32_t value)
{
	return syscall(SYS_futex, at, operation, value, NULL, NULL, -1) < 0 ? -errno : 0;
}

/*
 * Makes system call @number. Before it, the registers that a call preserves are loaded from
 * @in, and after it they are stored to @out.
 */
long call_with(long number, const unsigned long in[REGISTERS], unsigned long out[REGISTERS]);
asm(".text\n"
    "call_with:\n"
    "	push %rbx; push %rbp; push %r12; push %r13; push %r14; push %r15\n"
    "	push %rdx\n"
    "	mov %rdi, %rax; mov %rsi, %r15\n"
    "	mov (%r15), %rbx; mov 8(%r15), %rbp; mov 16(%r15), %r12; mov 24(%r15), %r13\n"
    "	mov 32(%r15), %r14; mov 40(%r15), %rdi; mov 48(%r15), %r8; mov 56(%r15), %r9\n"
    "	mov 64(%r15), %r10; mov 72(%r15), %rdx; xor %esi, %esi\n"
    "	syscall\n"
    "	pop %r15\n"
    "	mov %rbx, (%r15); mov %rbp, 8(%r15); mov %r12, 16(%r15); mov %r13, 24(%r15)\n"
    "	mov %r14, 32(%r15); mov %rdi, 40(%r15); mov %r8, 48(%r15); mov %r9, 56(%r15)\n"
    "	mov %r10, 64(%r15); mov %rdx, 72(%r15)\n"
    "	pop %r15; pop %r14; pop %r13; pop %r12; pop %rbp; pop %rbx\n"
    "	ret\n");

static void registers(void)
{
	static const int calls[] = { SYS_getpid, SYS_gettid, SYS_sched_yield };
	unsigned long in[REGISTERS], out[REGISTERS];
	int turn, i;

	for (i = 0; i < REGISTERS; i++)
		in[i] = 0x0123456789abcdefUL * (i + 3);
	for (turn = 0; turn < ROUNDS; turn++) {
		int call = calls[turn % 3];
		long result = call_with(call, in, out);

		EXPECT(result == (call == SYS_sched_yield ? 0 : getpid()), "call %d: %ld",
		       call, result);
		EXPECT(!memcmp(in, out, sizeof(in)), "call %d changes registers", call);
	}
}

static void errors(void)
{
	void *gone = mmap(NULL, 4096, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	uint32_t word[2] = { 5, 5 };
	long result;

	munmap(gone, 4096);
	result = futex(word, FUTEX_WAIT_PRIVATE, 6);
	EXPECT(result == -EAGAIN, "another value: %ld", result);
	result = futex(word, FUTEX_WAIT_BITSET_PRIVATE, 6);
	EXPECT(result == -EAGAIN, "another value, with bits: %ld", result);
	result = syscall(SYS_futex, word, FUTEX_WAIT_BITSET_PRIVATE, 6, NULL, NULL, 0);
	EXPECT(result == -1 && errno == EINVAL, "no bits: %d", errno);
	result = futex(gone, FUTEX_WAIT_PRIVATE, 6);
	EXPECT(result == -EFAULT, "no memory: %ld", result);
	result = futex((char *)word + 1, FUTEX_WAIT_PRIVATE, 6);
	EXPECT(result == -EINVAL, "not aligned: %ld", result);
	result = futex((char *)word + 1, FUTEX_WAKE_PRIVATE, 1);
	EXPECT(result == -EINVAL, "wakes what is not aligned: %ld", result);
	result = futex((void *)(1UL << 63), FUTEX_WAKE_PRIVATE, 1);
	EXPECT(result == -EFAULT, "wakes where no program is: %ld", result);
	result = futex(word, FUTEX_WAKE_PRIVATE, 1);
	EXPECT(result == 0, "wakes nobody: %ld", result);
}

static uint32_t turn_of;

static void *answer(void *unused)
{
	uint32_t turn;

	for (turn = 1; turn < ROUNDS; turn += 2) {
		while (__atomic_load_n(&turn_of, __ATOMIC_ACQUIRE) != turn)
			futex(&turn_of, FUTEX_WAIT_PRIVATE, turn - 1);
		__atomic_store_n(&turn_of, turn + 1, __ATOMIC_RELEASE);
		futex(&turn_of, FUTEX_WAKE_PRIVATE, 1);
	}
	return NULL;
}

/* Two threads wait for each other in turn. A single lost wake would stop both for ever. */
static void ping_pong(void)
{
	pthread_t other;
	uint32_t turn;

	pthread_create(&other, NULL, answer, NULL);
	for (turn = 0; turn < ROUNDS; turn += 2) {
		__atomic_store_n(&turn_of, turn + 1, __ATOMIC_RELEASE);
		futex(&turn_of, FUTEX_WAKE_PRIVATE, 1);
		while (__atomic_load_n(&turn_of, __ATOMIC_ACQUIRE) != turn + 2)
			futex(&turn_of, FUTEX_WAIT_PRIVATE, turn + 1);
	}
	pthread_join(other, NULL);
}

static volatile sig_atomic_t signals;

static void count(int number)
{
	signals++;
}

/* Signals interrupt the thread at any instruction, also in the code of local calls. */
static void interrupted(void)
{
	struct itimerval often = { { 0, 1000 }, { 0, 1000 } }, never = { 0 };
	pid_t pid = getpid();
	uint32_t word = 1;
	double until;

	signal(SIGALRM, count);
	setitimer(ITIMER_REAL, &often, NULL);
	for (until = seconds_of(CLOCK_MONOTONIC) + 0.5; seconds_of(CLOCK_MONOTONIC) < until;) {
		long result = futex(&word, FUTEX_WAIT_PRIVATE, 2);

		EXPECT(syscall(SYS_getpid) == pid, "another process");
		EXPECT(result == -EAGAIN, "wait: %ld", result);
	}
	setitimer(ITIMER_REAL, &never, NULL);
	EXPECT(signals > 5, "%d signals", signals);
	/* No thread wakes this wait, so the signal must end it. */
	alarm(1);
	siginterrupt(SIGALRM, 1);
	EXPECT(futex(&word, FUTEX_WAIT_PRIVATE, 1) == -EINTR, "a signal does not end the wait");
}

/* rt_sigprocmask() without glibc. @bytes is the size of a signal set. */
static long mask(int how, const uint64_t *set, uint64_t *old, size_t bytes)
{
	return syscall(SYS_rt_sigprocmask, how, set, old, bytes) < 0 ? -errno : 0;
}

#define BIT(signal) (1UL << ((signal) - 1))

static void masks(void)
{
	void *gone = mmap(NULL, 4096, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	uint64_t few = BIT(SIGUSR1) | BIT(SIGKILL) | BIT(SIGSTOP), one = BIT(SIGUSR2), old = 5;
	int turn;

	munmap(gone, 4096);
	/* Linux answers the first call, and the thread itself the following ones. */
	for (turn = 0; turn < 3; turn++) {
		EXPECT(!mask(SIG_SETMASK, &few, NULL, 8), "set");
		EXPECT(!mask(SIG_BLOCK, &one, &old, 8) && old == BIT(SIGUSR1), "was %lx", old);
		EXPECT(!mask(SIG_UNBLOCK, &few, &old, 8) &&
		       old == (BIT(SIGUSR1) | BIT(SIGUSR2)), "was %lx, then", old);
		/* The new set and the old one have the same address. */
		old = few;
		EXPECT(!mask(SIG_SETMASK, &old, &old, 8) && old == one, "was %lx at last", old);
		EXPECT(!mask(99, NULL, &old, 8) && old == BIT(SIGUSR1), "is %lx", old);
		EXPECT(mask(3, &one, NULL, 8) == -EINVAL, "a way that is not there");
		EXPECT(mask(SIG_BLOCK, &one, NULL, 16) == -EINVAL, "another size");
		EXPECT(mask(SIG_SETMASK, gone, NULL, 8) == -EFAULT, "reads where nothing is");
		EXPECT(!mask(SIG_SETMASK, NULL, &old, 8) && old == BIT(SIGUSR1),
		       "changed to %lx by a call that failed", old);
		EXPECT(mask(SIG_BLOCK, &one, gone, 8) == -EFAULT, "writes where nothing is");
	}
	old = 0;
	mask(SIG_SETMASK, &old, NULL, 8);
}

static volatile sig_atomic_t blocked, taken, sent;

static void take(int number)
{
	EXPECT(!blocked, "a blocked signal came");
	taken++;
}

static void *send(void *to)
{
	int i;

	for (i = 0; i < ROUNDS / 4; i++) {
		pthread_kill(*(pthread_t *)to, SIGUSR1);
		sent = i + 1;
		while (taken <= i)
			usleep(20);
		usleep(i % 7 * 50);
	}
	sent = -1;
	return NULL;
}

/* Blocked signals wait. They must be handled before the call that unblocks them returns. */
static void masked(void)
{
	uint64_t usr1 = BIT(SIGUSR1);
	pthread_t self = pthread_self(), other;
	int known;

	signal(SIGUSR1, take);
	pthread_create(&other, NULL, send, &self);
	while (sent >= 0) {
		mask(SIG_BLOCK, &usr1, NULL, 8);
		blocked = 1;
		for (known = 0; known < 300; known++)
			__builtin_ia32_pause();
		known = sent;
		blocked = 0;
		mask(SIG_UNBLOCK, &usr1, NULL, 8);
		EXPECT(known < 0 || taken >= known, "%d signals of %d", taken, known);
	}
	pthread_join(other, NULL);
}

static volatile int stage;
static volatile pid_t blocker;

/* Changes its mask locally and then computes, so Linux must ask for the last mask. */
static void *computes(void *which)
{
	uint64_t usr2 = BIT(SIGUSR2);
	int turn;

	for (turn = 0; turn < 3; turn++)
		mask(which ? SIG_UNBLOCK : SIG_BLOCK, &usr2, NULL, 8);
	if (!which)
		blocker = gettid();
	__atomic_add_fetch(&stage, 1, __ATOMIC_RELEASE);
	while (stage < 3)
		;
	return NULL;
}

static volatile pthread_t taker;

static void note_taker(int number)
{
	taker = pthread_self();
}

/* A signal for the process must go to the thread that does not block it. /proc shows the masks. */
static void for_whom(void)
{
	uint64_t usr2 = BIT(SIGUSR2), shown = 0;
	pthread_t blocks, takes;
	char path[64], line[128];
	double until;
	FILE *status;

	signal(SIGUSR2, note_taker);
	mask(SIG_BLOCK, &usr2, NULL, 8);
	pthread_create(&blocks, NULL, computes, NULL);
	pthread_create(&takes, NULL, computes, "");
	while (stage < 2)
		usleep(1000);
	kill(getpid(), SIGUSR2);
	for (until = seconds_of(CLOCK_MONOTONIC) + 10; !taker && seconds_of(CLOCK_MONOTONIC) < until;)
		usleep(1000);
	EXPECT(pthread_equal(taker, takes), "the signal came to %lx", taker);

	snprintf(path, sizeof(path), "/proc/self/task/%d/status", blocker);
	status = fopen(path, "r");
	while (status && fgets(line, sizeof(line), status))
		sscanf(line, "SigBlk: %lx", &shown);
	EXPECT(shown == usr2, "/proc says %lx", shown);
	fclose(status);
	stage = 3;
	pthread_join(blocks, NULL);
	pthread_join(takes, NULL);
	mask(SIG_UNBLOCK, &usr2, NULL, 8);
}

/* A tracer that attaches during the calls must see each later one. */
static void traced(void)
{
	struct user_regs_struct regs;
	volatile int *is_calling = mmap(NULL, sizeof(int), PROT_READ | PROT_WRITE,
					MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	int status, seen = 0, i;
	pid_t pid = fork();

	if (!pid)
		for (*is_calling = 1;;)
			syscall(SYS_gettid);
	/* The C library's fork() calls set_robust_list() in the child, which may start late. */
	while (!*is_calling)
		usleep(1000);
	usleep(20000);
	ptrace(PTRACE_SEIZE, pid, 0, PTRACE_O_TRACESYSGOOD);
	ptrace(PTRACE_INTERRUPT, pid, 0, 0);
	waitpid(pid, &status, 0);
	for (i = 0; i < 20; i++) {
		ptrace(PTRACE_SYSCALL, pid, 0, 0);
		waitpid(pid, &status, 0);
		ptrace(PTRACE_GETREGS, pid, 0, &regs);
		seen += WIFSTOPPED(status) && WSTOPSIG(status) == (SIGTRAP | 0x80) &&
			regs.orig_rax == SYS_gettid;
	}
	EXPECT(seen == 20, "%d of 20 stops were those of the call", seen);
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
}

static int denied_call;
static uint32_t filtered;

static void *calls_for_ever(void *unused)
{
	while (syscall(denied_call) > 0)
		;
	__atomic_store_n(&filtered, errno, __ATOMIC_RELEASE);
	return NULL;
}

/* A new seccomp filter for all threads must also apply to a thread that makes local calls. */
static void denied(int call, unsigned int flags)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EDOM),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog program = { sizeof(code) / sizeof(code[0]), code };
	pthread_t other;
	long result;

	denied_call = call;
	filtered = 0;
	pthread_create(&other, NULL, calls_for_ever, NULL);
	usleep(20000);
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
			 SECCOMP_FILTER_FLAG_TSYNC | flags, &program);
	EXPECT(result >= 0, "seccomp: %ld, errno %d", result, errno);
	result = syscall(call);
	EXPECT(result == -1 && errno == EDOM, "the filter is not asked: %ld", result);
	pthread_join(other, NULL);
	EXPECT(filtered == EDOM, "the other thread got %d", filtered);
}

int main(void)
{
	registers();
	errors();
	ping_pong();
	interrupted();
	masks();
	masked();
	for_whom();
	traced();
	denied(SYS_gettid, 0);
	/* With these flags, seccomp() returns a file descriptor instead of 0. */
	denied(SYS_getpid, SECCOMP_FILTER_FLAG_TSYNC_ESRCH | SECCOMP_FILTER_FLAG_NEW_LISTENER);
	return wrong;
}
