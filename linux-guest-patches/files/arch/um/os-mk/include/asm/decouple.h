/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Threads on compute cores: the functions that the rest of the port, and Linux's scheduler, call.
 */
#ifndef __UM_MK_DECOUPLE_H
#define __UM_MK_DECOUPLE_H

#include <linux/types.h>

struct cpumask;
struct mm_struct;
struct pt_regs;
struct task_struct;

#ifdef CONFIG_DECOUPLE

/* decouple/run.c */
bool decouple_run(struct task_struct *me);
bool decouple_defers_schedule(struct task_struct *me);
void __decouple_leave_mm(struct task_struct *t);
void decouple_before_idle(void);
/* decouple/call.c */
long decouple_system_call(struct pt_regs *regs);
/* decouple/choose.c */
bool decouple_find_open_cpus(struct task_struct *p, struct cpumask *open);
bool decouple_limit_balance(int dst, struct cpumask *cpus);
/* decouple/loan.c */
int decouple_hand_over(struct task_struct *p, const struct cpumask *open);
bool decouple_tolerates(struct task_struct *p, int cpu);
/* decouple/roles.c */
int decouple_release_cpu(unsigned int cpu);
void decouple_keep_cpu(unsigned int cpu);
/* decouple/barrier.c */
void decouple_barrier(struct mm_struct *mm, bool restart, int cpu);

extern struct cpumask decouple_occupied;
#define decouple_is_occupied(cpu)	cpumask_test_cpu(cpu, &decouple_occupied)

/*
 * True if @t, which is current, has a compute core. Also true if @t has lost its core, and still
 * has answers: decouple_run() then ends these.
 */
#define decouple_active(t)	unlikely(READ_ONCE((t)->thread.decoupled) || (t)->thread.answers)

/* To call when @t, which is current, is about to leave its address space. */
#define decouple_leave_mm(t)						\
	do {								\
		if (decouple_active(t))					\
			__decouple_leave_mm(t);				\
	} while (0)

/* For patch 0004 */
#define arch_find_open_cpus(p, open)	decouple_find_open_cpus(p, open)
#define arch_hand_over(p, open)		decouple_hand_over(p, open)
#define arch_tolerates(p, cpu)		decouple_tolerates(p, cpu)
#define arch_limit_balance(dst, cpus)	decouple_limit_balance(dst, cpus)
#define arch_affinity_changed(p)	WRITE_ONCE((p)->thread.is_rebound, true)

/* For patch 0005 */
#define arch_user_runs_on(t)		unlikely((t)->thread.is_aside)
#define arch_membarrier(mm, flags, cpu)					\
	decouple_barrier(mm, (flags) == MEMBARRIER_FLAG_RSEQ, cpu)
#define arch_membarrier_misses()	(num_possible_cpus() > 1)

/* For patch 0013 */
#define arch_release_cpu(cpu)		decouple_release_cpu(cpu)
#define arch_keep_cpu(cpu)		decouple_keep_cpu(cpu)

#else

#define decouple_is_occupied(cpu)	false
#define decouple_active(t)		false
#define decouple_run(me)		false
#define decouple_defers_schedule(me)	false
#define decouple_leave_mm(t)		do { (void)(t); } while (0)
#define decouple_before_idle()		do { } while (0)
#define decouple_system_call(regs)	0

#endif /* CONFIG_DECOUPLE */

#endif /* __UM_MK_DECOUPLE_H */
