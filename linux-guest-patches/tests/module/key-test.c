// SPDX-License-Identifier: GPL-2.0
/*
 * A thread may deny itself protection key 0, under which its rseq area lies (rseq.c). Core 1 must
 * be a free compute core. Prints TAP.
 */
#include "../decouple-tests.h"
#include <sched.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/utsname.h>

#define CORE	1
#define NOWHERE	((void *)64)

static void caught(int number, siginfo_t *info, void *context)
{
	_exit(info->si_code != SEGV_MAPERR || info->si_addr != NOWHERE);
}

static void fault(void)
{
	struct sigaction action = { .sa_sigaction = caught, .sa_flags = SA_SIGINFO };

	sigaction(SIGSEGV, &action, NULL);
	asm volatile("wrpkru; movb $0, (%3)" : : "a" (1), "c" (0), "d" (0), "r" (NOWHERE) : "memory");
}

/* Linux executes this call natively. Afterwards the area must follow the thread again. */
static void call(void)
{
	asm volatile("mov $1, %%eax; xor %%ecx, %%ecx; wrpkru; mov %0, %%eax; syscall;"
		     "xor %%eax, %%eax; xor %%ecx, %%ecx; wrpkru"
		     : : "i" (SYS_prctl), "D" (PR_GET_DUMPABLE), "d" (0)
		     : "rax", "rcx", "r11", "memory");
	_exit(sched_getcpu() != CORE || detach(open_device(), 0, 0) || sched_getcpu() == CORE);
}

/* Linux itself ends such a thread if it preempts it, so one good try is enough. */
static int wait_status(void (*work)(void), bool is_decoupled)
{
	int status = 1;

	for (int tries = 0; tries < 20 && status; tries++) {
		if (!fork()) {
			if (!is_decoupled ||
			    (becomes_idle(CORE) && attach(open_device(), 0, 0, CORE) == CORE))
				work();
			_exit(1);
		}
		wait(&status);
	}
	return status;
}

int main(void)
{
	struct utsname system;

	if (!uname(&system) && atoi(system.release) >= 7) {
		check(true, "protection key 0 # SKIP Linux 7 cannot do without a thread's rseq area");
	} else {
		/* Before 6.12, Linux cannot write a signal frame without the key. */
		if (WTERMSIG(wait_status(fault, false)) == SIGSEGV)
			check(WTERMSIG(wait_status(fault, true)) == SIGSEGV,
			      "without protection key 0 a fault is fatal, as on Linux");
		else
			check(!wait_status(fault, true),
			      "without protection key 0 a fault has its address");
		check(!wait_status(call, true),
		      "without protection key 0 a thread survives a step on Linux");
	}
	printf("1..%d\n", tests);
	return failures != 0;
}
