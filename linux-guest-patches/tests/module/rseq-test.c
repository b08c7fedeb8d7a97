// SPDX-License-Identifier: GPL-2.0
/*
 * Restartable sequences of threads that move between Linux and compute cores. Prints TAP.
 * The cores 1 and 2 must be free compute cores.
 *
 * cc -static -O2 -pthread -I../../files/include/uapi -o rseq-test rseq-test.c
 */
#include "../decouple-tests.h"
#include <pthread.h>
#include <stdalign.h>
#include <stdint.h>
#include <sys/auxv.h>
#include <sys/rseq.h>
#include <sys/syscall.h>

#define CORE	1
#define MOVES	20

/* The headers of Debian 12 have neither mm_cid nor the word that tells whether Linux has it. */
#define FEATURE_SIZE	27

struct area {
	alignas(128) uint32_t cpu_id_start;
	uint32_t cpu_id;
	uint64_t section;
	uint32_t flags, node_id, mm_cid;
};

/* Linux 7 has other rules for areas that are longer than the first 32 bytes. */
enum { SHORT = 32, LONG = sizeof(struct area) };

static __thread volatile struct area area;
static volatile long *restarts;

/* Replaces the C library's area of the calling thread. */
static void take_area(int length)
{
	char *old = (char *)__builtin_thread_pointer() + __rseq_offset;

	/* Linux 6.1 knows one length only. */
	if (!getauxval(FEATURE_SIZE))
		length = SHORT;
	if (syscall(SYS_rseq, old, SHORT, RSEQ_FLAG_UNREGISTER, RSEQ_SIG) ||
	    syscall(SYS_rseq, &area, length, 0, RSEQ_SIG)) {
		perror("rseq");
		_exit(2);
	}
}

/* Reads @word, and stays in a critical section. False if it sees the CPU's number change there. */
static bool restarted(const volatile void *word)
{
	asm goto(".pushsection __rseq_cs, \"aw\"; .balign 32\n"
		 "3: .long 0, 0; .quad 1f, 2f - 1f, 4f; .popsection\n"
		 "leaq 3b(%%rip), %%rax; movq %%rax, %0\n"
		 "1: movl %1, %%eax; cmpl $0, (%2)\n"
		 "5: pause; cmpl %1, %%eax; je 5b\n"
		 "2: jmp 6f\n"
		 ".long %c3\n"
		 "4: jmp %l[again]\n"
		 "6:"
		 : : "m" (area.section), "m" (area.cpu_id), "r" (word), "i" (RSEQ_SIG)
		 : "rax", "memory", "cc" : again);
	return false;
again:
	return true;
}

static void nothing(int signal)
{
}

/* Starts a process that counts its restarts, and ends if it has missed one. */
static pid_t count_restarts(int length)
{
	pid_t pid;

	*restarts = 0;
	pid = fork();
	if (pid) {
		while (!*restarts && !waitpid(pid, NULL, WNOHANG))
			usleep(1000);
		return pid;
	}
	signal(SIGUSR1, nothing);
	take_area(length);
	do
		++*restarts;
	while (restarted(restarts));
	_exit(1);
}

/* Waits for five seconds at most. */
static bool restarts_exceed(long count)
{
	int i;

	for (i = 0; i < 5000 && *restarts <= count; i++)
		usleep(1000);
	return *restarts > count;
}

static bool was_running(pid_t pid)
{
	int status;

	kill(pid, SIGKILL);
	return waitpid(pid, &status, 0) == pid && becomes_idle(CORE) &&
	       WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL;
}

static bool moves_restart(int fd, int length)
{
	pid_t pid = count_restarts(length);
	int i;

	for (i = 0; i < MOVES && attach(fd, pid, pid, CORE) == CORE; i++) {
		usleep(20000);
		if (detach(fd, pid, pid))
			break;
		usleep(20000);
	}
	return was_running(pid) && i == MOVES;
}

static bool signals_restart(int fd, int length)
{
	pid_t pid = count_restarts(length);
	bool good = attach(fd, pid, pid, CORE) == CORE;
	long before;
	int i;

	for (i = 0; i < MOVES && good; i++) {
		usleep(20000);
		before = *restarts;
		good = !kill(pid, SIGUSR1) && restarts_exceed(before);
	}
	return was_running(pid) && good;
}

static void end_well(int signal)
{
	_exit(0);
}

/* Linux must execute the instruction itself, so the section must not restart before it for ever. */
static bool fault_arrives(int fd, int length)
{
	pid_t pid = fork();
	int status;

	if (!pid) {
		signal(SIGSEGV, end_well);
		if (attach(fd, 0, 0, CORE) != CORE)
			_exit(1);
		take_area(length);
		while (area.cpu_id == CORE && restarted(NULL))
			;
		_exit(1);
	}
	return ends(pid, &status) && becomes_idle(CORE) && !status;
}

/* Each thread adds to the counter of its id, as an allocator does. */
static struct { long count, unused[7]; } counters[64];
static volatile long additions[64];
static volatile pid_t adders[64];
static volatile bool stop;

static void *add(void *argument)
{
	long own = (long)argument;

	take_area(LONG);
	for (adders[own] = gettid(); !stop; additions[own]++)
		asm volatile(".pushsection __rseq_cs, \"aw\"; .balign 32\n"
			     "3: .long 0, 0; .quad 1f, 2f - 1f, 4f; .popsection\n"
			     "0: leaq 3b(%%rip), %%rax; movq %%rax, %0\n"
			     "1: movl %1, %%eax; shlq $6, %%rax; movq (%2, %%rax), %%rdx\n"
			     "pause; incq %%rdx; movq %%rdx, (%2, %%rax)\n"
			     "2: jmp 5f\n"
			     ".long %c3\n"
			     "4: jmp 0b\n"
			     "5:"
			     : : "m" (area.section), "m" (area.mm_cid), "r" (counters), "i" (RSEQ_SIG)
			     : "rax", "rdx", "memory", "cc");
	return NULL;
}

static void await_additions(long thread)
{
	for (long before = additions[thread]; additions[thread] < before + 5000;)
		usleep(1000);
}

/* With a thread for each CPU, Linux has given out all ids before each move. */
static bool ids_differ(int fd)
{
	long i, cpus = sysconf(_SC_NPROCESSORS_CONF), lost = 0;
	pthread_t threads[cpus];
	bool has_moved = true;

	for (i = 0; i < cpus; i++) {
		pthread_create(&threads[i], NULL, add, (void *)i);
		await_additions(i);
	}
	for (i = 0; i < 3 * cpus; i++) {
		has_moved &= attach(fd, 0, adders[i % cpus], CORE) == CORE;
		if (i % 3 == 2)
			has_moved &= attach(fd, 0, adders[(i + 1) % cpus], second_core()) > 0;
		await_additions(i % cpus);
		await_additions((i + 2) % cpus);
		detach(fd, 0, adders[i % cpus]);
		detach(fd, 0, adders[(i + 1) % cpus]);
		ioctl(fd, DECOUPLE_GIVE_BACK);
		await_additions(i % cpus);
	}
	stop = true;
	for (i = 0; i < cpus; i++)
		pthread_join(threads[i], NULL);
	for (i = 0; i < cpus; i++)
		lost += additions[i] - counters[i].count;
	return has_moved && !lost;
}

int main(void)
{
	int fd = open_device();

	restarts = shared_page();
	check(moves_restart(fd, SHORT) && moves_restart(fd, LONG),
	      "a critical section restarts when its thread moves to a core or back");
	check(signals_restart(fd, SHORT) && signals_restart(fd, LONG),
	      "a critical section on a core restarts for each signal");
	check(fault_arrives(fd, SHORT) && fault_arrives(fd, LONG),
	      "a thread registers an area on its core, and gets the signal of a fault in a section");
	if (getauxval(FEATURE_SIZE))
		check(ids_differ(fd), "no two threads that run at once have the same concurrency id");
	printf("1..%d\n", tests);
	return failures != 0;
}
