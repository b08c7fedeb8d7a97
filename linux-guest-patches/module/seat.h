/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The module's seats. Each core has one, with the memory that Linux and the core share.
 * decouple.h includes this file.
 */
#ifndef __DECOUPLE_SEAT_H
#define __DECOUPLE_SEAT_H

#include <linux/errno.h>
#include <linux/math64.h>
#include <asm/tsc.h>
#include <mk_abi.h>
#include "hidden.h"
#include "newer.h"
#include "older.h"

/*
 * Values of decouple_seat.place. Any other value is the claim of a thread that is in Linux for a
 * trap. That thread may return to its core without decouple_lock, which all cores share.
 */
#define DECOUPLE_IN_LINUX	0	/* the thread needs decouple_lock to get onto the core */
#define DECOUPLE_AWAY		-1	/* the thread runs on the core */

/* Milliseconds between two rounds of monitor.c. */
#define DECOUPLE_ROUND_MS	100

/* The reasons for which Linux disturbs a thread that has not asked for it. */
enum decouple_cause {
	DECOUPLE_BY_RECLAIM,
	DECOUPLE_BY_OWN_THREAD,
	DECOUPLE_BY_OTHER_PROCESS,
	DECOUPLE_BY_MEMBARRIER,
	DECOUPLE_BY_PROFILER,
	DECOUPLE_CAUSES
};

/* A CPU's place in the machine; see struct decouple_cpu. */
struct decouple_place {
	u32 first_sibling, linux_cpu, package, node, max_khz;
};

extern struct decouple_place decouple_places[MK_MAX_CORES];

/* True if the CPUs are the same, or share their execution units (SMT). */
static inline bool decouple_are_siblings(unsigned int one, unsigned int other)
{
	return decouple_places[one].first_sibling == decouple_places[other].first_sibling;
}

struct decouple_seat {
	struct decouple_seat *next;	/* always NULL: threads cannot share a core */
	struct decouple_core *core;
	struct mk_link *link;	/* the first of the pages that Linux and the core share */
	struct mk_decoupled_frame *frame;
	size_t shared_bytes;
	bool alive;		/* the microkernel runs on the core */
	unsigned int irq;	/* the core wakes the Linux context of task by it */
	struct rcuwait wait;
	u32 speed_register;	/* the MSR by which the core sets its frequency (speed.c), or 0 */
	u64 speed, idle_speed;	/* its values with a thread, and on a sibling without one */
	bool had_policy;	/* speed.c has seen the CPU with a policy of cpufreq */

	struct task_struct *task;	/* the thread that has the seat, or NULL */
	struct mm_struct *mm;	/* of task, even while task exits; or NULL */
	s64 claim;		/* number of the claim that gave task the seat */
	s64 place;		/* where task is */
	bool all_calls;
	bool shares;
	unsigned int slice_us;
	bool entered;		/* task has been on the core */
	bool leave;		/* task was asked to leave */
	bool rebound;		/* task has set its affinity since the claim */
	bool granted;		/* root has given task the core, whatever its cpuset says */
	u64 charged_until;	/* TSC up to which task has paid while its context sleeps; or 0 */
	atomic64_t interruptions[DECOUPLE_CAUSES];

	/* The address space that the core has borrowed, and the settings of the thread there. */
	struct mm_struct *lent;
	u64 spec_ctrl;
	bool tiles;
	/* The place for the extended state of task while the core's registers hold it, or NULL. */
	void *xstate;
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

/* True if the thread of @seat is in Linux. The thread then needs the caller's decouple_lock. */
static inline bool decouple_keep_in_linux(struct decouple_seat *seat)
{
	s64 place = READ_ONCE(seat->place);

	/* Only the thread's return to its core can make the exchange fail. */
	return place != DECOUPLE_AWAY && try_cmpxchg(&seat->place, &place, DECOUPLE_IN_LINUX);
}

static inline void decouple_count_interruption(struct decouple_seat *seat,
					       enum decouple_cause cause)
{
	atomic64_inc(&seat->interruptions[cause]);
}

#define DECOUPLE_DETACH_FLAGS	DECOUPLE_HAND_OVER
#define DECOUPLE_ATTACH_FLAGS	DECOUPLE_ALL_CALLS

static inline u64 mk_ticks_to_ns(u64 ticks)
{
	return mul_u64_u32_div(ticks, USEC_PER_SEC, tsc_khz);
}

/* Two cores' time stamp counters can differ a little, so `since` can lie after `now`. */
static inline u64 mk_ticks_between(u64 since, u64 now)
{
	return max_t(s64, 0, now - since);
}

/* core.c. In the port, asm/decouple.h declares these two. */
int decouple_give_core(unsigned int cpu);
void decouple_take_core(unsigned int cpu);

/* seat.c */
int decouple_add_seat(struct decouple_core *core);
void decouple_free_seat(struct decouple_seat *seat);
void decouple_seat_taken(struct decouple_seat *seat);
bool decouple_is_dumpable(struct decouple_seat *seat);
bool decouple_lend(struct decouple_seat *seat, u32 pcid, bool tiles, u64 spec_ctrl);
void *decouple_fetch_xstate(struct decouple_seat *seat);
void decouple_seat_left(struct decouple_seat *seat);
ssize_t decouple_show_interruptions(struct decouple_seat *seat, char *buf);

/* link.c */
void decouple_kick(struct decouple_seat *seat);
void decouple_check_life(struct decouple_seat *seat);
void decouple_ask(struct decouple_seat *seat, u32 requests);
void decouple_await(struct decouple_seat *seat);
bool decouple_call(struct decouple_seat *seat, u64 slot, u64 method, u64 first, u64 second);
void decouple_await_frame(struct decouple_seat *seat);
void decouple_interrupt(struct decouple_seat *seat);

/* Gives the frame to the core, with MK_ANSWER_* flags. */
static inline void decouple_give_frame(struct decouple_seat *seat, u32 answer)
{
	struct mk_decoupled_frame *frame = seat->frame;

	frame->answer = answer;
	/* The core sets `sleeping` before it reads the state: one notices the other. */
	xchg(&frame->state, MK_FRAME_ANSWERED);
	if (READ_ONCE(frame->sleeping))
		decouple_kick(seat);
}

/* launch.c */
int decouple_launch_init(void);
int decouple_prepare_core(struct decouple_seat *seat);
void decouple_set_number(unsigned int cpu);
int decouple_launch(struct decouple_seat *seat);
void decouple_park(struct decouple_seat *seat);
void decouple_send(u32 what, unsigned int cpu);

/* thread.c */
struct decouple_thread;
struct decouple_thread *decouple_prepare(struct task_struct *task);
void decouple_discard(struct decouple_thread *t);
int decouple_summon(struct decouple_thread *t, struct task_struct *task, s64 claim);
void decouple_take_away(struct task_struct *task);
void decouple_restart_sequences(bool (*is_wanted)(struct mm_struct *mm));
void decouple_drop_contexts(struct task_struct *task);
ssize_t decouple_show_contexts(char *buf);
void decouple_thread_exits(struct task_struct *task);

/* account.c */
void decouple_charge_all(void);

/* affinity.c */
extern struct cpumask decouple_absent;
void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus);
unsigned int decouple_last_pass(void);
bool decouple_has_left_alone(struct task_struct *task, unsigned int since);
bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu);
int decouple_bind(struct task_struct *task, struct cpumask *cpus, bool refused);
void decouple_inherit_binding(struct task_struct *parent, struct task_struct *child);
void decouple_forget_binding(struct task_struct *task);
int decouple_before_leaving(unsigned int cpu, const struct cpumask *cpus);
void decouple_restore_affinities(bool for_good);

/* calls.c */
struct task_struct *decouple_get_thread(pid_t tid);
void decouple_wrap_calls(void);
bool decouple_sees_filters(void);
bool decouple_sees_bindings(void);

/* events.c */
extern atomic_t decouple_compactions;
int decouple_events_init(void);
void decouple_events_exit(void);

/* futex.c */
void decouple_futex_init(void);
long decouple_futex(struct decouple_thread *t, struct pt_regs *regs);
void decouple_review_futexes(void);
void decouple_futex_exit(void);

/* irqs.c */
struct decouple_irq {
	unsigned int cpu;	/* that takes the interrupt, or will take it after a pending move */
	bool is_managed, is_pending;
	struct cpumask mask;
};

bool decouple_read_irq(unsigned int irq, struct decouple_irq *state);
int decouple_save_irqs(unsigned int cpu);
void decouple_restore_irqs(bool for_good);

/* job.c */
long decouple_follow(struct decouple_file *file);
long decouple_prepare_job(void);
long decouple_job_state(struct decouple_file *file, struct decouple_job_state __user *user);
void decouple_end_job(struct decouple_file *file);
void decouple_inherit_job(struct task_struct *parent, struct task_struct *child);
void decouple_leave_job(void);
void decouple_note_core(struct task_struct *task, int core);
void decouple_note_detach(struct task_struct *task, u32 flags);
bool decouple_is_colleague(struct task_struct *task, struct decouple_file *file);
pid_t decouple_job_number(struct task_struct *task);
bool decouple_review_jobs(void);
ssize_t decouple_show_steady_jobs(char *buf);

/* limits.c */
void decouple_read_cpuset(struct cgroup_subsys_state *own, struct cpumask *cpus);
void decouple_cpuset_of(struct task_struct *task, struct cpumask *cpus);
void decouple_allowed_cores(struct task_struct *task, struct cpumask *allowed);
int decouple_check_limits(struct task_struct *task);

/* local.c */
void decouple_choose_local_calls(struct decouple_seat *seat);
void decouple_review_local_calls(void);

/* monitor.c */
void decouple_monitor_init(void);
void decouple_monitor(void);
void decouple_monitor_exit(void);

/* siblings.c */
extern bool decouple_on_siblings;
const char *decouple_layout(void);
int decouple_choose_siblings(struct cpumask *pool, bool named);
int decouple_hold_smt_defences(void);
void decouple_release_smt_defences(void);

/* stat.c */
void decouple_count_busy(struct task_struct *task, unsigned int core, u64 ns);
u64 decouple_idle_ns(unsigned int cpu);
void decouple_wrap_stat(void);

/* steer.c */
int decouple_steer_init(void);
void decouple_note_neighbour(struct decouple_seat *seat, struct task_struct *task);
void decouple_note_switch(struct task_struct *previous, struct task_struct *next);
void decouple_review_steering(void);
void decouple_steer_exit(void);

/* quiet.c */
ssize_t decouple_show_sibling(unsigned int core, char *buf);

/* spare.c */
unsigned int decouple_housekeeper(void);

/* survey.c */
long decouple_survey(struct decouple_file *file, struct decouple_survey __user *user);

/* topology.c */
void decouple_note_topology(void);
bool decouple_has_busy_sibling(unsigned int cpu);
unsigned int decouple_fit(struct decouple_core *core, struct task_struct *task);

/* pool.c */
int decouple_pool_init(void);
void decouple_log_pool(void);
void decouple_pool_exit(void);
int decouple_take_siblings(void);
int decouple_take_cpu(unsigned int cpu, struct task_struct *task);
void decouple_give_back(void);
void decouple_give_back_after_job(void);
void decouple_give_back_soon(void);
unsigned int decouple_close_pool(bool for_good);
void decouple_give_all_back(void);
void decouple_open_pool(void);

/* trust.c */
int decouple_trust_init(void);
bool decouple_dma_confined(void);
const char *decouple_trust(void);

/* guard/guard.c */
int decouple_guard_init(void);
void decouple_guard_exit(void);
int decouple_guard_launch(void);
void decouple_guard_withdraw(void);
bool decouple_is_guarded(void);
bool decouple_guard_broadcast(u32 pcid, u64 address, u32 pages);

/* bell.c */
int decouple_check_bells(void);
int decouple_add_bells(void);
void decouple_renew_bells(void);
void decouple_remove_bell(struct decouple_seat *seat);
void decouple_set_bell(struct decouple_seat *seat);
void decouple_bells_exit(void);

/* speed.c */
int decouple_speed_init(void);
void decouple_start_speed(struct decouple_seat *seat);
void decouple_renew_speed(struct decouple_seat *seat);
void decouple_set_sibling_speed(struct decouple_seat *seat, bool has_thread);
void decouple_speed_exit(void);

/* sleep.c */
void decouple_choose_sleep(struct decouple_seat *seat);

/* power.c */
void decouple_power_init(void);
void decouple_power_exit(void);

/* flush.c */
struct mmu_notifier *decouple_watch(struct mm_struct *mm);
u32 decouple_pcid(struct mmu_notifier *notifier);
void decouple_flush_exit(void);

/* broadcast.c */
void decouple_broadcast_init(void);
void decouple_broadcast(u32 pcid, unsigned long start, unsigned long end);

/* wipe.c */
void decouple_wipe_init(void);
void decouple_wipe_exit(void);

/* keep.c */
void decouple_keep_pages(void);
void decouple_keep_pages_no_more(void);

/* Nothing to do: the core reads Linux's own page tables. */
static inline void mk_note_fault(struct mm_struct *mm, unsigned long address, unsigned int pages)
{
}

/* The requests that only the module has. */
static inline long decouple_own_ioctl(struct decouple_file *file, unsigned int cmd,
				      void __user *user)
{
	switch (cmd) {
	case DECOUPLE_SURVEY:
		return decouple_survey(file, user);
	case DECOUPLE_FOLLOW:
		return decouple_follow(file);
	case DECOUPLE_PREPARE:
		return decouple_prepare_job();
	case DECOUPLE_JOB:
		return decouple_job_state(file, user);
	default:
		return -ENOTTY;
	}
}

static inline long decouple_set_turns(struct decouple_turns __user *user)
{
	return -ENOTTY;
}

/* Without Linux's function only root can move threads of other processes. */
#define ptrace_may_access(task, mode)						\
	(has_hidden(ptrace_may_access) ? call_hidden(ptrace_may_access)(task, mode) :	\
					 capable(CAP_SYS_PTRACE))

/* Without Linux's function there are no windows. It returns NULL for a process that has ended. */
#define mm_access(task, mode)							\
	(has_hidden(mm_access) ? call_hidden(mm_access)(task, mode) ?: ERR_PTR(-ESRCH) :	\
				 ERR_PTR(-ENOTTY))

#endif /* __DECOUPLE_SEAT_H */
