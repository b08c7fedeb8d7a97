/*
 * A library to preload into the ranks, so that a rank locks each page that it touches. Linux then
 * neither reclaims that page nor, with vm.compact_unevictable_allowed=0, moves it. A rank would wait for each such move.
 */
#define _GNU_SOURCE
#include <err.h>
#include <sys/mman.h>

__attribute__((constructor)) static void lock_memory(void)
{
	if (mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT))
		err(1, "mlockall");
}
