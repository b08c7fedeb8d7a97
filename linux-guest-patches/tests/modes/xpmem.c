// SPDX-License-Identifier: GPL-2.0
/* /dev/xpmem: a process maps memory of another one, as long as the owner has it. */
#include "modes.h"
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <linux/xpmem.h>

#define PAGE	4096L
#define SIZE	(64 * PAGE)
/* Index of a word behind the first page */
#define COUNTER	(PAGE / 8 + 5)
/* Size of the address range below other mappings, in which the kernel places new ones. */
#define BELOW	(1L << 40)

/* The two processes synchronize by this number of the last step that was done. */
static volatile int *step;

static void done(int number)
{
	*step = number;
}

static void await(int number)
{
	for (int i = 0; i < 60000 && *step < number; i++)
		usleep(1000);
	if (*step < number) {
		printf("step %d never came\n", number);
		exit(1);
	}
}

static int open_device(void)
{
	int fd = open("/dev/xpmem", O_RDWR | O_CLOEXEC);

	EXPECT(fd >= 0, "/dev/xpmem: %s", strerror(errno));
	return fd;
}

/* Makes a segment. Returns its number, or the negative errno. */
static long make(int fd, void *address, unsigned long size, int mode)
{
	struct xpmem_make request = {
		.address = (long)address, .size = size,
		.permit_type = XPMEM_BY_MODE, .permit_value = mode,
	};

	return ioctl(fd, XPMEM_MAKE, &request) ? -errno : request.segment;
}

static long get(int fd, long segment, int flags)
{
	struct xpmem_get request = {
		.segment = segment, .flags = flags, .permit_type = XPMEM_BY_MODE
	};

	return ioctl(fd, XPMEM_GET, &request) ? -errno : request.permit;
}

static long attach(int fd, long permit, long offset, unsigned long size)
{
	struct xpmem_attach request = { .permit = permit, .offset = offset, .size = size };

	return ioctl(fd, XPMEM_ATTACH, &request) ? -errno : (long)request.address;
}

static int end(int fd, unsigned long request, long number)
{
	return ioctl(fd, request, &number) ? -errno : 0;
}

static sigjmp_buf back;

static void handler(int sig)
{
	siglongjmp(back, sig);
}

/* Accesses a word. Returns the signal that this causes, or 0. */
static int touch(volatile long *word, bool write)
{
	int sig = sigsetjmp(back, 1);

	if (sig)
		return sig;
	if (write)
		*word = 1;
	else
		(void)*word;
	return 0;
}

static void *memory(void *at)
{
	return mmap(at, SIZE, PROT_READ | PROT_WRITE,
		    MAP_PRIVATE | MAP_ANONYMOUS | (at ? MAP_FIXED : 0), -1, 0);
}

/* The owner: changes its memory while the other process has it mapped. */
static int owner(long *mem, int fd, volatile long *segment)
{
	pid_t child;

	for (long i = 0; i < SIZE / 8; i++)
		mem[i] = i;
	*segment = make(fd, mem, SIZE, 0600);
	done(1);

	await(2);
	EXPECT(mem[9] == 99, "what the other wrote is %ld here", mem[9]);
	EXPECT(mem[COUNTER] == COUNTER + 1, "what the other counted is %ld here", mem[COUNTER]);
	mem[10] = 100;
	/* After a fork the pages are shared with the child, so the next write makes a copy. */
	child = fork();
	if (!child) {
		await(4);
		_exit(mem[11] == 11 && mem[12] == 12 ? 0 : 1);
	}
	mem[11] = 111;
	done(3);

	await(4);
	EXPECT(mem[12] == 122, "after fork() the other's word is %ld here", mem[12]);
	int status;
	waitpid(child, &status, 0);
	EXPECT(!status, "the child's memory was changed: status %x", status);
	munmap(mem, SIZE);
	done(5);

	await(6);
	memory(mem);
	mem[1] = 7;
	done(7);

	await(8);
	EXPECT(!end(fd, XPMEM_REMOVE, *segment), "remove: %s", strerror(errno));
	EXPECT(end(fd, XPMEM_REMOVE, *segment) == -EINVAL, "it was removed twice");
	done(9);
	await(10);
	*segment = make(fd, mem, SIZE, 0600);
	done(11);
	await(12);
	return wrong;
}

static void shared(void)
{
	volatile long *segment = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	long *mem = memory(NULL), permit, at;
	int fd, status, own;
	volatile long *there;
	pid_t pid;

	step = (int *)(segment + 8);
	pid = fork();
	if (!pid) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		exit(owner(mem, open_device(), segment));
	}
	fd = open_device();
	await(1);
	EXPECT(*segment > 0, "make: %s", strerror(-*segment));
	permit = get(fd, *segment, XPMEM_WRITE);
	EXPECT(permit > 0, "get: %s", strerror(-permit));
	at = attach(fd, permit, PAGE, SIZE - PAGE);
	EXPECT(at > 0, "attach: %s", strerror(-at));
	if (wrong)
		exit(1);
	there = (long *)(at - PAGE);
	for (long i = PAGE / 8; i < SIZE / 8; i++)
		if (there[i] != i) {
			EXPECT(0, "word %ld is %ld", i, there[i]);
			break;
		}
	/* A single instruction reads and writes a page that was only read so far. */
	asm volatile("incq %0" : "+m" (there[COUNTER]));
	at = attach(fd, permit, 0, PAGE);
	EXPECT(remap_file_pages((void *)at, PAGE, 0, SIZE / PAGE, 0), "a page behind the segment was mapped");
	at = attach(fd, permit, 0, PAGE);
	there = (long *)at;
	there[9] = 99;
	done(2);

	await(3);
	EXPECT(there[10] == 100 && there[11] == 111, "the owner's words are %ld and %ld", there[10], there[11]);
	there[12] = 122;
	done(4);

	await(5);
	EXPECT(touch(there, false) == SIGBUS, "what the owner has unmapped is there");
	done(6);
	await(7);
	EXPECT(there[1] == 7, "its new memory at that place is not: %ld", there[1]);
	done(8);

	await(9);
	EXPECT(touch(there, false) == SIGBUS, "a removed segment is there");
	EXPECT(get(fd, *segment, XPMEM_READ) == -EINVAL, "and can be had");
	EXPECT(attach(fd, permit, 0, PAGE) == -ESRCH, "and attached by an old permit");
	done(10);

	await(11);
	permit = get(fd, *segment, XPMEM_READ);
	at = attach(fd, permit, 0, SIZE);
	EXPECT(at > 0 && !touch((long *)at, false), "a segment cannot be read");
	EXPECT(touch((long *)at, true) == SIGSEGV, "a permit to read was one to write");
	EXPECT(mprotect((void *)at, SIZE, PROT_READ | PROT_WRITE), "and became one");
	own = open_device();
	EXPECT(attach(own, permit, 0, PAGE) == -EINVAL, "a permit was used by another open file");
	EXPECT(attach(fd, permit + 1000, 0, PAGE) == -EINVAL, "a forged permit was good");
	EXPECT(attach(fd, *segment, 0, PAGE) == -EINVAL, "a segment was a permit");
	EXPECT(get(fd, *segment, 0) > 0 && get(fd, *segment, 3) == -EINVAL,
	       "flags 0 read, and 3 are wrong");
	EXPECT(get(fd, permit, XPMEM_READ) == -EINVAL, "a permit was a segment");
	EXPECT(attach(fd, permit, PAGE, SIZE) == -EINVAL, "more than the segment was attached");
	close(own);
	if (!fork()) {
		EXPECT(get(fd, *segment, XPMEM_READ) == -XPMEM_OTHER_PROCESS, "an inherited file was good");
		EXPECT(touch((long *)at, false) == SIGSEGV, "a child inherited what was attached");
		own = open_device();
		EXPECT(!setuid(65534) && get(own, *segment, XPMEM_READ) == -EACCES, "another user got it");
		_exit(wrong);
	}
	wait(&status);
	EXPECT(!status, "the child failed");

	done(12);
	waitpid(pid, &status, 0);
	EXPECT(!status, "the owner failed: status %x", status);
	EXPECT(touch((long *)at, false) == SIGBUS, "memory of a dead process is there");
	EXPECT(attach(fd, permit, 0, PAGE) == -ESRCH, "and can be attached");
	EXPECT(!end(fd, XPMEM_RELEASE, permit), "release: %s", strerror(errno));
	EXPECT(touch((long *)at, false) == SIGSEGV, "what a permit attached is there after its release");
	EXPECT(!end(fd, XPMEM_DETACH, at), "a second detach: %s", strerror(errno));
	close(fd);
}

/* Two processes attach all of each other's memory, including the attached parts. */
static void circle(void)
{
	volatile long *segments = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	long *mem = memory(NULL);
	pid_t pid = fork();
	int self = !pid, fd = open_device(), status;
	long at;

	mem[0] = 5 + self;
	segments[self] = make(fd, NULL, ~0UL, 0600);
	while (!segments[!self])
		usleep(1000);
	at = attach(fd, get(fd, segments[!self], XPMEM_WRITE), (long)mem - BELOW, BELOW + SIZE);
	EXPECT(at > 0, "attach: %s", strerror(-at));
	EXPECT(*(long *)(at + BELOW) == 5 + !self, "the other's memory is not there");
	segments[2 + self] = 1;
	while (!segments[2 + !self])
		usleep(1000);
	munmap(mem, SIZE);
	if (!pid)
		_exit(wrong);
	waitpid(pid, &status, 0);
	EXPECT(!status, "the other failed: status %x", status);
	close(fd);
}

static long faults(void)
{
	struct rusage usage;

	getrusage(RUSAGE_THREAD, &usage);
	return usage.ru_minflt;
}

/* A fault maps the neighbours on both sides, and does without those that the owner lacks. */
static void neighbours(void)
{
	char *mem = memory(NULL), *there;
	int fd = open_device();
	long before;

	memset(mem, 3, SIZE);
	for (long page = 0; page < 32; page += 4) {
		munmap(mem + (page + 1) * PAGE, PAGE);
		mprotect(mem + (page + 3) * PAGE, PAGE, PROT_READ);
	}
	/* The holes must not get the attachment, which is longer. */
	there = (char *)attach(fd, get(fd, make(fd, mem, SIZE, 0600), XPMEM_WRITE), 0, SIZE);
	EXPECT((long)there > 0, "attach: %s", strerror(-(long)there));
	before = faults();
	for (long page = 63; page >= 32; page--)
		EXPECT(*(volatile char *)(there + page * PAGE) == 3, "page %ld differs", page);
	before = faults() - before;
	EXPECT(before < 24, "32 pages that were read backwards took %ld faults", before);
	for (long page = 63; page >= 32; page--)
		EXPECT(!touch((long *)(there + page * PAGE), true) && mem[page * PAGE] == 1, "page %ld", page);
	for (long page = 31; page >= 0; page--) {
		long *word = (long *)(there + page * PAGE);

		EXPECT(touch(word, false) == (page % 4 == 1 ? SIGBUS : 0), "a read of page %ld", page);
		EXPECT(touch(word, true) == (page % 2 ? SIGBUS : 0), "a write to page %ld", page);
		EXPECT(page % 2 || mem[page * PAGE] == 1, "the write to page %ld is lost", page);
	}
	close(fd);
}

static void sparse(void)
{
	char *mem = mmap(NULL, 64 * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	int fd = open_device(), count = 0;
	char *there = (char *)attach(fd, get(fd, make(fd, mem, 64 * PAGE, 0600), XPMEM_WRITE), 0, 64 * PAGE);
	unsigned char is_there[64];

	EXPECT(!touch((long *)(there + 8 * PAGE), true) && !touch((long *)(there + 40 * PAGE), false), "no access");
	mincore(mem, 64 * PAGE, is_there);
	for (int page = 0; page < 64; page++)
		count += is_there[page] & 1;
	EXPECT(count == 2, "accesses to two pages have given the owner %d", count);
	close(fd);
}

int main(void)
{
	struct sigaction action = { .sa_handler = handler };

	sigaction(SIGBUS, &action, NULL);
	sigaction(SIGSEGV, &action, NULL);
	shared();
	circle();
	neighbours();
	sparse();
	return wrong;
}
