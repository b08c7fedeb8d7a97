/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The port's seats. A thread with a seat is an ordinary task on the CPU of its core, and no other
 * program runs on that CPU. decouple.h includes this file.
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

/*
 * Values of decouple_seat.place. Any other value is the claim of a thread that is in Linux for a
 * trap. That thread may return to its program without decouple_lock, which all cores share.
 */
#define DECOUPLE_IN_LINUX	0	/* the thread needs decouple_lock to run on the core */
#define DECOUPLE_AWAY		-1	/* the thread runs on the core, or waits for its turn */

struct decouple_seat {
	struct decouple_seat *next;	/* of the core; freed by RCU (seat.c) */
	struct decouple_core *core;
	struct mk_answers *answers;	/* the page of offers; only a core's first seat has one */

	/* The claim, under decouple_lock. */
	struct task_struct *task;	/* the thread that has the seat, or NULL */
	s64 claim;		/* number of the claim that gave task the seat */
	u32 flags;		/* of struct decouple_attach */
	bool shares;		/* task may share the core (DECOUPLE_SHARE) */
	unsigned int slice_us;	/* time slice of a turn, or 0: no limit */
	bool entered;		/* task has been on the core */
	bool leave;		/* task was asked to leave */

	s64 place;		/* where task is */
	struct rcuwait wait;	/* task sleeps here until its turn */

	/* Only task uses these, while it is away. */
	u64 trap_tsc;		/* of the trap that Linux handles, or 0 */
	u64 call;		/* system call of that trap, or DECOUPLE_SYSCALLS */

	u64 way_ticks;		/* of a trap's way to Linux and back, or 0 (run.c) */
	u64 remote_ticks;	/* of task's ways to the deputy and back, for its calls */

	/* Under the lock of the core's turns (turns.c). */
	struct list_head waiting;
	u64 slice_ns;
	u64 ticket;		/* the seat's place in the queue until its next turn, or 0 */

	/* Interruptions of all threads of the core. Only the core's first seat counts them. */
	u64 reclaims, samples, crowdings, bindings;
	/* Why the core was last refused, or NULL (choose.c). Only the first seat has that, too. */
	const char *kept_for;
	char keeper[4 * TASK_COMM_LEN + 96];

	struct decouple_tap tap;
} ____cacheline_aligned;

bool decouple_dma_confined(void);

/* The seat that @task has, or NULL. */
static inline struct decouple_seat *decouple_seat_of(struct task_struct *task)
{
	return READ_ONCE(task->thread.decoupled);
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

/* True if the core runs the thread of @seat, or will when the thread's turn comes. */
static inline bool decouple_runs(struct decouple_seat *seat)
{
	return seat->task && READ_ONCE(seat->place) == DECOUPLE_AWAY;
}

/* True if the core runs the thread of @seat at this moment. */
static inline bool decouple_has_core(struct decouple_seat *seat)
{
	return decouple_runs(seat) && list_empty(&seat->waiting);
}

/* True if the thread of @seat is in Linux. The thread then needs the caller's decouple_lock. */
static inline bool decouple_keep_in_linux(struct decouple_seat *seat)
{
	s64 place = READ_ONCE(seat->place);

	/* Only the thread's return to its core can make the exchange fail. */
	return place != DECOUPLE_AWAY && try_cmpxchg(&seat->place, &place, DECOUPLE_IN_LINUX);
}

/* True if current, which has or had @seat, now counts as away. No other thread can take it then. */
static inline bool decouple_hold_seat(struct decouple_seat *seat)
{
	s64 claim = current->thread.claim;

	return claim && try_cmpxchg(&seat->place, &claim, DECOUPLE_AWAY);
}

static inline void decouple_let_go(struct decouple_seat *seat)
{
	/* Pairs with the exchange in decouple_keep_in_linux(). */
	smp_store_release(&seat->place, current->thread.claim);
}

/* Makes the thread of @seat, which is away, look at the seat. */
static inline void decouple_call_back(struct decouple_seat *seat)
{
	rcuwait_wake_up(&seat->wait);
	kick_process(seat->task);
}

static inline const char *decouple_mode_name(void)
{
	return "boot";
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

#define decouple_prepared_mm(prepared, task)	READ_ONCE((task)->mm)

/* @task has a new seat. Make it return to user mode soon: there it moves to its core. */
static inline int decouple_summon(struct decouple_thread *prepared, struct task_struct *task,
				  s64 claim)
{
	kick_process(task);
	return 0;
}

/* All flags that DECOUPLE_ATTACH accepts. */
#define DECOUPLE_ATTACH_FLAGS	(DECOUPLE_ALL_CALLS | DECOUPLE_SHARE | DECOUPLE_REMOTE_CALLS)

/* roles.c */
int decouple_roles_init(void);

/* deputy.c */
unsigned int decouple_service_core_of(unsigned int cpu);
int decouple_appoint_deputy(void);

/* True if this CPU has a deputy, on a core that is still a service core. */
static inline bool decouple_has_deputy(void)
{
	struct mk_vcpu_state *vcpu = mk_this_vcpu();

	return vcpu->mk_deputy_slot && cpumask_test_cpu(vcpu->mk_deputy_core, &mk_service_cpus);
}

/* choose.c */
void decouple_review_siblings(unsigned int cpu);
bool decouple_is_shielded(unsigned int cpu);
bool decouple_leaves_cpu(void);
void decouple_note_arrival(struct task_struct *next);
void decouple_note_binding(struct task_struct *task);

/* bound.c */
void decouple_batons_init(void);
bool decouple_awaits_baton(void);
bool decouple_awaits_rank(void);
void decouple_drop_baton(void);
bool decouple_is_hogged(unsigned int home);

/* company.c */
void decouple_charge_guests(unsigned int core);
void decouple_review_guests(void);
void decouple_note_guest(struct task_struct *next);
void decouple_note_host(unsigned int core, struct task_struct *task);

/* loan.c */
void decouple_loans_init(void);
void decouple_close_core(struct decouple_seat *seat);
void decouple_begin_loan(struct task_struct *task);
void decouple_take_back(struct decouple_seat *seat);
void decouple_end_loan(unsigned int cpu);
bool decouple_is_lent(unsigned int cpu);
bool decouple_is_lent_to(unsigned int cpu, struct task_struct *p);
bool decouple_awaits_loan(void);

/* aside.c */
void decouple_stay_aside(struct decouple_seat *seat);
bool decouple_awaits_core(void);
bool __decouple_is_profiled(void);

/* True if a quota has throttled @task, or may do so before the task can react. */
#define decouple_lacks_quota(task)	sched_lacks_quota(task, 50 * NSEC_PER_USEC)

static inline bool decouple_is_profiled(void)
{
#ifdef CONFIG_PERF_EVENTS
	return unlikely(READ_ONCE(current->perf_event_ctxp)) && __decouple_is_profiled();
#else
	return false;
#endif
}

/* monitor.c */
int decouple_monitor_init(void);

/* call.c */
void decouple_end_answers(void);

/* True while a tracer, a filter or the audit must see each call of current. */
static inline bool decouple_is_observed(void)
{
	return read_thread_flags() & _TIF_SYSCALL_WORK;
}

#define decouple_execute_call(regs)	mk_execute_call(regs)
#define decouple_make_call(number, argument)	sys_call_table[number](argument, 0, 0, 0, 0, 0)

/* @task does @work before it returns to user mode, or ends. */
#define decouple_add_work(task, work, how)	task_work_add(task, work, how)

/* turns.c */
void decouple_turns_init(void);
void decouple_set_slice(struct decouple_seat *seat);
bool decouple_has_turn(struct decouple_seat *seat);
void decouple_await_turn(struct decouple_seat *seat);
bool decouple_others_wait(struct decouple_seat *seat);
void decouple_note_pause(struct decouple_seat *seat);
void decouple_end_turns(struct decouple_seat *seat);

/* Every core is a CPU of this Linux, so the affinities and the topology are Linux's own. */
static inline void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus)
{
	cpumask_copy(cpus, &task->cpus_mask);
}

static inline bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu)
{
	return cpumask_test_cpu(cpu, &task->cpus_mask);
}

static inline void decouple_cpus_of_linux(struct cpumask *cpus)
{
	cpumask_copy(cpus, cpu_online_mask);
}

/* The CPU for the driver's own work. */
static inline unsigned int decouple_housekeeper(void)
{
	return 0;
}

static inline unsigned long decouple_fs_base(void)
{
	return PT_REGS_REG(current_pt_regs(), FS_BASE);
}

/* Linux's scheduler enforces all limits of a decoupled thread. */
static inline int decouple_check_limits(struct task_struct *task)
{
	return 0;
}

static inline long decouple_own_ioctl(struct decouple_file *file, unsigned int cmd,
				      void __user *user)
{
	return -ENOTTY;
}

/* The only CPU that @task may use, or -1. */
static inline int decouple_only_cpu(struct task_struct *task)
{
	return READ_ONCE(task->nr_cpus_allowed) == 1 ? cpumask_first(&task->cpus_mask) : -1;
}

/* Only the module lends the core of a stopped thread. */
static inline bool decouple_is_halted(struct task_struct *task)
{
	return false;
}

/* The port has nothing to do in these steps of the common files. */
static inline void decouple_before_survey(void) { }
static inline void decouple_discard(struct decouple_thread *prepared) { }
static inline void decouple_drop_contexts(struct task_struct *task) { }
static inline void decouple_give_back(void) { }
static inline void decouple_give_back_for_count(void) { }
static inline void decouple_note_rebound(struct decouple_seat *seat) { }
static inline void decouple_release_exiting(void) { }
static inline void decouple_withdraw_clock(struct decouple_answers *a) { }

#endif /* __DECOUPLE_SEAT_H */
