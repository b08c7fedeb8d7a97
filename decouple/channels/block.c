/*
 * Channels as a block. stdio passes a library's read() and write() by, so a compute core hands its system calls to this file.
 * SPDX-License-Identifier: MIT OR Apache-2.0
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "../include/decouple.h"
#include "channels.h"

static const int calls[] = {SYS_read, SYS_write, SYS_close, SYS_dup2};

/* A block does not see the end of a read that it hands to Linux. The thread's next call stands for that end. */
static PER_THREAD int handed_on = -1;

static int answer(const struct decouple_call *call, long *result)
{
	const long *arguments = call->arguments;
	int fd = arguments[call->number == SYS_dup2];

	if (call->number == SYS_close || call->number == SYS_dup2) {
		forget(fd, fd);
		return false;
	}
	if (has_tried)
		return false;
	note_read_by_linux(handed_on);
	if (call->number == SYS_read)
		*result = try_read(fd, (void *)arguments[1], arguments[2]);
	else
		*result = try_write(fd, (void *)arguments[1], arguments[2]);
	handed_on = call->number == SYS_read && !*result ? fd : -1;
	/* glibc 2.41 only notes a cancellation that comes while the thread polls here, and the read would wait on. */
	if (reads_by_channel(handed_on))
		pthread_testcancel();
	return *result != 0;
}

/* Stores the begin and the end of the C library's code. */
static int find_c_library(struct dl_phdr_info *object, size_t size, void *into)
{
	uintptr_t *code = into;

	for (int i = 0; i < object->dlpi_phnum && strstr(object->dlpi_name, "/libc.so."); i++) {
		const ElfW(Phdr) *segment = &object->dlpi_phdr[i];

		if (segment->p_type == PT_LOAD && segment->p_flags & PF_X) {
			code[0] = object->dlpi_addr + segment->p_vaddr;
			code[1] = code[0] + segment->p_memsz;
			return true;
		}
	}
	return false;
}

/* A child has no core at first, so the block would miss the dup2() within daemon() and forkpty(). */
static void forget_standard_streams(void)
{
	forget(STDIN_FILENO, STDERR_FILENO);
}

/* Returns the reason of a failure, or NULL. Only the C library's calls are taken: Go makes its own on a stack of 2 KiB. */
static const char *become_block(void)
{
	/* Only the packages give libdecouple a version, and put it into another folder. */
	void *library = dlopen("$ORIGIN/libdecouple.so", RTLD_NOW) ?: dlopen("libdecouple.so.0", RTLD_NOW);
	__typeof__(decouple_block_within) *set_block = library ? dlsym(library, "decouple_block_within") : NULL;
	uintptr_t code[2];
	int result;

	if (!set_block)
		return dlerror();
	if (!dl_iterate_phdr(find_c_library, code))
		return "the C library is not glibc";
	result = set_block(code[0], code[1], calls, sizeof calls / sizeof *calls, answer);
	/* Boot mode has no blocks. */
	return result && result != -ENOSYS ? strerror(-result) : NULL;
}

__attribute__((constructor)) static void begin(void)
{
	int error = errno;
	const char *failure = become_block();

	if (failure)
		dprintf(STDERR_FILENO, "decouple: warning: stdio gets no channels: %s\n", failure);
	pthread_atfork(NULL, NULL, forget_standard_streams);
	errno = error;
}
