/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Functions of a newer Linux. The Makefile finds out which of them the kernel lacks.
 */
#ifndef __DECOUPLE_OLDER_H
#define __DECOUPLE_OLDER_H

#include <linux/mm.h>
#include <linux/version.h>

#ifdef LACKS_VM_FLAGS_SET
static inline void vm_flags_set(struct vm_area_struct *vma, vm_flags_t flags)
{
	vma->vm_flags |= flags;
}
#endif

#ifdef PIN_TAKES_VMAS
#define pin_user_pages_remote(mm, address, count, flags, pages, locked) \
	pin_user_pages_remote(mm, address, count, flags, pages, NULL, locked)
#endif

#ifdef LACKS_RDMSRQ
#define rdmsrq		rdmsrl
#define rdmsrq_safe	rdmsrl_safe
#define wrmsrq		wrmsrl
#define rdmsrq_safe_on_cpu	rdmsrl_safe_on_cpu
#define wrmsrq_safe_on_cpu	wrmsrl_safe_on_cpu
#define native_wrmsrq	native_wrmsrl
#endif

#ifdef LACKS_IRQ_GET_NR_IRQS
#define irq_get_nr_irqs()	nr_irqs
#endif

#ifdef LACKS_RSTAT_BASE_CPU
#define rstat_base_cpu	rstat_cpu
#endif

#ifndef PF_USER_WORKER
#define PF_USER_WORKER	PF_IO_WORKER
#endif

#ifdef LACKS_X86_TASK_FPU
#define x86_task_fpu(task)	(&(task)->thread.fpu)
#endif

/* sched_setaffinity() stores its mask in user_cpus_ptr. No header shows that change. */
#define KEEPS_ASKED_MASKS	(LINUX_VERSION_CODE >= KERNEL_VERSION(6, 2, 0))

/* Before Linux 6.1 the freezer of version 1 of cgroups set a flag instead of a state. */
#ifdef TASK_FROZEN
#define is_frozen_by_version_1(task)	(READ_ONCE((task)->__state) & TASK_FROZEN)
#else
#define is_frozen_by_version_1(task)	(READ_ONCE((task)->flags) & PF_FROZEN)
#endif

#endif /* __DECOUPLE_OLDER_H */
