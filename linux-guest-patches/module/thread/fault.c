// SPDX-License-Identifier: GPL-2.0
/*
 * Answers the page faults of a decoupled thread in its Linux context, and its use of lost memory.
 */
#include <linux/mm.h>
#include <linux/sched/signal.h>
#include <linux/tracepoint.h>
#include <asm/futex.h>
#include <asm/trap_pf.h>
#include "counters/counters.h"
#include "thread.h"

/* The error code of a write to a page that is not present. */
#define FRESH_WRITE	(X86_PF_USER | X86_PF_WRITE)
/* A program that has given such advice wants no page that it has not touched. */
#define SINGLE_PAGES	(VM_NOHUGEPAGE | VM_RAND_READ)

/* In the error of a machine check: the thread can execute the instruction again. */
#define CAN_GO_ON	BIT_ULL(63)

/* False for an access that needs Linux's own handler: a stack grows, or a signal is due. */
static __always_inline bool permits(struct vm_area_struct *vma, unsigned long error)
{
	if (!vma || error & (X86_PF_PK | X86_PF_SGX | X86_PF_RSVD))
		return false;
	if (error & X86_PF_WRITE)
		return vma->vm_flags & VM_WRITE;
	return !(error & X86_PF_PROT) && vma->vm_flags & (error & X86_PF_INSTR ? VM_EXEC : VM_READ);
}

static __always_inline vm_fault_t map_page(struct decouple_thread *t, struct vm_area_struct *vma,
					   unsigned int flags, struct pt_regs *regs)
{
	struct decouple_trap *trap = &t->trap;
	vm_fault_t result;

	if (!permits(vma, trap->error))
		return VM_FAULT_SIGSEGV;
	if (trap->error & X86_PF_WRITE)
		flags |= FAULT_FLAG_WRITE;
	else if (trap->error & X86_PF_INSTR)
		flags |= FAULT_FLAG_INSTRUCTION;
	flags |= FAULT_FLAG_DEFAULT | FAULT_FLAG_USER;
	result = handle_mm_fault(vma, trap->address, flags, regs);
	if (result || vma->vm_flags & SINGLE_PAGES || trap->error != FRESH_WRITE)
		return result;
	return decouple_fill_block(t, vma, flags, regs);
}

/*
 * True if the VMA of the last fault is still locked, and can serve this fault. A thread that waits
 * to change a VMA holds mmap_lock, and must not wait for a whole series of faults.
 */
static inline bool continues_series(struct decouple_thread *t)
{
	return t->vma && t->trap.address >= t->vma->vm_start && t->trap.address < t->vma->vm_end &&
	       !rwsem_is_locked(&t->mm->mmap_lock);
}

/*
 * The first try, which does not wait while another thread maps or unmaps other memory. The VMA
 * stays locked, because programs fill fresh memory page by page.
 * VM_FAULT_RETRY: the fault needs the lock of the whole address space.
 */
static vm_fault_t map_under_vma_lock(struct decouple_thread *t, struct pt_regs *regs)
{
	vm_fault_t result = VM_FAULT_RETRY;
#ifdef CONFIG_PER_VMA_LOCK
	if (!continues_series(t)) {
		decouple_unlock_vma(t);
		if (has_hidden(lock_vma_under_rcu))
			t->vma = call_hidden(lock_vma_under_rcu)(t->mm, t->trap.address);
		if (!t->vma)
			return result;
	}
	result = map_page(t, t->vma, FAULT_FLAG_VMA_LOCK, regs);
	if (result & DECOUPLE_UNLOCKED)
		t->vma = NULL;
#endif
	return result;
}

/* The further tries. A function of its own, so that the first try saves fewer registers. */
static noinline vm_fault_t map_under_mm_lock(struct decouple_thread *t, struct pt_regs *regs,
					     vm_fault_t result)
{
	/* Linux counts a repeated try as a major fault, so only a try that began I/O counts. */
	unsigned int flags = result & VM_FAULT_MAJOR ? FAULT_FLAG_TRIED : 0;

	while (result & VM_FAULT_RETRY && !(flags && signal_pending(current))) {
		mmap_read_lock(t->mm);
		result = map_page(t, vma_lookup(t->mm, t->trap.address), flags, regs);
		if (!(result & DECOUPLE_UNLOCKED))
			mmap_read_unlock(t->mm);
		flags = FAULT_FLAG_TRIED;
	}
	return result;
}

/* exceptions:page_fault_user. Only Linux's own handler passes that tracepoint. */
static struct tracepoint no_point;
static struct tracepoint *fault_point __ro_after_init = &no_point;

static void try_tracepoint(struct tracepoint *point, void *unused)
{
	if (!strcmp(point->name, "page_fault_user"))
		fault_point = point;
}

void decouple_fault_init(void)
{
	for_each_kernel_tracepoint(try_tracepoint, NULL);
}

static noinline void tell_tracers(struct decouple_trap *trap, struct pt_regs *regs)
{
	void (*tell)(void *data, unsigned long address, struct pt_regs *regs, unsigned long error);
	struct tracepoint_func *tracer;

	preempt_disable();
	tracer = rcu_dereference_raw(fault_point->funcs);
	for (; tracer && (tell = READ_ONCE(tracer->func)); tracer++)
		tell(tracer->data, trap->address, regs, trap->error);
	preempt_enable();
}

/*
 * Only Linux's own handler lets a stack grow, but it does so for the kernel's accesses, too. So the
 * context adds 0 to the word. perf and tracers would take that for a fault of the kernel.
 */
static noinline bool grow_stack(struct decouple_thread *t)
{
	unsigned long address = ALIGN_DOWN(t->trap.address, sizeof(u32));
	struct vm_area_struct *above;
	bool is_below_stack;
	int old;

	if (t->trap.error != FRESH_WRITE || decouple_has_events(current) ||
	    rcu_access_pointer(fault_point->funcs))
		return false;
	decouple_unlock_vma(t);
	mmap_read_lock(t->mm);
	above = find_vma(t->mm, address);
	is_below_stack = above && above->vm_start > address && above->vm_flags & VM_GROWSDOWN;
	mmap_read_unlock(t->mm);
	return is_below_stack &&
	       !arch_futex_atomic_op_inuser(FUTEX_OP_ADD, 0, &old, (u32 __user *)address);
}

/**
 * decouple_page_fault() - handle a page fault of current
 * @t: the context of current
 * @regs: the registers of current at the fault
 *
 * Return: false if Linux must execute the instruction natively.
 */
bool decouple_page_fault(struct decouple_thread *t, struct pt_regs *regs)
{
	struct decouple_stats *stats = &t->seat->core->stats;
	vm_fault_t result;

	stats->faults++;
	/*
	 * Linux's own handler gets an access that faults again after its answer. A write after a
	 * read is another access: the read has mapped the page of zeros, or a page of a file.
	 */
	if (unlikely(t->trap.address == t->last_fault && t->trap.error == t->last_error)) {
		t->last_fault = 0;
		return false;
	}
	t->last_fault = t->trap.address;
	t->last_error = t->trap.error;
	result = map_under_vma_lock(t, regs);
	if (result & VM_FAULT_RETRY)
		result = map_under_mm_lock(t, regs, result);
	if (result & VM_FAULT_ERROR && !grow_stack(t))
		return false;
	if (unlikely(rcu_access_pointer(fault_point->funcs)))
		tell_tracers(&t->trap, regs);
	stats->answer_ticks += mk_ticks_between(t->trap.tsc, rdtsc());
	return true;
}

/**
 * decouple_lost_page() - handle a machine check of current
 * @t: the context of current, which was about to use memory whose content is lost
 *
 * The thread gets SIGBUS, unless Linux can read the page from a file again.
 */
void decouple_lost_page(struct decouple_thread *t)
{
	int flags = MF_ACTION_REQUIRED | (t->trap.error & CAN_GO_ON ? 0 : MF_MUST_KILL);
	int err = -EOPNOTSUPP;

	pr_err("decouple: %s[%d] has met lost memory on core %u: address %#llx, status %#llx\n",
	       decouple_name_of(current), task_pid_nr(current), t->seat->core->number,
	       t->trap.address, t->trap.error);
	if (IS_ENABLED(CONFIG_MEMORY_FAILURE))
		err = memory_failure(PHYS_PFN(t->trap.address & __PHYSICAL_MASK), flags);
	/* -EHWPOISON: Linux knew of the loss already, and has sent the signal. */
	if (err && err != -EHWPOISON)
		force_sig(SIGBUS);
}
