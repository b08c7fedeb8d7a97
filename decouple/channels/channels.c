/*
 * libdecouple-channels.so: read() and write() of pipes and Unix sockets without Linux. SPDX-License-Identifier: MIT OR Apache-2.0
 *
 * A reader whose pipe is empty polls a shared page for a while. A writer offers its bytes there, and waits until the reader has
 * taken them. Otherwise both make their system calls. So no byte stays outside of Linux's buffer, and poll(), fork() and exec()
 * need not know of channels. This file replaces functions of the C library, and block.c gets the calls from inside it.
 *
 * The library is in C, because a thread may be cancelled in read(), and that unwinds through these functions.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <x86intrin.h>
#include "../../linux-guest-patches/files/include/uapi/linux/decouple.h"
#include "channels.h"

enum {
	DESCRIPTORS = 1024,
	/* A channel costs some system calls, which a descriptor that is seldom used would not earn. */
	CALLS_BEFORE = 8,
	/* A descriptor without a channel tries again after so many calls: its reader may be decoupled by then. */
	CALLS_BETWEEN = 4096,
	/* After each wait in vain a reader does twice as many reads by Linux, up to so many. */
	MOST_LEFT_OUT = 16,
	/* In ticks of the TSC. A reader outwaits the wake-up of a writer that has slept in Linux. */
	READER_PATIENCE = 20000000,
	WRITER_PATIENCE = 500000,
};

/* Values of page.offer. Any other value is an offer: its number in the upper half, and its length in the lower one. */
enum { FREE, FILLING, TAKING };

/* The shared page. Its other users may be wrong, so no value of it is trusted as an address or a size. */
struct page {
	_Atomic uint32_t news; /* the driver counts here the changes of Linux's buffer */
	_Atomic uint32_t is_awaited; /* a reader polls, or will do so soon */
	_Atomic uint64_t offer;
	uint32_t offers; /* belongs to the writer that has set FILLING */
	_Alignas(64) char bytes[4096 - 64];
};

/* One direction of a descriptor. */
struct end {
	atomic_flag is_in_use; /* by a thread, or by the code that a signal has interrupted */
	atomic_bool is_closed;
	struct page *_Atomic page;
	unsigned calls;
	/* A reader's: Linux's buffer was empty when the page had this count of news. */
	bool is_empty;
	uint32_t news;
	unsigned to_leave_out, left_out;
};

static struct end readers[DESCRIPTORS], writers[DESCRIPTORS];

/* Checkpointers wrap dlsym(), and RTLD_NEXT would then mean "behind the wrapper", which can be this library again. */
static void *next_function(const char *name)
{
	__typeof__(dlsym) *own_dlsym = dlvsym(RTLD_DEFAULT, "dlsym", "GLIBC_2.2.5");
	/* A tail call would make the caller's library the one that asks. */
	void *volatile found = (own_dlsym ?: dlsym)(RTLD_NEXT, name);

	return found;
}

/* The C library's function of a name. */
#define REAL(name) \
	({ \
		static _Atomic(__typeof__(name) *) found; \
		found ? found : (found = (__typeof__(name) *)next_function(#name)); \
	})

/* dlsym() must not be called in a signal's handler. */
__attribute__((constructor)) static void find_functions(void);

/* Only a thread that has a core of its own may poll. */
static bool is_decoupled(void)
{
	char path[64], threads[64] = "";
	int file, tid = 0, end = 0;

	/* With siblings the preload library's function names Linux's CPU, and the C library's the compute core. */
	snprintf(path, sizeof path, "/sys/kernel/decouple/core%d/threads", REAL(sched_getcpu)());
	file = syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
	syscall(SYS_read, file, threads, sizeof threads - 1);
	syscall(SYS_close, file);
	/* The file has a line for each thread. */
	return sscanf(threads, "%*d %d %*s %n", &tid, &end) == 1 && tid == gettid() && !threads[end];
}

/* Returns the page of a descriptor, or NULL if it has none, as a file has not. The calls here cannot cancel a thread. */
static struct page *open_page(int fd, bool reads)
{
	struct epoll_event event = {.events = EPOLLIN | EPOLLET};
	struct decouple_channel request = {fd, reads ? epoll_create1(EPOLL_CLOEXEC) : -1, DECOUPLE_CHANNEL_LOOSE};
	int device = syscall(SYS_openat, AT_FDCWD, "/dev/decouple", O_RDWR | O_CLOEXEC), channel = -1;
	/* O_DIRECT makes a pipe one of packets. A reader with O_NONBLOCK does not want to wait. */
	bool suits = !(fcntl(fd, F_GETFL) & (O_DIRECT | (reads ? O_NONBLOCK : 0)));
	void *page;

	if (suits && (!reads || !epoll_ctl(request.epoll, EPOLL_CTL_ADD, fd, &event))) {
		channel = ioctl(device, DECOUPLE_CHANNEL, &request);
		/* Boot mode lacks the flag. */
		request.flags = 0;
		if (channel < 0 && errno == EINVAL)
			channel = ioctl(device, DECOUPLE_CHANNEL, &request);
	}
	page = mmap(NULL, sizeof(struct page), PROT_READ | PROT_WRITE, MAP_SHARED, channel, 0);
	syscall(SYS_close, channel);
	syscall(SYS_close, device);
	syscall(SYS_close, request.epoll);
	return page == MAP_FAILED ? NULL : page;
}

static void release(struct end *end)
{
	atomic_flag_clear_explicit(&end->is_in_use, memory_order_release);
}

static void reset(struct end *end)
{
	if (end->page)
		munmap(end->page, sizeof *end->page);
	end->page = NULL;
	end->is_empty = false;
	end->calls = end->to_leave_out = end->left_out = 0;
}

/* Returns the end of a descriptor, which the caller must release; or NULL if the call is for Linux. */
static struct end *acquire(struct end *ends, int fd)
{
	struct end *end = (unsigned)fd < DESCRIPTORS ? &ends[fd] : NULL;

	if (!end || atomic_flag_test_and_set_explicit(&end->is_in_use, memory_order_acquire))
		return NULL;
	if (end->is_closed && atomic_exchange(&end->is_closed, false))
		reset(end);
	if (!end->page && end->calls++ % CALLS_BETWEEN == CALLS_BEFORE) {
		int error = errno;

		if (ends == writers || is_decoupled())
			end->page = open_page(fd, ends == readers);
		errno = error;
	}
	if (end->page)
		return end;
	release(end);
	return NULL;
}

/* Whether Linux's buffer has neither bytes nor an end. Linux is asked only after news. */
static bool is_empty(struct end *end, int fd)
{
	struct pollfd ask = {.fd = fd, .events = POLLIN};
	uint32_t news = end->page->news;
	int error = errno;

	/* The module is unloaded, so the count tells nothing any more. */
	if (news >> 31)
		return false;
	if (!end->is_empty || news != end->news) {
		end->is_empty = syscall(SYS_poll, &ask, 1, 0) == 0;
		end->news = news;
		errno = error;
	}
	return end->is_empty;
}

/* Polls for an offer, and takes it. Returns its length, or 0. */
static size_t take(struct end *end, void *into, size_t room)
{
	struct page *page = end->page;
	uint64_t begin = __rdtsc();

	page->is_awaited = 1;
	do {
		uint64_t offer = page->offer;
		size_t length = (uint32_t)offer;

		/* The count is read after the offer: bytes that the writer has sent through Linux before it come first. */
		if (page->news != end->news || (offer > TAKING && (length > room || length > sizeof page->bytes)))
			break;
		if (offer > TAKING && length && atomic_compare_exchange_strong(&page->offer, &offer, TAKING)) {
			memcpy(into, page->bytes, length);
			atomic_store_explicit(&page->offer, FREE, memory_order_release);
			return length;
		}
		_mm_pause();
	} while (__rdtsc() - begin < READER_PATIENCE);
	return 0;
}

/* Returns the bytes that have come through the channel, or 0. */
static size_t receive(struct end *end, int fd, void *into, size_t room)
{
	size_t length = 0;

	if (end->left_out < end->to_leave_out)
		return 0;
	if (is_empty(end, fd))
		length = take(end, into, room);
	end->left_out = 0;
	if (length) {
		end->to_leave_out = 0;
	} else {
		end->page->is_awaited = 0;
		end->to_leave_out = end->to_leave_out < MOST_LEFT_OUT / 2 ? 2 * end->to_leave_out + 1 : MOST_LEFT_OUT;
	}
	return length;
}

/* Called after a read by Linux. If the next read will poll, the writer must know that now: its bytes may come first. */
static void expect_more(struct end *end, int fd)
{
	if (++end->left_out >= end->to_leave_out)
		end->page->is_awaited = is_empty(end, fd);
}

/* Offers bytes to the reader. Returns whether it has taken them. */
static bool hand_over(struct page *page, const void *bytes, size_t length)
{
	uint64_t offer = FREE, begin;

	if (!page->is_awaited || !atomic_compare_exchange_strong(&page->offer, &offer, FILLING))
		return false;
	memcpy(page->bytes, bytes, length);
	offer = (uint64_t)(++page->offers | 1u << 31) << 32 | length;
	atomic_store_explicit(&page->offer, offer, memory_order_release);
	for (begin = __rdtsc(); page->offer == offer; _mm_pause()) {
		if (page->is_awaited && __rdtsc() - begin < WRITER_PATIENCE)
			continue;
		page->is_awaited = 0;
		return !atomic_compare_exchange_strong(&page->offer, &offer, FREE);
	}
	return true;
}

size_t try_read(int fd, void *into, size_t room)
{
	struct end *end = room && into ? acquire(readers, fd) : NULL;
	size_t length = 0;

	if (end) {
		length = receive(end, fd, into, room);
		release(end);
	}
	return length;
}

bool reads_by_channel(int fd)
{
	return (unsigned)fd < DESCRIPTORS && readers[fd].page;
}

void note_read_by_linux(int fd)
{
	struct end *end = reads_by_channel(fd) ? acquire(readers, fd) : NULL;

	if (end) {
		expect_more(end, fd);
		release(end);
	}
}

size_t try_write(int fd, const void *bytes, size_t length)
{
	struct end *end = length && length <= sizeof writers->page->bytes && bytes ? acquire(writers, fd) : NULL;
	bool is_taken = false;

	if (end) {
		is_taken = hand_over(end->page, bytes, length);
		release(end);
	}
	return is_taken ? length : 0;
}

PER_THREAD bool has_tried;

ssize_t read(int fd, void *into, size_t room)
{
	ssize_t length = try_read(fd, into, room);

	if (length)
		return length;
	/* The end is not held meanwhile, because the thread may never return from here. */
	has_tried = true;
	length = REAL(read)(fd, into, room);
	has_tried = false;
	if (length > 0)
		note_read_by_linux(fd);
	return length;
}

ssize_t write(int fd, const void *bytes, size_t length)
{
	ssize_t written = try_write(fd, bytes, length);

	if (written)
		return written;
	has_tried = true;
	written = REAL(write)(fd, bytes, length);
	has_tried = false;
	return written;
}

/* Programs that were compiled with _FORTIFY_SOURCE call this in place of read(). */
ssize_t __read_chk(int fd, void *into, size_t room, size_t size);
ssize_t __read_chk(int fd, void *into, size_t room, size_t size)
{
	return room > size ? REAL(__read_chk)(fd, into, room, size) : read(fd, into, room);
}

/* ---- A descriptor's number may soon be that of another file. */

void forget(unsigned first, unsigned last)
{
	for (unsigned fd = first; fd <= last && fd < DESCRIPTORS; fd++)
		readers[fd].is_closed = writers[fd].is_closed = true;
}

int close(int fd)
{
	forget(fd, fd);
	return REAL(close)(fd);
}

int dup2(int from, int to)
{
	forget(to, to);
	return REAL(dup2)(from, to);
}

int dup3(int from, int to, int flags)
{
	forget(to, to);
	return REAL(dup3)(from, to, flags);
}

int close_range(unsigned first, unsigned last, int flags)
{
	forget(first, last);
	return REAL(close_range)(first, last, flags);
}

void closefrom(int first)
{
	forget(first < 0 ? 0 : first, UINT_MAX);
	REAL(closefrom)(first);
}

static void forget_stream(FILE *stream)
{
	int error = errno, fd = fileno(stream);

	forget(fd, fd);
	errno = error;
}

int fclose(FILE *stream)
{
	forget_stream(stream);
	return REAL(fclose)(stream);
}

int pclose(FILE *stream)
{
	forget_stream(stream);
	return REAL(pclose)(stream);
}

FILE *freopen(const char *path, const char *mode, FILE *stream)
{
	forget_stream(stream);
	return REAL(freopen)(path, mode, stream);
}

FILE *freopen64(const char *path, const char *mode, FILE *stream)
{
	forget_stream(stream);
	return REAL(freopen64)(path, mode, stream);
}

/* Calls that fail, or do nothing, look up the functions that a signal's handler may call. */
static void find_functions(void)
{
	int error = errno;

	(void)!read(-1, NULL, 0);
	(void)!write(-1, NULL, 0);
	close(-1);
	dup2(-1, -1);
	REAL(sched_getcpu)();
	errno = error;
}
