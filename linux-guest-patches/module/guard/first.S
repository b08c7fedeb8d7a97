/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The beginning of the pages whose code runs beneath Linux. The Makefile links this file first of
 * them, and enter.S last.
 */
#include <linux/linkage.h>
#include <linux/objtool.h>
#include <asm/page_types.h>

	.text
	.balign PAGE_SIZE, 0xcc
SYM_CODE_START(guard_code)
	ANNOTATE_NOENDBR
	ud2
SYM_FUNC_END(guard_code)
STACK_FRAME_NON_STANDARD guard_code

	.section .note.GNU-stack,"",@progbits
