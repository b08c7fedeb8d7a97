// SPDX-License-Identifier: GPL-2.0
/*
 * A compute core answers futex wakes that wake nobody (futex.c), and loses no other wake. Core 1
 * must be a free compute core. Prints TAP.
 */
#include "../decouple-tests.h"
#include <linux/futex.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/syscall.h>

#define CORE	1
#define WAKES	1000
#define ROUNDS	200

static atomic_int word, other_word, many[12], rounds;
static int device;

static long wake(void)
{
	return syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1);
}

static long forwarded(void)
{
	FILE *file = fopen("/sys/kernel/decouple/core1/syscalls", "r");
	long count;

	if (!file || fscanf(file, "%ld", &count) != 1)
		exit(1);
	fclose(file);
	return count;
}

/* The module must first switch its probe on. */
static bool wakes_are_local(atomic_int *futexes, int count)
{
	for (int tries = 0; tries < 100; tries++) {
		long before = forwarded();

		for (int i = 0; i < WAKES; i++)
			if (syscall(SYS_futex, &futexes[i % count], FUTEX_WAKE_PRIVATE, 1))
				return false;
		if (forwarded() - before < WAKES / 10)
			return true;
		usleep(200000);
	}
	return false;
}

/* The futex never changes, so only a wake that reaches Linux ends a wait. */
static void *wait_often(void *is_vector)
{
	struct futex_waitv vector = { .uaddr = (long)&word, .flags = FUTEX_32 | FUTEX_PRIVATE_FLAG };

	for (; rounds < ROUNDS; rounds++) {
		usleep(rounds % 20 * 200);
		if (is_vector)
			syscall(SYS_futex_waitv, &vector, 1, 0, NULL, 0);
		else
			syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, NULL);
	}
	return NULL;
}

static bool loses_no_wake(void *is_vector)
{
	pthread_t waiter;
	int woken = 0;

	rounds = 0;
	pthread_create(&waiter, NULL, wait_often, is_vector);
	while (rounds < ROUNDS)
		woken += wake();
	return !pthread_join(waiter, NULL) && woken == ROUNDS;
}

static void *wait_elsewhere(void *unused)
{
	syscall(SYS_futex, &other_word, FUTEX_WAIT_PRIVATE, 0, NULL);
	return NULL;
}

int main(void)
{
	pthread_t waiter;

	/* A lost wake would hang the test. */
	alarm(240);
	device = open_device();
	check(attach(device, 0, 0, CORE) == CORE, "the thread of the futexes is decoupled");
	check(wakes_are_local(many, 12), "the core answers wakes of twelve futexes in turn");
	check(wakes_are_local(&word, 1), "the core answers wakes of nobody");
	check(syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 1, NULL) == -1 && errno == EAGAIN,
	      "Linux answers other operations on that futex");
	check(loses_no_wake(NULL), "each wait of a thread on Linux is woken");
	check(loses_no_wake(&word), "each futex_waitv is woken");
	pthread_create(&waiter, NULL, wait_elsewhere, NULL);
	check(wakes_are_local(&word, 1), "a wait for another futex does not matter");
	while (!syscall(SYS_futex, &other_word, FUTEX_CMP_REQUEUE_PRIVATE, 0, 1, &word, 0))
		usleep(1000);
	check(wake() == 1, "a requeued thread is woken");
	printf("1..%d\n", tests);
	return failures != 0;
}
