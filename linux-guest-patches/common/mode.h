/* SPDX-License-Identifier: GPL-2.0 */
/*
 * All that the common files ask of a mode. The module and the port each define these functions,
 * the short ones in their seat.h. decouple.h includes this file after seat.h, so the compiler
 * compares both. A name in brackets may also be a macro.
 *
 * seat.h also defines:
 * - struct decouple_seat, with next, core, task, claim, flags, shares, slice_us, entered, leave,
 *   kept_for and tap;
 * - DECOUPLE_ATTACH_FLAGS, the flags that DECOUPLE_ATTACH accepts;
 * - ptrace_may_access() and mm_access(), if Linux does not export them to the mode.
 */
#ifndef __DECOUPLE_MODE_H
#define __DECOUPLE_MODE_H

#include <linux/task_work.h>

/* ---- The machine */

/* A CPU's place in the machine; see struct decouple_cpu. */
struct decouple_place {
	u32 first_sibling, linux_cpu, package, node, max_khz;
};

extern struct decouple_place decouple_places[MK_MAX_CORES];

/* The values of the files mode, trust and dma_confined in sysfs. */
const char *decouple_mode_name(void);
const char *decouple_trust(void);
bool decouple_dma_confined(void);
/* The CPUs that a thread without a binding has. */
void decouple_cpus_of_linux(struct cpumask *cpus);
/* The CPU for the driver's own work. */
unsigned int decouple_housekeeper(void);
u64 mk_ticks_to_ns(u64 ticks);

/* ---- Seats. The caller holds decouple_lock, except for decouple_add_seat(). */

/* Makes one more seat on @core. May sleep. Returns 0 or a negative error. */
int decouple_add_seat(struct decouple_core *core);
/* The seat that @task has, or NULL. Without the lock the result is only a hint. */
struct decouple_seat *decouple_seat_of(struct task_struct *task);
void decouple_set_seat(struct task_struct *task, struct decouple_seat *seat);
/* A thread has just claimed @seat, or is about to give it up. */
void decouple_seat_taken(struct decouple_seat *seat);
void decouple_seat_left(struct decouple_seat *seat);
/*
 * True if the thread is away from Linux: it runs on the core, or waits for its turn. Without the
 * lock the result is only a hint.
 */
bool decouple_runs(struct decouple_seat *seat);
/* True if the core runs the thread at this moment. */
bool decouple_has_core(struct decouple_seat *seat);
/* True if the thread is in Linux. It then needs the caller's lock to return to its core. */
bool decouple_keep_in_linux(struct decouple_seat *seat);
/* Takes the core from a thread that is kept in Linux, and does not wake the thread. */
void decouple_take_away(struct task_struct *task);
/* Makes the thread, which is away, look at its seat. */
void decouple_call_back(struct decouple_seat *seat);
/* The thread keeps its present affinity when it leaves the core. */
void decouple_note_rebound(struct decouple_seat *seat);
/* True if the thread's user may dump its memory. */
bool decouple_is_dumpable(struct decouple_seat *seat);

/* ---- A move: prepare, claim, and then summon or discard */

struct decouple_thread;

/* Makes all that @task needs on a core. May sleep. The result may be NULL, or an error pointer. */
struct decouple_thread *decouple_prepare(struct task_struct *task);
struct mm_struct *(decouple_prepared_mm)(struct decouple_thread *prepared, struct task_struct *task);
/* Has @task go to the seat of @claim before its next instruction. Returns 0 or a negative error. */
int decouple_summon(struct decouple_thread *prepared, struct task_struct *task, s64 claim);
void decouple_discard(struct decouple_thread *prepared);
/* @task was recoupled on request, and needs nothing for a further move. */
void decouple_drop_contexts(struct task_struct *task);
/* Frees the cores of threads that have begun to exit. */
void decouple_release_exiting(void);

/* ---- The cores that a thread may have */

/* The cores that the cpuset of @task permits, or that root has granted. */
void decouple_allowed_cores(struct task_struct *task, struct cpumask *allowed);
/* The affinity of @task, with the CPUs that are offline for a job. */
void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus);
bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu);
/* The only CPU that @task may use, or -1. */
int decouple_only_cpu(struct task_struct *task);
/* 0, or the error for a limit of @task that cannot hold on a compute core. */
int decouple_check_limits(struct task_struct *task);
/* True if Linux needs @core, so that @task cannot have it. decouple_lock is held. */
bool decouple_keeps_core(struct decouple_core *core, struct task_struct *task);
/* True for a stopped or frozen thread, which lends its core. */
bool decouple_is_halted(struct task_struct *task);
/* Brings the table of cores up to date. */
void decouple_before_survey(void);
/* Linux gets the free cores that the mode has borrowed: on request, or before a program counts CPUs. */
void decouple_give_back(void);
void decouple_give_back_for_count(void);

/* ---- Jobs and accounts */

/* Starts the rounds of the monitor. */
void decouple_monitor(void);
/* @task has joined @job. decouple_lock is held. */
void decouple_note_member(struct task_struct *task, struct decouple_job *job);
/* The time of the traps' ways to Linux and back, for the thread of @core; 0 for the core -1. */
u64 decouple_delay_ns(int core);
ssize_t decouple_show_interruptions(struct decouple_seat *seat, char *buf);
/* The other tasks that have run on the physical core of @core, for the file "sibling". */
ssize_t decouple_show_sibling(unsigned int core, char *buf);

/* ---- Work in the name of a thread */

/* Linux's own handler executes the system call in @regs. */
long (decouple_execute_call)(struct pt_regs *regs);
/* Makes a system call with one argument in the name of current. */
long (decouple_make_call)(unsigned int number, unsigned long argument);
/* @task does @work before it returns to user mode, or ends. */
int (decouple_add_work)(struct task_struct *task, struct callback_head *work,
			enum task_work_notify_mode how);
unsigned long decouple_fs_base(void);
/* The core stops answering clock(). The lock of @a is held. */
void decouple_withdraw_clock(struct decouple_answers *a);
/* Linux has mapped these pages without a fault of the thread. */
void mk_note_fault(struct mm_struct *mm, unsigned long address, unsigned int pages);

/* ---- Requests that only one mode has. The other one returns -ENOTTY. */

long decouple_set_turns(struct decouple_turns __user *user);
long decouple_own_ioctl(struct decouple_file *file, unsigned int cmd, void __user *user);

#endif /* __DECOUPLE_MODE_H */
