// SPDX-License-Identifier: MIT OR Apache-2.0
/*
 * Makes noise of a known size until it is killed.
 *   plant        computes for 200 us every 10 ms
 *   plant FILE   reads a block of FILE from its disk every 500 us: one interrupt each
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

static int64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000000 + now.tv_nsec;
}

static void compute(void)
{
	int64_t end = now_ns() + 200000;

	while (now_ns() < end)
		;
}

int main(int argc, char **argv)
{
	static _Alignas(4096) char block[4096];
	struct timespec period = { .tv_nsec = argc > 1 ? 500000 : 10000000 };
	int file = argc > 1 ? open(argv[1], O_RDONLY | O_DIRECT) : 0;
	int timer = timerfd_create(CLOCK_MONOTONIC, 0);
	uint64_t expired;

	if (file < 0)
		err(1, "%s", argv[1]);
	if (timerfd_settime(timer, 0, &(struct itimerspec){ period, period }, NULL))
		err(1, "timer");
	while (read(timer, &expired, sizeof(expired)) > 0) {
		if (argc == 1)
			compute();
		else if (pread(file, block, sizeof(block), 0) < 0)
			err(1, "%s", argv[1]);
	}
	err(1, "timer");
}
