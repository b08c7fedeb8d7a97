/* SPDX-License-Identifier: GPL-2.0 */
#include <linux/linkage.h>
#include <asm/page.h>

/* Every process maps these very pages, so they hold nothing else. */
	.section .rodata, "a"
	.balign PAGE_SIZE
SYM_DATA_START(vdso_start)
	.incbin "vdso.so"
	.balign PAGE_SIZE, 0
SYM_DATA_END_LABEL(vdso_start, SYM_L_GLOBAL, vdso_end)
