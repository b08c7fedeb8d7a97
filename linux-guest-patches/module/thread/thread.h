/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The Linux context of a decoupled thread. It stays in a task_work, on the thread's way to user
 * mode. There Linux may sleep, and task_pt_regs() has the thread's true registers, for signals,
 * ptrace and /proc.
 *
 * Some events need Linux's own code: signals, fork and exec. For these the thread
 * returns to user mode on a CPU of Linux, and executes the instruction there. A notifier catches
 * its next return to user mode, and moves it to the core again.
 */
#ifndef __DECOUPLE_THREAD_H
#define __DECOUPLE_THREAD_H

#include <linux/irq_work.h>
#include <linux/list.h>
#include <linux/mm.h>
#include <linux/preempt.h>
#include <linux/sched.h>
#include <linux/task_work.h>
#include <linux/user-return-notifier.h>
#include <asm/pkru.h>
#include "answers.h"

#define SYSCALL_BYTES	2

/* The reason why a thread has stopped, as its frame tells it. */
struct decouple_trap {
	u64 number, error, address, tsc;
};

/* The state of timing.c. Only a thread whose job has a log uses it. */
struct decouple_timing {
	u64 answered;			/* TSC of the last answer */
	u64 way_back;			/* ticks from the answer before it until the thread ran */
	unsigned long repeated_at;	/* the instruction pointer of the trap that is repeated, or 0 */
	struct decouple_hidden_way {
		u64 ticks;
		unsigned int tries;
	} hidden[2];			/* of a page fault, and of a system call */
};

/* A block of memory in which a thread has had faults lately, with a bit for each page (fill.c). */
struct decouple_block {
	unsigned long start;
	u16 faulted;
};

/* A thread remembers 2^this blocks, because one loop often fills several arrays. */
#define DECOUPLE_BLOCK_BITS	4

/* With these results of a fault Linux has released the lock under which it was called. */
#define DECOUPLE_UNLOCKED	(VM_FAULT_RETRY | VM_FAULT_COMPLETED)

/* Linux keeps this value in the place of the result until a system call ends. */
#define DECOUPLE_NO_RESULT	(-ENOSYS)

/* The bits of PKRU that deny protection key 0. */
#define DECOUPLE_KEY_0	(PKRU_AD_BIT | PKRU_WD_BIT)

struct decouple_thread {
	struct callback_head work;
	bool queued;			/* work is queued */
	bool is_inside;			/* work runs, so the thread is in the module's code */
	bool asked_itself;		/* work was queued by the thread's own system call */
	bool knocked;			/* work was queued at a return to user mode */
	bool has_run;			/* the thread has been on its core */
	bool sets_priority;		/* the call that Linux executes natively may change one */
	bool admitted_sigurg;		/* when the thread last went to Linux's own code */
	struct list_head list;
	struct task_struct *task;
	struct mm_struct *mm;
	struct mmu_notifier *notifier;	/* of mm */
	struct decouple_seat *seat;	/* valid as long as seat->claim is this claim: */
	s64 claim;

	/* These notify of each return to user mode, on whichever CPU the thread runs. */
	struct preempt_notifier preempt;
	struct user_return_notifier returns;
	struct irq_work knock;
	bool armed;
	bool armed_here;

	void *xstate;
	u64 xstate_mask;		/* the components that go to the core and back */
	unsigned int xstate_order;
	bool xstate_here;		/* the extended state is Linux's, and not in xstate */
	u64 native_at;			/* address of the instruction to execute natively */
	struct decouple_trap trap;	/* the last one; the core may have another thread by now */
	u64 last_fault, last_error;	/* address and error code of the last page fault */
	struct vm_area_struct *vma;	/* of the last page fault, while it is locked; or NULL */
	u64 uncharged;			/* ticks on the core that Linux does not know yet */
	bool restart;			/* restart the thread's rseq critical section */
	struct rseq __user *hidden_rseq;	/* its rseq area while Linux must not see it */
	u64 polled;			/* ticks on the core during which the context polled */
	u64 polled_ns;			/* such time that no tick has charged yet */
	u64 system_ns;			/* the thread's system time at the last charge */
	unsigned long timers_checked;	/* jiffies at the last check of its CPU timers */
	u64 unsampled;			/* ticks on the core since perf's last sample */
	u64 sampled_ns;			/* the time on the core up to that sample */
	unsigned int idle_wakes;	/* futex wakes in a row that have woken nobody */
	unsigned int next_futex;	/* the entry of the link that futex.c fills next */
	struct decouple_answers *answers;	/* or NULL */
	bool is_checked;		/* the core forwards its local calls, too (check.c) */
	u64 noted;			/* the core's result for the present call; or 0 */
	bool may_linger;
	u64 long_pause, linger_timeout;	/* cycles between two traps lately, and for lingering */
	u64 turn_began, turn_review;	/* TSC */
	long reviewed_call;		/* the thread's call at the last review of its turn */
	u8 slow_returns[32];		/* for each kind of trap; see turn.c */
	bool fills_blocks;		/* fill.c may map pages that the thread has not touched */
	struct mempolicy *policy;	/* stands in if the thread has none; or NULL */
	bool was_local;			/* the thread's own policy is MPOL_LOCAL */
	struct decouple_block blocks[1 << DECOUPLE_BLOCK_BITS];
	struct decouple_timing timing;
};

/* thread.c */
void decouple_release_exiting(void);
bool decouple_enter(struct decouple_thread *t);
void decouple_go_natively(struct decouple_thread *t, u64 at);
void decouple_xstate_to_core(struct decouple_thread *t);
void decouple_xstate_to_linux(struct decouple_thread *t);
void decouple_restart_sequences(bool (*is_wanted)(struct mm_struct *mm));
void decouple_evict_contexts(bool by_force);
void decouple_thread_exits(struct task_struct *task);

/* ids.c */
bool decouple_take_id(struct decouple_seat *seat);
void decouple_return_id(struct decouple_seat *seat);
void decouple_review_ids(void);

/* rest.c */
void decouple_clear_core(struct decouple_seat *seat);
void decouple_review_sleepers(void);
int decouple_take_cpu_of(struct decouple_seat *seat, struct task_struct *task);
bool decouple_end_rest(struct decouple_thread *t);

/* ldt.c */
bool decouple_copy_ldt(struct mm_struct *mm, struct mk_link *link);

/* rseq.c */
void decouple_rseq_reveal(struct decouple_thread *t);
void decouple_rseq_obey_keys(struct decouple_thread *t);
void decouple_rseq_to_core(struct decouple_thread *t);
void decouple_rseq_to_linux(void);
void decouple_rseq_restart(void);
bool decouple_rseq_is_open(void);
u64 decouple_rseq_abort_for_upcall(void);

/* run.c */
void decouple_run(struct decouple_thread *t);

/* linger.c */
void decouple_review_lingering(struct decouple_thread *t);
void decouple_note_pause(struct decouple_thread *t, u64 cycles);
bool decouple_linger(struct decouple_thread *t, u64 begin);
void decouple_note_wakeup(struct task_struct *task);

/* turn.c */
void decouple_begin_turn(struct decouple_thread *t, u64 now);
bool decouple_give_way(struct decouple_thread *t, const struct pt_regs *regs, u64 now);
u8 *decouple_predictor_after(struct decouple_thread *t, const struct pt_regs *regs);
bool decouple_await_quick_trap(struct decouple_thread *t, const u8 *predictor, u64 begin);
void decouple_train_predictor(u8 *predictor, u64 ticks);

/* clock.c */
void decouple_clock_init(void);
long decouple_read_time(struct decouple_thread *t, struct pt_regs *regs);
void decouple_offer_clock(struct decouple_answers *a);
void decouple_stop_clock(struct decouple_answers *a, u64 tsc);
void decouple_settle_clock(struct decouple_thread *t);
bool decouple_has_missed_time(struct decouple_answers *a);

/* check.c */
long decouple_check_call(struct decouple_thread *t, struct pt_regs *regs);

/* answer.c */
bool decouple_answer(struct decouple_thread *t, struct pt_regs *regs);
void decouple_interrupt_call(struct task_struct *task);
void decouple_restart_wait(struct task_struct *task);

/* audit.c */
#ifdef CONFIG_AUDITSYSCALL
void decouple_audit_init(void);
bool decouple_audit_has_rules(void);
bool decouple_audit_entry(struct pt_regs *regs);
void decouple_audit_exit(struct pt_regs *regs);
#else
static inline void decouple_audit_init(void) { }
static inline bool decouple_audit_has_rules(void) { return false; }
static inline bool decouple_audit_entry(struct pt_regs *regs) { return false; }
static inline void decouple_audit_exit(struct pt_regs *regs) { }
#endif

/* fault.c */
void decouple_fault_init(void);
bool decouple_page_fault(struct decouple_thread *t, struct pt_regs *regs);
void decouple_lost_page(struct decouple_thread *t);

/*
 * After a page fault the context polls for the next one with the VMA locked. It must call this
 * before it does anything else: before it sleeps, touches user memory, or leaves decouple_run().
 */
static inline void decouple_unlock_vma(struct decouple_thread *t)
{
#ifdef CONFIG_PER_VMA_LOCK
	if (unlikely(t->vma)) {
		vma_end_read(t->vma);
		t->vma = NULL;
	}
#endif
}

/* timing.c */
void decouple_time_answer(struct decouple_thread *t, struct pt_regs *regs);
bool decouple_time_trap(struct decouple_thread *t, struct pt_regs *regs);

/* sample.c */
u64 decouple_sample_period(struct task_struct *task);
void decouple_take_sample(struct decouple_thread *t);

/* fill.c */
bool decouple_may_fill_blocks(void);
vm_fault_t decouple_fill_block(struct decouple_thread *t, struct vm_area_struct *vma,
			       unsigned int flags, struct pt_regs *regs);

/* node.c */
#ifdef CONFIG_NUMA
void decouple_free_policy(struct decouple_thread *t);
void decouple_prefer_node(struct decouple_thread *t);
void decouple_restore_policy(struct decouple_thread *t);
#else
static inline void decouple_free_policy(struct decouple_thread *t) { }
static inline void decouple_prefer_node(struct decouple_thread *t) { }
static inline void decouple_restore_policy(struct decouple_thread *t) { }
#endif

/* account.c */
void decouple_account_init(void);
void decouple_charge(struct decouple_thread *t);
bool decouple_has_cpu_timer(struct task_struct *task);
bool decouple_cpu_timer_due(struct decouple_thread *t);
u64 decouple_convert_ticks(struct decouple_thread *t, u64 since_ns);
void decouple_charge_sleeper(struct decouple_seat *seat);
void decouple_charge_all(void);

/* futex.c */
void decouple_futex_init(void);
long decouple_futex(struct decouple_thread *t, struct pt_regs *regs);
bool decouple_is_idle_futex(struct decouple_thread *t, unsigned long address);
void decouple_review_futexes(void);
void decouple_futex_exit(void);

/* local.c */
void decouple_choose_local_calls(struct decouple_thread *t);
struct decouple_answers *decouple_answers_of(struct decouple_thread *t);
void decouple_offer_answers(struct decouple_answers *a);
void decouple_recall_answers(struct decouple_answers *a, u64 tsc);
void decouple_end_answers(struct decouple_thread *t);
void decouple_review_local_calls(void);
extern bool decouple_sees_filters, decouple_local_calls;

#endif /* __DECOUPLE_THREAD_H */
