// SPDX-License-Identifier: GPL-2.0
/* Linux must learn of the segment bases that a thread writes without a system call. */
#include "modes.h"
#include <asm/prctl.h>
#include <sys/syscall.h>

int main(void)
{
	unsigned long written, found, tls;
	long result;

	for (written = 4096; written < 20 * 4096; written += 4096) {
		asm volatile("wrgsbase %0" : : "r" (written));
		syscall(SYS_arch_prctl, ARCH_GET_GS, &found);
		EXPECT(found == written, "Linux has the GS base %lx for %lx", found, written);
		asm volatile("rdgsbase %0" : "=r" (found));
		EXPECT(found == written, "the GS base %lx has become %lx", written, found);
		/* The C library needs its FS base back at once. */
		asm volatile("rdfsbase %1; wrfsbase %2; syscall; wrfsbase %1"
			     : "=a" (result), "=&r" (tls)
			     : "r" (written), "0" ((long)SYS_arch_prctl),
			       "D" (ARCH_GET_FS), "S" (&found)
			     : "rcx", "r11", "memory");
		EXPECT(!result && found == written,
		       "Linux has the FS base %lx for %lx", found, written);
	}
	return wrong;
}
