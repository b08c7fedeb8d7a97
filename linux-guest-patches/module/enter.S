/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Entry to user mode and return from it on a compute core, and the code with which the
 * core starts.
 */
#include <linux/linkage.h>
#include <asm/msr-index.h>
#include <asm/page_types.h>
#include <asm/segment.h>
#include <asm/trapnr.h>
#include "resident.h"
#include "unchecked.S"

	.text
/* The Makefile links this file first of those that run without Linux. */
	.balign PAGE_SIZE, 0xcc
SYM_CODE_START(resident_code)
	ANNOTATE_NOENDBR
	ud2
END_UNCHECKED(resident_code)

/*
 * void resident_enter(struct resident *r): runs the thread until an exception or an
 * interrupt. The stack pointer in the TSS is the end of r->regs. There the processor
 * pushes its frame, in the layout of Linux's struct pt_regs.
 */
SYM_CODE_START(resident_enter)
	ANNOTATE_NOENDBR
	push	%rbx
	push	%rbp
	push	%r12
	push	%r13
	push	%r14
	push	%r15
	mov	%rsp, RESIDENT_KERNEL_SP(%rdi)
entering:
	/*
	 * An NMI before this test has set nmi_seen. An NMI between here and IRETQ makes
	 * resident_enter() return at once: see resident_nmi.
	 */
	cmpl	$0, RESIDENT_NMI_SEEN(%rdi)
	jne	stopped
	lea	RESIDENT_REGS(%rdi), %rsp
	pop	%r15
	pop	%r14
	pop	%r13
	pop	%r12
	pop	%rbp
	pop	%rbx
	pop	%r11
	pop	%r10
	pop	%r9
	pop	%r8
	pop	%rax
	pop	%rcx
	pop	%rdx
	pop	%rsi
	pop	%rdi
	add	$8, %rsp
	iretq
entered:
stopped:
	pop	%r15
	pop	%r14
	pop	%r13
	pop	%r12
	pop	%rbp
	pop	%rbx
	RET
END_UNCHECKED(resident_enter)

/* void resident_halt(struct resident *r): halts until an NMI, unless there is something to run. */
SYM_CODE_START(resident_halt)
	ANNOTATE_NOENDBR
halting:
	cmpl	$RESIDENT_RUN, RESIDENT_STATE(%rdi)
	je	halted
	hlt
halted:
	RET
END_UNCHECKED(resident_halt)

#define REGS(offset)	RESIDENT_REGS + offset(%rdi)
/*
 * By an NMI, Linux asks the core to read its requests. The NMI has its own stack, so it does
 * not overwrite r->regs while resident_enter() loads the registers from there. Every path must
 * end with IRETQ, because only IRETQ allows the next NMI.
 */
SYM_CODE_START(resident_nmi)
	ANNOTATE_NOENDBR
	push	%rax
	push	%rdi
	mov	56(%rsp), %rdi		/* struct resident; below it SS, RSP, flags, CS, RIP, RAX, RDI */
	testb	$3, 24(%rsp)
	jz	2f
	cmpl	$0, RESIDENT_STOP(%rdi)
	jne	0f
	/*
	 * Linux only asks the core to drop translations: do that, and let the thread continue. A
	 * request that comes after this read sends another NMI.
	 */
	mov	RESIDENT_FLUSH(%rdi), %eax
	push	%rcx
	mov	%cr3, %rcx
	mov	%rcx, %cr3
	pop	%rcx
	mov	%eax, RESIDENT_FLUSHED(%rdi)
	jmp	4f

0:	mov	%r15, REGS(0)
	mov	%r14, REGS(8)
	mov	%r13, REGS(16)
	mov	%r12, REGS(24)
	mov	%rbp, REGS(32)
	mov	%rbx, REGS(40)
	mov	%r11, REGS(48)
	mov	%r10, REGS(56)
	mov	%r9, REGS(64)
	mov	%r8, REGS(72)
	mov	8(%rsp), %rax
	mov	%rax, REGS(80)
	mov	%rcx, REGS(88)
	mov	%rdx, REGS(96)
	mov	%rsi, REGS(104)
	mov	(%rsp), %rax
	mov	%rax, REGS(112)
	mov	16(%rsp), %rax
	mov	%rax, REGS(128)
	mov	24(%rsp), %rax
	mov	%rax, REGS(136)
	mov	32(%rsp), %rax
	mov	%rax, REGS(144)
	mov	40(%rsp), %rax
	mov	%rax, REGS(152)

	/* Make resident_enter() return. */
1:	movq	$2, RESIDENT_VECTOR(%rdi)
	lea	stopped(%rip), %rax
	mov	%rax, 16(%rsp)
	movq	$__KERNEL_CS, 24(%rsp)
	movq	$2, 32(%rsp)
	mov	RESIDENT_KERNEL_SP(%rdi), %rax
	mov	%rax, 40(%rsp)
	movq	$__KERNEL_DS, 48(%rsp)
	jmp	4f

2:	movl	$1, RESIDENT_NMI_SEEN(%rdi)
	lea	entering(%rip), %rax
	cmp	%rax, 16(%rsp)
	jb	3f
	lea	entered(%rip), %rax
	cmp	%rax, 16(%rsp)
	jb	1b
3:	/* If the core is about to halt, or halts, make it return and check its state again. */
	lea	halting(%rip), %rax
	cmp	%rax, 16(%rsp)
	jb	4f
	lea	halted(%rip), %rax
	cmp	%rax, 16(%rsp)
	jae	4f
	mov	%rax, 16(%rsp)
4:	pop	%rdi
	pop	%rax
	iretq
END_UNCHECKED(resident_nmi)

/*
 * The entry points of the 256 vectors, 16 bytes each. They push the vector where struct pt_regs
 * has RDI, and from_vector exchanges the two.
 */
	.balign 16
SYM_CODE_START(resident_vectors)
	ANNOTATE_NOENDBR
	vector = 0
	.rept 256
	.balign 16
	.if !(vector == 8 || (vector >= 10 && vector <= 14) || vector == 17 || vector == 21 || vector == 29 || vector == 30)
	push	$0
	.endif
	pushq	$vector
	jmp	from_vector
	vector = vector + 1
	.endr
END_UNCHECKED(resident_vectors)

SYM_CODE_START_LOCAL(from_vector)
	ANNOTATE_NOENDBR
	testb	$3, 24(%rsp)		/* vector, error, rip, cs */
	jz	from_kernel
	xchg	%rdi, (%rsp)
	push	%rsi
	push	%rdx
	push	%rcx
	push	%rax
	push	%r8
	push	%r9
	push	%r10
	push	%r11
	push	%rbx
	push	%rbp
	push	%r12
	push	%r13
	push	%r14
	push	%r15
	cld
	/* RSP is r->regs */
	mov	%rdi, RESIDENT_VECTOR-RESIDENT_REGS(%rsp)
	mov	RESIDENT_KERNEL_SP-RESIDENT_REGS(%rsp), %rsp
	jmp	stopped

from_kernel:
	cmpq	$X86_TRAP_MC, (%rsp)
	je	2f
	/* The core's own code is wrong. Linux's functions to report that need per-CPU data. */
1:	hlt
	jmp	1b

	/* Some machine checks go to all cores. Linux ignores them on offline CPUs, too. */
2:	mov	%rax, (%rsp)
	mov	%rcx, 8(%rsp)
	push	%rdx
	mov	$MSR_IA32_MCG_STATUS, %ecx
	xor	%eax, %eax
	xor	%edx, %edx
	wrmsr
	pop	%rdx
	pop	%rax
	pop	%rcx
	iretq
END_UNCHECKED(from_vector)

/*
 * The first code of a core after INIT and SIPI. launch.c copies it to LAUNCH_PAGE, and fills in
 * the words at the end.
 */
#define AT(label)	(LAUNCH_PAGE + label - launch_page)
	.pushsection .rodata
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
	movl	$0x80010033, %eax	/* paging */
	movl	%eax, %cr0
	ljmpl	$0x18, $AT(launch_64)
	.code64
launch_64:
	movq	AT(launch_core), %rdi
	movq	AT(launch_stack), %rsp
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
SYM_DATA(launch_core, .quad 0)
SYM_DATA(launch_stack, .quad 0)
launch_entry:
	.quad	launch_from_page
SYM_DATA_END_LABEL(launch_page, SYM_L_GLOBAL, launch_page_end)
	.popsection

/* Switches to the core's own segments, and starts resident.c. */
SYM_CODE_START_LOCAL(launch_from_page)
	ANNOTATE_NOENDBR
	push	%rdi
	call	resident_load_segments
	pop	%rdi
	push	$__KERNEL_CS
	lea	1f(%rip), %rax
	push	%rax
	lretq
1:	call	resident_start
	ud2
END_UNCHECKED(launch_from_page)

	.section .note.GNU-stack,"",@progbits
