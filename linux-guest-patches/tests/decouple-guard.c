// SPDX-License-Identifier: GPL-2.0
/*
 * Tests that an ordinary user cannot learn secrets, take others' resources or break anything
 * through /dev/decouple and /dev/xpmem. Prints TAP; exits with the number of failures (at most
 * 100).
 *
 * cc -static -O2 -pthread -I../files/include/uapi -o decouple-guard decouple-guard.c
 */
#include "decouple-tests.h"
#include <limits.h>
#include <linux/xpmem.h>

/* Far more cores than any machine has. */
#define NO_CORE		1024
#define NUMBERS		(64 * 1024)

static int set_turns(int fd, int core)
{
	struct decouple_turns request = { .core = core };

	return ioctl(fd, DECOUPLE_TURNS, &request) ? -errno : 0;
}

/* Numbers beyond the table of cores must all give the same error: no memory behind it is read. */
static void test_core_numbers(int fd)
{
	int core, others = 0;

	for (core = NO_CORE; core < NO_CORE + NUMBERS; core++)
		others += attach(fd, 0, 0, core) != -ENODEV;
	check(!others, "to attach to a core that does not exist is ENODEV, whatever its number");
	for (others = 0, core = NO_CORE; core < NO_CORE + NUMBERS; core++)
		others += set_turns(fd, core) != -ENODEV;
	check(!others, "and so are turns there");
	check(attach(fd, 0, 0, INT_MAX) == -ENODEV && set_turns(fd, INT_MAX) == -ENODEV,
	      "also of the largest number");
}

/* Shares a page with all users, as MPI libraries do; returns the segment's number. */
static long long share_page(void)
{
	struct xpmem_make request = {
		.address = (unsigned long)shared_page(), .size = 4096,
		.permit_type = XPMEM_BY_MODE, .permit_value = 0666,
	};
	int fd = open("/dev/xpmem", O_RDWR | O_CLOEXEC);

	return ioctl(fd, XPMEM_MAKE, &request) ? -errno : request.segment;
}

static bool may_get(int fd, long long segment)
{
	struct xpmem_get request = {
		.segment = segment, .flags = XPMEM_WRITE, .permit_type = XPMEM_BY_MODE
	};

	return !ioctl(fd, XPMEM_GET, &request);
}

static void test_segment_numbers(void)
{
	long long first = share_page(), own, number;
	int fd, found = 0, status;
	pid_t pid = fork();

	if (!pid) {
		own = share_page();
		fd = open("/dev/xpmem", O_RDWR | O_CLOEXEC);
		if (own < 0 || !may_get(fd, first))
			_exit(2);
		for (number = own - 1000; number < own + 1000; number++)
			found += number != own && may_get(fd, number);
		_exit(found > 0);
	}
	check(first > 0 && ends(pid, &status) && !status,
	      "who knows one segment's number finds no other's by counting");
}

static void test_stranger(void)
{
	int status;
	pid_t pid;

	set_all_users("0");
	pid = fork();
	if (!pid)
		_exit(setgid(65534) || setuid(65534) || open_device() >= 0 ||
		      open("/dev/xpmem", O_RDWR) >= 0 || errno != EACCES);
	check(ends(pid, &status) && !status, "a user who is not admitted opens neither device");
}

int main(void)
{
	int fd;

	test_stranger();
	set_all_users("1");
	if (setgid(65534) || setuid(65534)) {
		printf("Bail out! cannot become an ordinary user: %s\n", strerror(errno));
		return 1;
	}
	fd = open_device();
	if (fd < 0) {
		printf("Bail out! /dev/decouple: %s\n", strerror(errno));
		return 1;
	}
	test_core_numbers(fd);
	test_segment_numbers();
	printf("1..%d\n# %d failed\n", tests, failures);
	return failures > 100 ? 100 : failures;
}
