/* SPDX-License-Identifier: GPL-2.0 */
/* Linux's side of the microkernel interface (docs/abi.md). */
#ifndef __UM_MK_H
#define __UM_MK_H

#include <linux/bits.h>
#include <linux/stddef.h>
#include <linux/types.h>
#include <asm/mk_abi.h>

#define MK_PENDING_TIMER_BIT	63
#define MK_PENDING_IN_VISIT_BIT	62
/* Bits that other CPUs set (smp.c) */
#define MK_PENDING_RESCHEDULE_BIT	41
#define MK_PENDING_CALL_BIT	42
/* The bit for irq_work, which this CPU sets itself */
#define MK_PENDING_WORK_BIT	43

/*
 * The addresses of device memory. They lie behind VMALLOC_END, because a flush of vmalloc memory
 * may include areas that are in use.
 */
#define MK_IOREMAP_START	0x3c0000000000UL
#define MK_IOREMAP_END		(MK_LINUX_CRASHED - NR_CPUS * PAGE_SIZE)
/* Each CPU's address for mk_open_device_page() */
#define MK_DEVICE_PAGE(cpu)	(MK_IOREMAP_END + (cpu) * PAGE_SIZE)

struct mm_struct;
struct task_struct;

extern struct mk_linux_boot *mk_boot;

/* The page of vCPU @cpu, which it shares with the microkernel. */
struct mk_vcpu_state *mk_vcpu_of(unsigned int cpu);

/* The page of this vCPU, to which GS base points. */
static __always_inline struct mk_vcpu_state *mk_this_vcpu(void)
{
	struct mk_vcpu_state *vcpu;

	asm volatile("movq %%gs:%c1, %0"
		     : "=r" (vcpu)
		     : "i" (offsetof(struct mk_vcpu_state, entry_gs)));
	return vcpu;
}

struct mk_message_page *mk_message_of(unsigned int cpu);

/*
 * Call method @label of the object behind capability @cap. All return 0 or a negative errno, except
 * mk_invoke_status(), which returns the microkernel's own status. They can be called in any
 * context. (A fifth word is passed in the vCPU's message page, with interrupts off.)
 */
long mk_invoke_status(u64 cap, u64 label, u64 w0, u64 w1, u64 w2, u64 w3);
long mk_invoke(u64 cap, u64 label, u64 w0, u64 w1, u64 w2, u64 w3);
long mk_invoke5(u64 cap, u64 label, u64 w0, u64 w1, u64 w2, u64 w3, u64 w4);
/* Sends a request to the root task. Returns its answer, or a negated MK_ERROR_*. */
long mk_ask_root(u64 label, u64 w0, u64 w1, u64 w2, u64 w3);
long mk_invoke_out(u64 cap, u64 label, u64 w0, u64 w1, u64 *r0, u64 *r1);
int mk_errno(long status);
/* Signal a vCPU through a badged capability. */
void mk_signal(u64 cap);

/* eax, ebx, ecx and edx of a CPUID leaf. It needs no privilege. */
void mk_cpuid(u32 leaf, u32 sub, u32 *regs);

void mk_log_write(const char *text, size_t length);

/* Free slots of Linux's capability space. A negative errno if there is none. */
int mk_slot_alloc(void);
void mk_slot_free(int slot);

/*
 * Has @fn called, in hard interrupt context, whenever bit @bit of a vCPU's `pending` was set. NULL
 * removes the handler.
 */
void mk_bit_handler(unsigned int bit, void (*fn)(unsigned int bit));

/*
 * Makes sure that @mm, in which current is about to run, has a Task. Returns the Task's slot,
 * or the microkernel's (negative) status. While current sleeps, the Task may be dropped, and
 * the slot be used for another address space. So interrupts must be off from before this call
 * until the slot was used.
 */
long mk_space_until_sleep(struct mm_struct *mm);

/*
 * Maps one frame of a device for a moment, and returns its address or an ERR_PTR(). Unlike
 * ioremap() this never sleeps. Interrupts are off until the page is closed.
 */
void *mk_open_device_page(unsigned long pfn);
void mk_close_device_page(void);

/* Linux's frame number for a machine address. Check it with pfn_valid(). */
#define mk_pfn_at(address)	(PHYS_PFN(address) - PHYS_PFN(mk_boot->dma_base))

/* Brings the newest extended state of @task to its memory, mk_xstate(). */
void mk_fpu_save(struct task_struct *task);

#endif
