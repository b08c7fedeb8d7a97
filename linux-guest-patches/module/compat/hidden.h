/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Functions of Linux that it does not export. hidden.c finds them.
 *
 * They are static calls, so the compiler checks their types against Linux's headers. A pointer
 * would not do: with indirect branch tracking, Linux forbids indirect calls of these functions.
 */
#ifndef __DECOUPLE_HIDDEN_H
#define __DECOUPLE_HIDDEN_H

#include <linux/cgroup.h>
#include <linux/mm.h>
#include <linux/perf_event.h>
#include <linux/posix-timers.h>
#include <linux/ptrace.h>
#include <linux/sched/mm.h>
#include <linux/sched/smt.h>
#include <linux/static_call.h>
#include <linux/task_work.h>
#include <asm/fpu/api.h>
#include <asm/syscall.h>
#include <asm/tlbflush.h>
#include "private.h"

#ifdef LACKS_X64_SYS_CALL
/* Where this function exists all the same it is static, and may rely on a number below NR_syscalls. */
long x64_sys_call(const struct pt_regs *regs, unsigned int number);
#endif

/* Linux exports these two, but declares them in a private header. */
void rcu_expedite_gp(void);
void rcu_unexpedite_gp(void);

DECLARE_STATIC_CALL(hidden_x64_sys_call, x64_sys_call);
DECLARE_STATIC_CALL(hidden_ptrace_may_access, ptrace_may_access);
DECLARE_STATIC_CALL(hidden_run_posix_cpu_timers, run_posix_cpu_timers);
DECLARE_STATIC_CALL(hidden___cgroup_account_cputime, __cgroup_account_cputime);
DECLARE_STATIC_CALL(hidden___cgroup_account_cputime_field, __cgroup_account_cputime_field);
DECLARE_STATIC_CALL(hidden_arch_smt_update, arch_smt_update);
DECLARE_STATIC_CALL(hidden_perf_event_overflow, perf_event_overflow);
DECLARE_STATIC_CALL(hidden_task_work_add, task_work_add);
DECLARE_STATIC_CALL(hidden_task_work_cancel_match, task_work_cancel_match);
#ifdef CONFIG_PER_VMA_LOCK
DECLARE_STATIC_CALL(hidden_lock_vma_under_rcu, lock_vma_under_rcu);
#endif
/* Linux 6 exports these two, and Linux 7 only to KVM. The module cannot do without them. */
DECLARE_STATIC_CALL(hidden_switch_fpu_return, switch_fpu_return);
DECLARE_STATIC_CALL(hidden_cr4_update_irqsoff, cr4_update_irqsoff);

/* True if the function was found. One that correctness needs always was. */
#define has_hidden(name)	(static_call_query(hidden_##name) != NULL)
#define call_hidden(name)	static_call(hidden_##name)
#define find_hidden(name)	\
	static_call_update(hidden_##name, decouple_entry_of(decouple_private_row(#name), NULL))

void *decouple_entry_of(const struct decouple_private *row, bool *calls_ftrace);
void *decouple_find_variable(const char *name);
void decouple_find_hidden(void);

#endif /* __DECOUPLE_HIDDEN_H */
