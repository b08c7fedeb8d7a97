/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The module's seats. Each core has one, with the memory that Linux and the core share.
 * decouple.h includes this file. mode.h lists the functions that the common files call.
 */
#ifndef __DECOUPLE_SEAT_H
#define __DECOUPLE_SEAT_H

#include <linux/errno.h>
#include <linux/math64.h>
#include <linux/sched/signal.h>
#include <asm/fsgsbase.h>
#include <asm/syscall.h>
#include <asm/tsc.h>
#include <mk_abi.h>
#include "compat/hidden.h"
#include "compat/newer.h"
#include "compat/older.h"

/*
 * Values of decouple_seat.place. Any other value is the claim of a thread that is in Linux for a
 * trap. That thread may return to its core without decouple_lock, which all cores share.
 */
#define DECOUPLE_IN_LINUX	0	/* the thread needs decouple_lock to get onto the core */
#define DECOUPLE_AWAY		-1	/* the thread runs on the core */

/* The reasons for which Linux disturbs a thread that has not asked for it. */
enum decouple_cause {
	DECOUPLE_BY_RECLAIM,
	DECOUPLE_BY_OWN_THREAD,
	DECOUPLE_BY_OTHER_PROCESS,
	DECOUPLE_BY_MEMBARRIER,
	DECOUPLE_BY_PROFILER,
	DECOUPLE_CAUSES
};

/* A hardware counter, as Linux's driver has chosen it. Without padding, for memcmp(). */
struct decouple_counter {
	u64 select, index;
	u32 select_register, value_register;
};

/* The stay on its core of a thread that has events of perf (counters/). */
struct decouple_stay {
	u64 began;		/* TSC, or 0 between stays */
	u64 asleep_since;	/* TSC from which on the thread's context has slept, or 0 */
	u64 newest;		/* the highest id of an event at the beginning */
	unsigned long pinned;	/* a bit for each context of perf */
	bool has_failed;	/* the core has refused a register */
	bool keeps_counters, is_short;	/* see decouple_settle_shortage() */
	unsigned int retries;	/* stays that the monitor has ended for the same shortage */
	unsigned int count;
	struct decouple_counter counters[MK_LINK_REGISTERS];
	/* For each counter: its event, its last value, and its increase in the last stay. */
	u64 ids[MK_LINK_REGISTERS], values[MK_LINK_REGISTERS], gains[MK_LINK_REGISTERS];
};

/* The fields are grouped by their owner. Each group names the rule for its writers. */
struct decouple_seat {
	/* Constant after the module's start. */
	struct decouple_seat *next;	/* always NULL: threads cannot share a core */
	struct decouple_core *core;
	struct mk_link *link;	/* the first of the pages that Linux and the core share */
	struct mk_decoupled_frame *frame;
	size_t shared_bytes;
	unsigned int irq;	/* the core wakes the Linux context of task by it */

	/* core/launch.c, boost.c and speed.c, under the pool's lock or in a callback of hotplug. */
	bool alive;		/* the microkernel runs on the core */
	bool had_policy;	/* speed.c has seen the CPU with a policy of cpufreq */
	const char *kept_for;	/* why the pool has last left the CPU to Linux (losses.c), or NULL */
	bool forbids_boost;	/* the administrator's setting at the last claim */
	u32 speed_register;	/* the MSR by which the core sets its frequency, or 0 */
	u64 speed, idle_speed;	/* its values with a thread, and on a sibling without one */

	/* The claim: the common files and seat.c, under decouple_lock. */
	struct task_struct *task;	/* the thread that has the seat, or NULL */
	struct mm_struct *mm;	/* of task, even while task exits; or NULL */
	s64 claim;		/* number of the claim that gave task the seat */
	u32 flags;		/* of struct decouple_attach */
	bool shares;
	unsigned int slice_us;
	bool entered;		/* task has been on the core */
	bool leave;		/* task was asked to leave */
	bool granted;		/* root has given task the core, whatever its cpuset says */
	int concurrency_id;	/* the mm_cid of task on the core (thread/ids.c), or -1 */
	unsigned long sleeps, was_awake_at;	/* of task; see thread/rest.c */

	/* Any folder, without a lock. */
	s64 place;		/* where task is */
	atomic_t takers;	/* threads that wait for the pool to take the CPU */
	struct rcuwait wait;
	bool rebound;		/* task has set its affinity since the claim */
	u64 charged_until;	/* TSC up to which task has paid while its context sleeps; or 0 */
	u64 delay_ticks;	/* of the ways of task's traps to Linux and back */
	u64 linger_rounds;	/* returns from MWAIT of the lingering context of task */
	atomic64_t interruptions[DECOUPLE_CAUSES];
	unsigned long to_merge[16];	/* addresses of future huge pages (merge.c), or 0 */

	/*
	 * The state of the core. The context of task writes it, or a holder of decouple_lock who keeps
	 * task in Linux. core/lend.c has the borrowed address space, and the thread's settings there.
	 */
	struct mm_struct *lent;
	u64 spec_ctrl;
	bool tiles, has_forbidden_boost;
	/* The place for the extended state of task while the core's registers hold it, or NULL. */
	void *xstate;
	/* counters/, by the same rule. */
	u64 association;	/* the core's class and monitoring id of resctrl */
	struct decouple_stay stay;

	/* upcalls/ */
	struct decouple_receiver *receiver;	/* if task takes upcalls */
	spinlock_t slots_lock;	/* keeps a right of task from reaching the next thread */

	struct decouple_tap tap;
};

static inline struct decouple_seat *decouple_seat_of(struct task_struct *task)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	for_each_decouple_seat(seat, core)
		if (seat->task == task)
			return seat;
	return NULL;
}

/* Nothing to do: struct task_struct has no field for the seat, so seat->task must do. */
static inline void decouple_set_seat(struct task_struct *task, struct decouple_seat *seat)
{
}

static inline bool decouple_has_core(struct decouple_seat *seat)
{
	/* The core writes the state after the rest of the frame. */
	u32 state = smp_load_acquire(&seat->frame->state);

	return state == MK_FRAME_ANSWERED || state == MK_FRAME_RUNNING;
}

/* The area through which the extended state goes to the core and back. */
static inline void *decouple_xsave_area(struct decouple_seat *seat)
{
	return seat->tiles ? (void *)(seat->frame + 1) : seat->frame->xsave;
}

static inline bool decouple_runs(struct decouple_seat *seat)
{
	return seat->task && READ_ONCE(seat->place) == DECOUPLE_AWAY;
}

static inline bool decouple_has_trapped(struct mk_decoupled_frame *frame)
{
	/* The core writes the state after the rest of the frame. */
	return smp_load_acquire(&frame->state) == MK_FRAME_TRAPPED;
}

/* True if the thread of @seat is in Linux. The thread then needs the caller's decouple_lock. */
static inline bool decouple_keep_in_linux(struct decouple_seat *seat)
{
	s64 place = READ_ONCE(seat->place);

	/* Only the thread's return to its core can make the exchange fail. */
	return place != DECOUPLE_AWAY && try_cmpxchg(&seat->place, &place, DECOUPLE_IN_LINUX);
}

/* True for a thread that is stopped or frozen. A tracer's stops are short, and do not count. */
static inline bool decouple_is_halted(struct task_struct *task)
{
	return task_is_stopped(task) || is_frozen_by_version_1(task) ||
	       (cgroup_task_frozen(task) && READ_ONCE(task->jobctl) & JOBCTL_TRAP_FREEZE);
}

static inline void decouple_count_interruption(struct decouple_seat *seat,
					       enum decouple_cause cause)
{
	atomic64_inc(&seat->interruptions[cause]);
}

#define DECOUPLE_ATTACH_FLAGS	DECOUPLE_ALL_CALLS

static inline u64 mk_ticks_to_ns(u64 ticks)
{
	return mul_u64_u32_div(ticks, USEC_PER_SEC, tsc_khz);
}

static inline u64 mk_ns_to_ticks(u64 ns)
{
	return mul_u64_u32_div(ns, tsc_khz, USEC_PER_SEC);
}

/* Two cores' time stamp counters can differ a little, so `since` can lie after `now`. */
static inline u64 mk_ticks_between(u64 since, u64 now)
{
	return max_t(s64, 0, now - since);
}

/* core/ */
const char *decouple_layout(void);

/* placement/ */
void decouple_obey_smt(void);

static inline void decouple_before_survey(void)
{
	decouple_obey_smt();
}

/* usage/ */
ssize_t decouple_show_steady_jobs(char *buf);

/* thread/ */
ssize_t decouple_show_contexts(char *buf);

/* Linux's own handler executes the system call in @regs. */
static inline long decouple_execute_call(struct pt_regs *regs)
{
	return call_hidden(x64_sys_call)(regs, regs->orig_ax);
}

/* Makes a system call with one argument in the name of current. */
static inline long decouple_make_call(unsigned int number, unsigned long argument)
{
	struct pt_regs regs = { .orig_ax = number, .di = argument };

	return has_hidden(x64_sys_call) ? decouple_execute_call(&regs) : -ENOSYS;
}

/* @task does @work before it returns to user mode, or ends. */
#define decouple_add_work(task, work, how)	call_hidden(task_work_add)(task, work, how)

static inline unsigned long decouple_fs_base(void)
{
	return rdfsbase();
}

/* Makes the thread of @seat, which is away, look at the seat. */
static inline void decouple_call_back(struct decouple_seat *seat)
{
	rcuwait_wake_up(&seat->wait);
}

/* The pool asks whether Linux needs a core, and only boot mode's scheduler knows the jobs. */
static inline bool decouple_keeps_core(struct decouple_core *core, struct task_struct *task)
{
	return false;
}

static inline void decouple_note_member(struct task_struct *task, struct decouple_job *job)
{
}

static inline void decouple_note_rebound(struct decouple_seat *seat)
{
	WRITE_ONCE(seat->rebound, true);
}

/* Nothing to do: the core reads Linux's own page tables. */
static inline void mk_note_fault(struct mm_struct *mm, unsigned long address, unsigned int pages)
{
}

static inline long decouple_set_turns(struct decouple_turns __user *user)
{
	return -ENOTTY;
}

/* Without Linux's function only root can move threads of other processes. */
#define ptrace_may_access(task, mode)						\
	(has_hidden(ptrace_may_access) ? call_hidden(ptrace_may_access)(task, mode) :	\
					 capable(CAP_SYS_PTRACE))

/* The address space of @task, if current may trace it. Without that check there are no windows. */
static inline struct mm_struct *decouple_mm_access(struct task_struct *task, unsigned int mode)
{
	struct mm_struct *mm = ERR_PTR(-EACCES);

	if (!has_hidden(ptrace_may_access))
		return ERR_PTR(-ENOTTY);
	/* The lock keeps an exec from changing the address space after the check. */
	if (down_read_killable(&task->signal->exec_update_lock))
		return ERR_PTR(-EINTR);
	if (READ_ONCE(task->mm) == current->mm || ptrace_may_access(task, mode))
		mm = get_task_mm(task) ?: ERR_PTR(-ESRCH);
	else if (!READ_ONCE(task->mm))
		mm = ERR_PTR(-ESRCH);
	up_read(&task->signal->exec_update_lock);
	return mm;
}

#define mm_access decouple_mm_access

#endif /* __DECOUPLE_SEAT_H */
