// SPDX-License-Identifier: GPL-2.0
/*
 * System calls that a decoupled thread answers itself, on its core. local-page.S has the
 * code, and the microkernel continues there at a SYSCALL (LocalCalls in vcpu/abi).
 *
 * Once a thread of a process was decoupled, the process has a mapping [decouple]:
 * - The first page belongs to Linux and is the same for all processes. It counts the
 *   threads that wait for futexes.
 * - Then each core has a page with the code and the PID and TID of the core's thread.
 * - NR_CPUS pages further, each core has a page that both the program and Linux write: it
 *   has the signal mask (mask.c) and the offers for idle polls (offer.c).
 *
 * A process that changes or unmaps these pages harms only itself.
 */
#include <uapi/linux/futex.h>
#include <linux/hash.h>
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/seccomp.h>
#include <linux/slab.h>
#include <asm/decouple.h>
#include <asm/syscall.h>
#include <asm/trapnr.h>
#include <asm/unistd.h>
#include "decouple.h"

#define WAITS_BITS	(PAGE_SHIFT - 2)
/* For mk_decoupled_frame.shares: the microkernel answers no call, not even a yield. */
#define NO_CALL		U64_MAX

/* Distance from a core's code page to its page with the mask, in bytes. */
#define MASKS_AWAY	((unsigned long)NR_CPUS << PAGE_SHIFT)

extern const char decouple_local_page[], decouple_local_end[];
extern const char decouple_local_poll[], decouple_local_poll_end[];
extern const char decouple_local_masked[], decouple_local_masked_end[];

/* The data at the beginning of a core's code page. */
struct local_thread {
	u32 pid;
	u32 tid;
	u64 waits;	/* address of the process's counter */
};

static atomic_t waits[1 << WAITS_BITS] __page_aligned_bss;

static struct vm_special_mapping local_mapping = { .name = "[decouple]" };
static struct vm_special_mapping masks_mapping = { .name = "[decouple]" };

static const u64 local_numbers[4] = {
	[__NR_sched_yield / 64] = BIT_ULL(__NR_sched_yield % 64) | BIT_ULL(__NR_poll % 64) |
				  BIT_ULL(__NR_getpid % 64),
	[__NR_gettid / 64] = BIT_ULL(__NR_gettid % 64),
	[__NR_futex / 64] = BIT_ULL(__NR_futex % 64),
};
static_assert(__NR_sched_yield / 64 == __NR_getpid / 64 && __NR_sched_yield / 64 == __NR_poll / 64);

/*
 * Index of a process's counter in `waits`. Processes may share a counter: then a wake may
 * go to Linux although no thread of its process waits.
 */
static unsigned int waits_index(struct mm_struct *mm)
{
	return hash_ptr(mm, WAITS_BITS);
}

static unsigned long local_bytes(void)
{
	return (1UL + nr_cpu_ids) << PAGE_SHIFT;
}

static int __init init_local(void)
{
	unsigned int cpu;
	struct page *code = alloc_page(GFP_KERNEL);
	struct page *empty = alloc_page(GFP_KERNEL | __GFP_ZERO);
	struct page **pages = kcalloc(nr_cpu_ids + 2, sizeof(*pages), GFP_KERNEL);
	struct page **masks = kcalloc(nr_cpu_ids + 1, sizeof(*masks), GFP_KERNEL);

	if (!code || !empty || !pages || !masks)
		panic("no memory for local system calls");
	memcpy(page_address(code), decouple_local_page, PAGE_SIZE);
	pages[0] = virt_to_page(waits);
	for (cpu = 0; cpu < nr_cpu_ids; cpu++) {
		pages[1 + cpu] = code;
		masks[cpu] = empty;
	}
	local_mapping.pages = pages;
	masks_mapping.pages = masks;
	return 0;
}
subsys_initcall(init_local);

/* Address of the mapping of current, or 0. */
static unsigned long find_mapping(struct mm_struct *mm)
{
	struct vm_area_struct *vma;
	VMA_ITERATOR(vmi, mm, 0);

	for_each_vma(vmi, vma)
		if (vma_is_special_mapping(vma, &local_mapping))
			return vma->vm_start - (vma->vm_pgoff << PAGE_SHIFT);
	return 0;
}

static bool install(struct mm_struct *mm, unsigned long at, unsigned long bytes,
		    vm_flags_t flags, struct vm_special_mapping *mapping)
{
	return !IS_ERR(_install_special_mapping(mm, at, bytes, flags | VM_READ |
						VM_MAYREAD | VM_MAYWRITE |
						VM_DONTCOPY | VM_DONTDUMP,
						mapping));
}

static unsigned long map(struct mm_struct *mm)
{
	unsigned long masks = nr_cpu_ids << PAGE_SHIFT;
	unsigned long all = PAGE_SIZE + MASKS_AWAY + masks;
	unsigned long at, masks_at;

	if (mmap_write_lock_killable(mm))
		return 0;
	at = find_mapping(mm);
	if (!at) {
		at = decouple_free_aside(all);
		if (!IS_ERR_VALUE(at))
			at = get_unmapped_area(NULL, at, all, 0, MAP_FIXED);
		masks_at = at + PAGE_SIZE + MASKS_AWAY;
		if (IS_ERR_VALUE(at) ||
		    !install(mm, masks_at, masks, VM_WRITE, &masks_mapping)) {
			at = 0;
		} else if (!install(mm, at, local_bytes(), VM_EXEC | VM_MAYEXEC,
				    &local_mapping)) {
			do_munmap(mm, masks_at, masks, NULL);
			at = 0;
		}
	}
	mmap_write_unlock(mm);
	return at;
}

/**
 * decouple_map_local() - prepare current for local calls on a core
 * @cpu: number of the core
 * @mask: out: the core's page for the signal mask of current, pinned, or NULL
 *
 * Return: address of the mapping. 0 if there is no memory for it or the process unmapped
 * it: then all calls go to Linux.
 */
unsigned long decouple_map_local(unsigned int cpu, struct decouple_mask **mask)
{
	unsigned long at = map(current->mm);
	unsigned long page = at + ((1UL + cpu) << PAGE_SHIFT);
	struct local_thread thread = {
		.pid = task_tgid_vnr(current),
		.tid = task_pid_vnr(current),
		.waits = at + sizeof(waits[0]) * waits_index(current->mm),
	};

	*mask = NULL;
	/* The write replaces the common code page by a private copy of the process. */
	if (!at || access_process_vm(current, page, &thread, sizeof(thread),
				     FOLL_FORCE | FOLL_WRITE) != sizeof(thread))
		return 0;
	*mask = decouple_pin_mask(page + MASKS_AWAY);
	return at;
}

/* Prepares the frame of @seat for a new thread, with the results of decouple_map_local(). */
void decouple_begin_local(struct decouple_seat *seat, unsigned long mapping,
			  struct decouple_mask *mask)
{
	seat->local = mapping;
	seat->mask = mask;
	seat->local_on = false;
	if (mask)
		decouple_clear_offers(mask);
	seat->frame->local = (struct mk_local_calls) {
		/* Without a mapping, an address outside of the user half. */
		.code = mapping ? mapping + ((1UL + seat->core->number) << PAGE_SHIFT) :
				  TASK_SIZE,
	};
}

/**
 * decouple_choose_local() - set which system calls of current are local from now on
 * @seat: the seat of current, which is about to continue on its core
 *
 * No call is local while a tracer, seccomp or audit must see them all, or while the
 * thread is single-stepped. On a shared core only sched_yield() is, and the microkernel
 * answers it.
 */
void decouple_choose_local(struct decouple_seat *seat)
{
	struct mk_local_calls *local = &seat->frame->local;
	bool seen = read_thread_flags() & (_TIF_SYSCALL_WORK | _TIF_SINGLESTEP);
	bool on = seat->local && !seen;

	if (unlikely(seat->shares | seat->frame->shares))
		seat->frame->shares = !seat->shares ? 0 :
			seen || seat->all_calls ? NO_CALL : __NR_sched_yield;
	if (likely(on == seat->local_on))
		return;
	seat->local_on = on;
	if (on)
		memcpy(local->numbers, local_numbers, sizeof(local->numbers));
	else
		memset(local->numbers, 0, sizeof(local->numbers));
}

/**
 * decouple_end_local() - turn a trap in the local code into a trap of the program
 * @seat: the seat, whose frame belongs to Linux
 *
 * The registers become those of the original system call, or of its return. So no signal
 * handler, tracer or CPU of Linux ever sees the thread in the local code.
 *
 * Return: true if the trap was a page fault. The caller must then map the page into the
 * Task as well. Linux answers this call without that mapping, but then each later call
 * would fault and go to Linux, too.
 */
bool decouple_end_local(struct decouple_seat *seat)
{
	struct mk_trap_frame *frame = &seat->frame->frame;
	struct mk_regs *regs = &frame->regs;
	unsigned long at = regs->rip - seat->frame->local.code;
	bool fault = frame->trapno == X86_TRAP_PF;

	if (likely(!seat->local || at >= PAGE_SIZE))
		return false;
	if (at == decouple_local_end - decouple_local_page) {
		regs->rip = regs->rcx;
		return false;
	}
	/* The mask is set, so the call is done. Linux still has to look for signals. */
	if (at >= decouple_local_masked - decouple_local_page &&
	    at < decouple_local_masked_end - decouple_local_page) {
		regs->rax = 0;
		regs->rip = regs->rcx;
		frame->trapno = MK_TRAP_STOP;
		return false;
	}
	/* The code of poll() counts in RAX. It has written only what Linux's poll() overwrites. */
	if (at >= decouple_local_poll - decouple_local_page &&
	    at < decouple_local_poll_end - decouple_local_page)
		regs->rax = __NR_poll;
	regs->orig_rax = regs->rax;
	regs->r11 = regs->rflags;
	regs->rip = regs->rcx;
	frame->trapno = MK_TRAP_SYSCALL;
	return fault;
}

/*
 * System calls that may wait for a futex are counted, from before they read the futex. The
 * linker puts the functions below around Linux's own (--wrap in Makefile.arch).
 */
#define SIX	unsigned long a, unsigned long b, unsigned long c,	\
		unsigned long d, unsigned long e, unsigned long f
#define AROUND(name)							\
	asmlinkage long __real_sys_##name(SIX);				\
	asmlinkage long __wrap_sys_##name(SIX);				\
	asmlinkage long __wrap_sys_##name(SIX)

static long counted(sys_call_ptr_t call, SIX)
{
	atomic_t *count = &waits[waits_index(current->mm)];
	long ret;

	atomic_inc(count);
	smp_mb__after_atomic();
	ret = call(a, b, c, d, e, f);
	atomic_dec(count);
	return ret;
}

AROUND(futex)
{
	if ((b & FUTEX_CMD_MASK) == FUTEX_WAKE)
		return __real_sys_futex(a, b, c, d, e, f);
	return counted(__real_sys_futex, a, b, c, d, e, f);
}

AROUND(futex_wait)
{
	return counted(__real_sys_futex_wait, a, b, c, d, e, f);
}

AROUND(futex_waitv)
{
	return counted(__real_sys_futex_waitv, a, b, c, d, e, f);
}

AROUND(restart_syscall)
{
	return counted(__real_sys_restart_syscall, a, b, c, d, e, f);
}

/* io_uring can wait for a futex without a thread: count its process as always waiting. */
static void count_for_ever(struct mm_struct *mm)
{
	if (!READ_ONCE(mm->context.has_ring) && !xchg(&mm->context.has_ring, 1))
		atomic_inc(&waits[waits_index(mm)]);
}

/* To call when the last thread has left @mm. */
void decouple_close_mm(struct mm_struct *mm)
{
	if (xchg(&mm->context.has_ring, 0))
		atomic_dec(&waits[waits_index(mm)]);
}

AROUND(io_uring_setup)
{
	count_for_ever(current->mm);
	return __real_sys_io_uring_setup(a, b, c, d, e, f);
}

AROUND(io_uring_enter)
{
	count_for_ever(current->mm);
	return __real_sys_io_uring_enter(a, b, c, d, e, f);
}

/*
 * A new filter for all threads must also see the calls of decoupled threads. The barrier
 * makes them trap, and decouple_choose_local() then ends their local calls.
 */
AROUND(seccomp)
{
	long ret = __real_sys_seccomp(a, b, c, d, e, f);

	/* 0, or the number of a listener */
	if (ret >= 0 && a == SECCOMP_SET_MODE_FILTER && b & SECCOMP_FILTER_FLAG_TSYNC)
		decouple_barrier(current->mm, false, -1);
	return ret;
}
