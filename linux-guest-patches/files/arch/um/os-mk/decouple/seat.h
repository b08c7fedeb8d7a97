/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The port's seats: each is a Thread of the microkernel and its frame.
 * decouple.h includes this file.
 */
#ifndef __DECOUPLE_SEAT_H
#define __DECOUPLE_SEAT_H

#include <linux/moduleparam.h>
#include <linux/task_work.h>
#include <asm/mk.h>
#include <asm/syscall.h>
#include <asm/timex.h>
#include <asm/unistd.h>
#include "../os-mk.h"

#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "decouple."

#define decouple_lock_table(flags)	spin_lock_irqsave(&decouple_lock, flags)
#define decouple_unlock_table(flags)	spin_unlock_irqrestore(&decouple_lock, flags)

/* A thread's signal mask in its own memory, written by the thread (mask.c, local-page.S). */
struct decouple_mask {
	u64 blocked;	/* signals */
	u64 next;
	u32 asked;	/* Linux has read the mask since it was lent */
};

struct decouple_seat {
	struct decouple_seat *next;	/* of the core; freed by RCU (seat.c) */
	struct decouple_core *core;
	int thread;		/* slot of the decoupled Thread */
	int doorbell;		/* CPU that traps are signalled to: task waits there */
	struct mk_decoupled_frame *frame;
	u8 *tiles;		/* the extended state, while task uses tiles */
	bool has_tiles;		/* task uses tiles */
	struct mk_inflight inflight;
	struct rcuwait wait;

	struct task_struct *task;	/* the thread that has the seat, or NULL */
	s64 claim;		/* number of the claim that gave task the seat */
	bool all_calls;		/* all system calls go to Linux (DECOUPLE_ALL_CALLS) */
	bool shares;		/* task may share the core (DECOUPLE_SHARE) */
	unsigned int slice_us;	/* time slice of a turn, or 0: no limit */
	bool entered;		/* the context of task is in the frame */
	bool away;		/* task runs on the core, or waits for its turn */
	bool leave;		/* task was asked to leave */
	u64 returns;		/* how often a task came back from being away */
	struct decouple_unmapped *awaited_by;	/* see unmap.c */
	u64 awaited;		/* `returns` at that time */
	unsigned long local;	/* address of the mapping for local calls, or 0 */
	bool local_on;		/* the frame allows local calls */
	struct decouple_mask *mask;	/* or NULL */
	bool mask_lent;		/* the mask of task is in *mask, task->blocked is old */

	bool urgent;		/* Linux's work for task has more weight (account.c) */
	u8 linux_ticks;		/* ticks in excess on Linux's CPUs (account.c) */
	u64 seen_runtime;	/* sum_exec_runtime of task at the last tick, in ns */

	bool charged;		/* time is charged to task, because it is away */
	u64 charged_ticks;	/* TSC ticks of this run that are charged already */
	bool polls;		/* the context polls for the thread's trap */
	u64 polled_ticks;	/* TSC ticks of this run for which the context has polled */
	u64 deducted_ticks;	/* the part of those that charge() has left out */
	u64 cgroup_ns;		/* charged to task, and not yet to its cgroup */
	u64 cgroup_user_ns;	/* the same with the context's polling */
	bool timer_due;		/* a CPU timer of task or of its process is due */
	u64 call;		/* system call of the last trap, or DECOUPLE_SYSCALLS */

	u64 ran_ns;		/* all time that was charged on this seat */
	u64 sampled_ns;		/* perf has its samples up to this value of ran_ns (sample.c) */
	u64 sample_due_ns;	/* ran_ns at the tick that has asked for a sample, or 0 */

	/* Interruptions of all threads of the core. Only the core's first seat counts them. */
	u64 reclaims, samples;
};

bool decouple_dma_confined(void);

/* The seat that @task has, or NULL. */
static inline struct decouple_seat *decouple_seat_of(struct task_struct *task)
{
	return task->thread.decoupled;
}

static inline void decouple_set_seat(struct task_struct *task, struct decouple_seat *seat)
{
	WRITE_ONCE(task->thread.decoupled, seat);
}

/* True if the user of the seat's thread may dump its memory. */
static inline bool decouple_is_dumpable(struct decouple_seat *seat)
{
	struct mm_struct *mm = seat->task->mm;

	return mm && __get_dumpable(mm->flags) == SUID_DUMP_USER;
}

/* True if the core runs the thread of @seat at this moment. */
static inline bool decouple_has_core(struct decouple_seat *seat)
{
	return READ_ONCE(seat->frame->state) == MK_FRAME_RUNNING;
}

/* True if the core runs the thread of @seat, or will when the thread's turn comes. */
static inline bool decouple_runs(struct decouple_seat *seat)
{
	u32 state = READ_ONCE(seat->frame->state);

	return seat->task && seat->entered &&
	       (state == MK_FRAME_RUNNING || state == MK_FRAME_ANSWERED);
}

/* True if the thread of @seat is in Linux. The caller's decouple_lock keeps the thread there. */
static inline bool decouple_keep_in_linux(struct decouple_seat *seat)
{
	return !READ_ONCE(seat->away);
}

/* The protection of compute cores from Linux, for sysfs (docs/reference/decouple-abi.md). */
static inline const char *decouple_trust(void)
{
	return decouple_dma_confined() ? "guarded, devices too" : "guarded";
}

/* The port needs nothing but the seat to run a thread. */
struct decouple_thread;

static inline struct decouple_thread *decouple_prepare(struct task_struct *task)
{
	return NULL;
}

static inline void decouple_discard(struct decouple_thread *prepared)
{
}

/* @task has a new seat. Make it return to user mode soon: there it moves to its core. */
static inline int decouple_summon(struct decouple_thread *prepared, struct task_struct *task,
				  s64 claim)
{
	if (task != current)
		kick_process(task);
	return 0;
}

/* All flags that DECOUPLE_ATTACH accepts. */
#define DECOUPLE_ATTACH_FLAGS	(DECOUPLE_ALL_CALLS | DECOUPLE_SHARE)

/* seat.c */
int decouple_add_seat(struct decouple_core *core);
void decouple_free_seats_soon(struct decouple_core *core);
void decouple_ring_here(struct decouple_seat *seat);
void decouple_take_doorbell(struct decouple_seat *seat);
void decouple_seat_taken(struct decouple_seat *seat);
void decouple_seat_left(struct decouple_seat *seat);
void decouple_note_detach(struct task_struct *task, u32 flags);
void decouple_end_job(struct decouple_file *file);

/* monitor.c */
int decouple_monitor_init(void);
void decouple_monitor(void);

/* offer.c */
void decouple_clear_offers(struct decouple_mask *mask);
void decouple_put_shared_answers(struct mk_answers *shared);
void decouple_end_answers(void);

#define decouple_execute_call(regs)	mk_execute_call(regs)

/* current does @work before it returns to user mode, or ends. */
#define decouple_add_work(work)	task_work_add(current, work, TWA_NONE)

/* turns.c */
void decouple_set_slice(struct decouple_seat *seat);
void decouple_end_turns(struct decouple_seat *seat);
void decouple_stop(struct decouple_seat *seat);
long decouple_set_turns(struct decouple_turns __user *user);

/* cpus.c */
void decouple_tell_cpu(struct task_struct *t);

/* account.c */
void decouple_went(struct decouple_seat *seat, bool answered);
void decouple_came(struct decouple_seat *seat);
void decouple_polled(struct decouple_seat *seat, u64 ticks);
void decouple_charge_cgroup(struct decouple_seat *seat);
ssize_t decouple_show_interruptions(struct decouple_seat *first, char *buf);

/* sample.c */
bool decouple_ask_for_sample(struct decouple_seat *seat);
void decouple_take_sample(struct decouple_seat *seat);

/* local.c */
unsigned long decouple_map_local(unsigned int cpu, struct decouple_mask **mask);
void decouple_begin_local(struct decouple_seat *seat, unsigned long mapping,
			  struct decouple_mask *mask);
void decouple_choose_local(struct decouple_seat *seat);
bool decouple_end_local(struct decouple_seat *seat);

/* mask.c */
struct decouple_mask *decouple_pin_mask(unsigned long at);
void decouple_unpin_mask(struct decouple_mask *mask);
void __decouple_lend_mask(struct decouple_seat *seat);
void __decouple_return_mask(struct decouple_seat *seat);

/* To call when the last trap is answered and current is about to leave Linux. */
static inline void decouple_lend_mask(struct decouple_seat *seat)
{
	if (unlikely(seat->call == __NR_rt_sigprocmask) && seat->local_on && seat->mask)
		__decouple_lend_mask(seat);
}

static inline void decouple_return_mask(struct decouple_seat *seat)
{
	if (unlikely(seat->mask_lent))
		__decouple_return_mask(seat);
}

/* Nothing to do: the port borrows no cores from Linux. */
static inline void decouple_give_back(void)
{
}

/* Compute cores are no CPUs of this Linux, so no cpuset and no topology concerns them. */
static inline void decouple_allowed_cores(struct task_struct *task, struct cpumask *allowed)
{
	cpumask_setall(allowed);
}

static inline unsigned int decouple_fit(struct decouple_core *core, struct task_struct *task)
{
	return 0;
}

static inline long decouple_own_ioctl(struct decouple_file *file, unsigned int cmd,
				      void __user *user)
{
	return -ENOTTY;
}

/* The only CPU that @task may use, or -1. A machine with one service core binds no thread. */
static inline int decouple_only_cpu(struct task_struct *task)
{
	const struct cpumask *cpus;
	unsigned long flags;
	int cpu;

	raw_spin_lock_irqsave(&task->pi_lock, flags);
	cpus = task->user_cpus_ptr;
	if (num_online_cpus() > 1 && task->nr_cpus_allowed == 1)
		cpus = &task->cpus_mask;
	cpu = cpus && cpumask_weight(cpus) == 1 ? cpumask_first(cpus) : -1;
	raw_spin_unlock_irqrestore(&task->pi_lock, flags);
	return cpu;
}

/* Only the module lends the core of a stopped thread. */
static inline bool decouple_is_halted(struct task_struct *task)
{
	return false;
}

/* Only the module measures the time that forwarded calls cost a job. */
static inline u64 decouple_delay_ns(int core)
{
	return 0;
}

/* The port has nothing to do in these steps of the common files. */
static inline void decouple_add_costs(struct decouple_costs *costs, int core) { }
static inline void decouple_displace(struct task_struct *task, struct decouple_seat *seat,
				     bool lends) { }
static inline void decouple_drop_contexts(struct task_struct *task) { }
static inline void decouple_give_back_for_count(void) { }
static inline void decouple_withdraw_clock(struct decouple_answers *a) { }

/* run.c */
void decouple_take_away(struct task_struct *task);

static inline bool decouple_trapped(struct decouple_seat *seat)
{
	/* The core stores the state after the rest of the frame. */
	return smp_load_acquire(&seat->frame->state) == MK_FRAME_TRAPPED;
}

/*
 * True if an interrupt other than the doorbell is pending on this CPU. Interrupts
 * are off. (GS base is this vCPU's page.)
 */
static __always_inline bool decouple_interrupt_pending(void)
{
	u64 pending;

	asm volatile("movq %%gs:%c1, %0"
		     : "=r" (pending)
		     : "i" (offsetof(struct mk_vcpu_state, pending)));
	return pending & ~BIT_ULL(MK_PENDING_DOORBELL_BIT);
}

#endif /* __DECOUPLE_SEAT_H */
