/* SPDX-License-Identifier: GPL-2.0 */
/*
 * System calls that a decoupled thread answers itself: the code page that local.c
 * maps into its process. The SYSCALL instruction with number n continues at offset
 * 16 * n.
 *
 * Until its last instruction, the code changes no register of the program but r11 and
 * the arithmetic flags; poll() also changes rax, whose value is known. So after a trap
 * anywhere in this code, Linux can handle the original system call instead
 * (decouple_end_local()). The code uses this on purpose where it has no answer: it traps
 * with UD2.
 */
#include <linux/linkage.h>
#include <uapi/asm-generic/errno-base.h>
#include <uapi/asm/unistd_64.h>
#include <uapi/asm/signal.h>
#include "local-page.h"

/* Operations with FUTEX_PRIVATE_FLAG. Assembly cannot include linux/futex.h. */
#define FUTEX_WAIT		0x80
#define FUTEX_WAKE		0x81
#define FUTEX_WAIT_BITSET	0x89
#define FUTEX_CLOCK_REALTIME	0x100

/*
 * How often a waiting thread reads the futex before it goes to sleep in Linux. To sleep
 * costs the waiting and the waking thread more than these reads.
 */
#define LOOKS			200

/* struct decouple_mask, in the page that the program can write (local.c). */
#define MASK			decouple_local_page + 4096 * CONFIG_NR_CPUS
#define BLOCKED			MASK(%rip)
#define NEXT			8 + MASK(%rip)
#define ASKED			16 + MASK(%rip)

/* A field of struct mk_answers in the same page, and a field of one of its sets. */
#define ANSWER(field)		LOCAL_ANSWERS + (field) + MASK(%rip)
#define SET(field)		ANSWER(ANSWERS_SETS + SET_BYTES * .Lset + (field))

/* Offset of revents in struct pollfd, which has 8 bytes. */
#define REVENTS			6

.macro CALL number
	.org	decouple_local_page + 16 * \number, 0xcc
.endm

	.section .rodata
	.balign	16
SYM_DATA_START(decouple_local_page)
	/* struct local_thread */
.Lpid:	.long	0
.Ltid:	.long	0
.Lwaits: .quad	0

	CALL	__NR_poll
	jmp	.Lpoll

	CALL	__NR_rt_sigprocmask
	jmp	.Lmask

	CALL	__NR_sched_yield
	movl	$0, %r11d
	jmp	.Lend

	CALL	__NR_getpid
	movl	.Lpid(%rip), %r11d
	jmp	.Lend

	/* (rdi: array of struct pollfd, esi: its length, edx: time-out) */
SYM_INNER_LABEL(decouple_local_poll, SYM_L_GLOBAL)
.Lpoll:
	testl	%edx, %edx
	jnz	.Lpoll_in_linux
	/* Look for an offered set with the same descriptors and events. */
	.set	.Lset, 0
	.rept	SETS
	cmpl	$0, SET(SET_IS_IDLE)
	je	2f
	cmpl	%esi, SET(SET_COUNT)
	jne	2f
	movl	%esi, %eax
1:	subl	$1, %eax
	jb	.Lidle
	leaq	SET(SET_ENTRIES), %r11
	movq	(%r11, %rax, 8), %r11
	xorq	(%rdi, %rax, 8), %r11
	shlq	$(64 - 8 * REVENTS), %r11
	jz	1b
2:
	.set	.Lset, .Lset + 1
	.endr
.Lpoll_in_linux:
	ud2
.Lidle:
	cmpq	$0, ANSWER(ANSWERS_IS_CHECKED)
	je	3f
	movq	$1, ANSWER(ANSWERS_NOTED)
	ud2
3:	movl	%esi, %eax
4:	subl	$1, %eax
	jb	5f
	movw	$0, REVENTS(%rdi, %rax, 8)
	jmp	4b
5:	xorl	%eax, %eax
	jmp	*%rcx
SYM_INNER_LABEL(decouple_local_poll_end, SYM_L_GLOBAL)

	CALL	__NR_gettid
	movl	.Ltid(%rip), %r11d
	jmp	.Lend

	/* (rdi: futex, esi: operation, edx: value, r10: time-out, r9d: bits) */
	CALL	__NR_futex
	testb	$3, %dil
	jnz	.Llinux
	cmpl	$FUTEX_WAKE, %esi
	je	.Lwake
	testq	%r10, %r10
	jnz	.Llinux
	cmpl	$FUTEX_WAIT, %esi
	je	.Lwait
	movl	%esi, %r11d
	andl	$~FUTEX_CLOCK_REALTIME, %r11d
	cmpl	$FUTEX_WAIT_BITSET, %r11d
	jne	.Llinux
	testl	%r9d, %r9d
	jz	.Llinux
.Lwait:
	movl	$LOOKS, %r11d
1:	cmpl	%edx, (%rdi)
	jne	.Lchanged
	pause
	decl	%r11d
	jnz	1b
.Llinux:
	ud2
.Lchanged:
	movq	$-EAGAIN, %r11
	jmp	.Lend
.Lwake:
	/* Not an address in the user half: Linux returns EFAULT. */
	movq	%rdi, %r11
	shrq	$47, %r11
	jnz	.Llinux
	/*
	 * Make the program's write to the futex visible before reading the number of waiting
	 * threads. A waiting thread is counted before it reads the futex (local.c).
	 */
	mfence
	movq	.Lwaits(%rip), %r11
	cmpl	$0, (%r11)
	jne	.Llinux
	xorl	%r11d, %r11d
.Lend:
	movq	%r11, %rax
SYM_INNER_LABEL(decouple_local_end, SYM_L_GLOBAL)
	jmp	*%rcx

	/* (edi: how, rsi: set or NULL, rdx: place for the old one or NULL, r10: size) */
.Lmask:
	cmpq	$8, %r10
	jne	.Llinux
	/*
	 * A trap after the old set was written makes Linux repeat the call. Then the new set
	 * must still be there, so leave the call to Linux if the two overlap.
	 */
	movq	%rsi, %r11
	subq	%rdx, %r11
	addq	$7, %r11
	cmpq	$14, %r11
	jbe	.Llinux
	movq	BLOCKED, %r11
	testq	%rsi, %rsi
	jz	3f
	movq	(%rsi), %r11
	cmpl	$SIG_SETMASK, %edi
	je	2f
	cmpl	$SIG_UNBLOCK, %edi
	je	1f
	testl	%edi, %edi	/* SIG_BLOCK */
	jnz	.Llinux
	orq	BLOCKED, %r11
	jmp	2f
1:	notq	%r11
	andq	BLOCKED, %r11
2:	btrq	$(SIGKILL - 1), %r11
	btrq	$(SIGSTOP - 1), %r11
3:	movq	%r11, NEXT
	testq	%rdx, %rdx
	jz	4f
	movq	BLOCKED, %r11
	movq	%r11, (%rdx)
4:	movq	NEXT, %r11
	/*
	 * Write the mask first, then test ASKED. Linux sets ASKED before it reads the mask,
	 * so one of the two notices the other.
	 */
	xchgq	%r11, BLOCKED
	/* The mask is set: from here on, a trap must not repeat the system call. */
SYM_INNER_LABEL(decouple_local_masked, SYM_L_GLOBAL)
	xorl	%eax, %eax
	cmpl	%eax, ASKED
	jne	.Llinux_looks
	jmp	*%rcx
.Llinux_looks:
	ud2
SYM_INNER_LABEL(decouple_local_masked_end, SYM_L_GLOBAL)
	.org	decouple_local_page + 4096, 0xcc
SYM_DATA_END(decouple_local_page)
