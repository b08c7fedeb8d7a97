/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Threads on compute cores: the functions that the rest of the port calls.
 */
#ifndef __UM_MK_DECOUPLE_H
#define __UM_MK_DECOUPLE_H

#include <linux/types.h>

struct cpumask;
struct mm_struct;
struct mmu_gather;
struct pt_regs;
struct task_struct;
struct uml_pt_regs;

#ifdef CONFIG_DECOUPLE

void decouple_run(struct uml_pt_regs *regs);
long decouple_system_call(struct pt_regs *regs);
void __decouple_leave_mm(struct task_struct *t);
/* Has the compute core of @t write its extended state to memory. @t is in Linux. */
void decouple_fetch_xstate(struct task_struct *t);
bool __decouple_runs(struct task_struct *t);
void __decouple_charge_group(struct task_struct *t);
void __decouple_ask_for_masks(struct task_struct *t);
int __decouple_cpu(struct task_struct *t);
int __decouple_urgent(struct task_struct *t);
bool decouple_affinity(struct task_struct *t, struct cpumask *mask);
bool decouple_names_cores_only(const struct cpumask *mask);
void decouple_barrier(struct mm_struct *mm, bool restart, int cpu);
void decouple_close_mm(struct mm_struct *mm);

/* Memory that munmap() has unmapped and compute cores may still use (decouple/unmap.c) */
bool decouple_unmap(struct mmu_gather *tlb);
void __decouple_pass_on(struct mm_struct *mm);
unsigned long __decouple_mmap_base(unsigned long base);
void __decouple_claim(struct mm_struct *mm, unsigned long start, unsigned long size);
void __decouple_end_unmapped(struct mm_struct *mm);

#define decouple_waits(mm)	unlikely(READ_ONCE((mm)->context.unmaps_later))
#define arch_get_mmap_base(addr, base)					\
	(decouple_waits(current->mm) ? __decouple_mmap_base(base) : (base))
#define arch_claim_area(mm, start, size)				\
	do {								\
		if (decouple_waits(mm))					\
			__decouple_claim(mm, start, size);		\
	} while (0)
#define decouple_end_unmapped(mm)					\
	do {								\
		if (decouple_waits(mm))					\
			__decouple_end_unmapped(mm);			\
	} while (0)

/* These hand core @cpu over to Linux's CPU of that number, and back to decoupled threads. */
int decouple_give_core(unsigned int cpu);
void decouple_take_core(unsigned int cpu);
void decouple_leave_cpu(unsigned int cpu);

/* Number of threads that run on compute cores at this moment */
extern unsigned int decouple_running;
/* Number of decoupled threads that have their signal masks in their own memory */
extern atomic_t decouple_masks_lent;

/*
 * True if @t, which is current, has a compute core for its user context. Also true if @t has lost
 * its core, and still has answers: decouple_run() then ends these.
 */
#define decouple_active(t)	unlikely(READ_ONCE((t)->thread.decoupled) || (t)->thread.answers)

/* To call when @t, which is current, is about to leave its address space. */
#define decouple_leave_mm(t)						\
	do {								\
		if (decouple_active(t))					\
			__decouple_leave_mm(t);				\
	} while (0)

/*
 * For the scheduler, a decoupled thread sleeps while its core runs it. Generic code uses these
 * macros for the values that programs see: state, CPU, affinity.
 */
#define arch_task_runs(t)						\
	(unlikely(READ_ONCE((t)->thread.decoupled)) && __decouple_runs(t))
#define arch_nr_running()	READ_ONCE(decouple_running)
#define arch_task_cpu(t)						\
	(unlikely(READ_ONCE((t)->thread.decoupled)) ? __decouple_cpu(t) : \
						      task_cpu(t))
#define arch_affinity(t, mask)		decouple_affinity(t, mask)
#define arch_urgent(t)							\
	(unlikely(READ_ONCE((t)->thread.decoupled)) ? __decouple_urgent(t) : 0)
#define arch_elsewhere(mask)		decouple_names_cores_only(mask)

#define arch_membarrier(mm, flags, cpu)					\
	decouple_barrier(mm, (flags) == MEMBARRIER_FLAG_RSEQ, cpu)
#define arch_membarrier_misses()	(num_possible_cpus() > 1)

/* Updates the processor time of @t's process, which is about to be read. */
#define arch_charge_group(t)						\
	do {								\
		if (unlikely(READ_ONCE(decouple_running)))		\
			__decouple_charge_group(t);			\
	} while (0)
/* Updates the signal masks of all threads of @t's process. The siglock is held. */
#define arch_update_blocked(t)						\
	do {								\
		if (unlikely(atomic_read(&decouple_masks_lent)))	\
			__decouple_ask_for_masks(t);			\
	} while (0)

#else

#define decouple_active(t)		false
#define arch_task_runs(t)		false
#define decouple_leave_mm(t)		do { (void)(t); } while (0)

static inline void decouple_run(struct uml_pt_regs *regs)
{
}

static inline long decouple_system_call(struct pt_regs *regs)
{
	return 0;
}

static inline void decouple_close_mm(struct mm_struct *mm)
{
}

static inline bool decouple_unmap(struct mmu_gather *tlb)
{
	return false;
}

static inline void decouple_end_unmapped(struct mm_struct *mm)
{
}

static inline int decouple_give_core(unsigned int cpu)
{
	return 0;
}

static inline void decouple_take_core(unsigned int cpu)
{
}

static inline void decouple_leave_cpu(unsigned int cpu)
{
}

static inline void decouple_fetch_xstate(struct task_struct *t)
{
}

#endif /* CONFIG_DECOUPLE */

#endif /* __UM_MK_DECOUPLE_H */
