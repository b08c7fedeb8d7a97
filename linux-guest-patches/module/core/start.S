/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The two pieces of code that launch.c copies for compute cores. Linux executes neither.
 */
#include <linux/linkage.h>
#include "start.h"

	.section .rodata

/* The microkernel as a flat binary. Its licence is MIT OR Apache-2.0. */
SYM_DATA_START(microkernel)
	.incbin "microkernel.bin"
SYM_DATA_END_LABEL(microkernel, SYM_L_GLOBAL, microkernel_end)

/*
 * The first code of a core after INIT and SIPI. It runs in LAUNCH_PAGE, where launch.c fills in the
 * words at the end.
 */
#define AT(label)	(LAUNCH_PAGE + label - launch_page)
	.balign 16
SYM_DATA_START(launch_page)
	.code16
	cli
	movw	%cs, %ax
	movw	%ax, %ds
	lgdtl	launch_gdtr - launch_page
	movl	$0x11, %eax		/* protected mode */
	movl	%eax, %cr0
	ljmpl	$0x8, $AT(launch_32)
	.code32
launch_32:
	movw	$0x10, %ax
	movw	%ax, %ds
	movw	%ax, %ss
	movl	AT(launch_cr4), %eax
	movl	%eax, %cr4
	movl	AT(launch_cr3), %eax
	movl	%eax, %cr3
	movl	$0xc0000080, %ecx	/* EFER: long mode and no-execute pages */
	movl	$0x900, %eax
	xorl	%edx, %edx
	wrmsr
	movl	$0x80050033, %eax	/* paging, and the other bits that Linux has */
	movl	%eax, %cr0
	ljmpl	$0x18, $AT(launch_64)
	.code64
launch_64:
	movq	AT(launch_boot), %rdi
	movq	AT(launch_entry), %rax
	jmp	*%rax
	.balign 8
launch_gdt:
	.quad	0, 0x00cf9b000000ffff, 0x00cf93000000ffff, 0x00af9b000000ffff
launch_gdtr:
	.word	31
	.long	AT(launch_gdt)
	.balign 8
SYM_DATA(launch_cr4, .quad 0)
SYM_DATA(launch_cr3, .quad 0)
SYM_DATA(launch_boot, .quad 0)
SYM_DATA(launch_entry, .quad 0)
SYM_DATA_END_LABEL(launch_page, SYM_L_GLOBAL, launch_page_end)

	.section .note.GNU-stack,"",@progbits
