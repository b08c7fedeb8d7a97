// SPDX-License-Identifier: GPL-2.0
/*
 * A preload library that decouples each child of fork(), clone and clone3 while a core is free.
 * Most self-tests do their work in children, and would otherwise pass on Linux.
 */
#include "../decouple-tests.h"
#include <dlfcn.h>
#include <pthread.h>
#include <stdarg.h>
#include <sys/syscall.h>

static long (*real_syscall)(long number, ...);

static void decouple_child(void)
{
	int saved = errno, device = open_device();

	attach(device, 0, 0, -1);
	close(device);
	errno = saved;
}

long syscall(long number, ...)
{
	long words[6], result;
	va_list arguments;

	va_start(arguments, number);
	for (int i = 0; i < 6; i++)
		words[i] = va_arg(arguments, long);
	va_end(arguments);
	if (!real_syscall)
		real_syscall = dlsym(RTLD_NEXT, "syscall");
	result = real_syscall(number, words[0], words[1], words[2], words[3], words[4], words[5]);
	if (!result && (number == SYS_fork || number == SYS_clone || number == SYS_clone3))
		decouple_child();
	return result;
}

__attribute__((constructor)) static void begin(void)
{
	/* The launcher's own children must stay on Linux. */
	if (strcmp(program_invocation_short_name, "decouple"))
		pthread_atfork(NULL, NULL, decouple_child);
}
