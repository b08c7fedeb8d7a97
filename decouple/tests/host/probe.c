/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/* A program without an MPI library that probes for one. It prints each of its arguments that dlsym finds. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>

extern int MPI_Init(int *, char ***) __attribute__((weak));
extern int MPI_Finalize(void) __attribute__((weak));
static int (*volatile finalize)(void) = MPI_Finalize;

int main(int count, char **names)
{
	if (dlerror())
		puts("an error of the dynamic linker");
	if (MPI_Init || finalize)
		puts("a weak reference");
	for (int i = 1; i < count; i++)
		if (dlsym(RTLD_DEFAULT, names[i]))
			puts(names[i]);
	return 0;
}
