// SPDX-License-Identifier: GPL-2.0
/*
 * Wakes of private futexes that wake nobody. gcc's OpenMP makes one at each barrier. A core answers
 * such a wake itself if its link has the futex's address. docs/local-calls.md has the rules of all
 * local calls.
 *
 * The waker's context adds an address after several of its wakes have woken nobody. Any thread of
 * the process that begins a wait removes the address.
 *
 * Invariant: an address stays in a link only while no thread can wait there. Linux's own wake finds
 * the threads that wait already, a look at all threads finds those on their way, and a hook removes
 * the address before any later thread reads the futex.
 */
#include <linux/module.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include <linux/workqueue.h>
#include <uapi/linux/futex.h>
#include <asm/unistd.h>
#include "compat/hook.h"
#include "steer/steer.h"
#include "thread.h"

static bool local_wakes = true;
module_param(local_wakes, bool, 0644);
MODULE_PARM_DESC(local_wakes, "a compute core answers futex wakes that wake nobody");

/* The probe slows all futexes of the machine. So a thread must first make so many idle wakes. */
#define IDLE_WAKES	16

/* Older kernels lack the names of these calls. */
enum { CALL_WAITV = 449, CALL_WAIT = 455, CALL_REQUEUE = 456 };

/* To switch the probe takes milliseconds, so a worker does it. decouple_lock guards is_armed. */
static bool is_wanted, is_armed;
static DEFINE_MUTEX(switching);

static void arm(struct work_struct *work)
{
	decouple_review_futexes();
}

static DECLARE_WORK(arming, arm);

static bool is_in_call(const struct pt_regs *regs)
{
	return READ_ONCE(regs->ax) == DECOUPLE_NO_RESULT;
}

static bool is_wake(const struct pt_regs *regs)
{
	return is_in_call(regs) && regs->orig_ax == __NR_futex && (u32)regs->si == FUTEX_WAKE_PRIVATE;
}

static void forget(struct decouple_seat *seat, unsigned long address)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(seat->link->idle_futexes); i++)
		if (READ_ONCE(seat->link->idle_futexes[i]) == address)
			WRITE_ONCE(seat->link->idle_futexes[i], 0);
}

/* int get_futex_key(u32 __user *address, ...) begins each kind of wait and of requeue. */
static void *note_use(struct decouple_hook *hook, const struct pt_regs *regs)
{
	struct decouple_core *core;
	struct decouple_seat *seat;

	if (is_wake(current_pt_regs()))
		return NULL;
	/* Either this thread sees the address, or offer() sees this thread's call. */
	smp_mb();
	for_each_decouple_seat(seat, core)
		if (READ_ONCE(seat->mm) == current->mm)
			forget(seat, regs->di);
	return NULL;
}

static struct decouple_hook probe = { "get_futex_key", note_use, .only_watches = true };

/* True if @task may have passed the probe for @address. The task's stack exists. */
static bool may_use(struct task_struct *task, unsigned long address)
{
	const struct pt_regs *regs = task_pt_regs(task);

	/* The registers of these threads prove nothing. */
	if (task->ptrace || task->flags & PF_IO_WORKER || task_thread_info(task)->status & TS_COMPAT)
		return true;
#ifdef CONFIG_IO_URING
	if (task->io_uring)
		return true;
#endif
	if (!is_in_call(regs))
		return false;
	switch ((u32)regs->orig_ax & ~__X32_SYSCALL_BIT) {
	case __NR_futex:
		return !is_wake(regs) && (regs->di == address || regs->r8 == address);
	case __NR_restart_syscall:
		return (unsigned long)task->restart_block.futex.uaddr == address;
	case CALL_WAITV:
	case CALL_WAIT:
	case CALL_REQUEUE:
		return true;
	}
	return false;
}

static bool is_unused(unsigned long address)
{
	struct task_struct *task;
	bool is_used;
	int users;

	/* Under this lock no thread joins the process or begins its exit, unless all are killed. */
	spin_lock_irq(&current->sighand->siglock);
	is_used = fatal_signal_pending(current);
	users = atomic_read(&current->mm->mm_users);
	rcu_read_lock();
	for_each_thread(current, task) {
		if (!is_used && !(task->flags & PF_EXITING)) {
			users--;
			is_used = may_use(task, address);
		}
	}
	rcu_read_unlock();
	spin_unlock_irq(&current->sighand->siglock);
	/* Another process can share the address space. */
	return !is_used && !users;
}

static void offer(struct decouple_thread *t, unsigned long address)
{
	struct decouple_seat *seat = t->seat;
	unsigned int slot = t->next_futex++ % ARRAY_SIZE(seat->link->idle_futexes);

	if (!READ_ONCE(is_armed)) {
		if (!xchg(&is_wanted, true))
			queue_work_on(decouple_housekeeper(), system_long_wq, &arming);
		return;
	}
	spin_lock(&decouple_lock);
	if (is_armed && seat->task == current)
		/* See note_use(). */
		smp_store_mb(seat->link->idle_futexes[slot], address);
	spin_unlock(&decouple_lock);
	if (!is_unused(address)) {
		forget(seat, address);
		t->idle_wakes = 0;
	}
}

/* Executes the call futex() of current. */
long decouple_futex(struct decouple_thread *t, struct pt_regs *regs)
{
	long woken;

	if (!is_wake(regs) || !probe.is_usable || (t->seat->flags & DECOUPLE_ALL_CALLS) || !decouple_local_calls ||
	    !READ_ONCE(local_wakes))
		return call_hidden(x64_sys_call)(regs, __NR_futex);
	if (t->idle_wakes++ >= IDLE_WAKES)
		offer(t, regs->di);
	woken = call_hidden(x64_sys_call)(regs, __NR_futex);
	if (woken) {
		forget(t->seat, regs->di);
		t->idle_wakes = 0;
	}
	return woken;
}

/* For check.c: true if current still has its core, and the core still takes @address for idle. */
bool decouple_is_idle_futex(struct decouple_thread *t, unsigned long address)
{
	struct decouple_seat *seat = t->seat;
	bool is_idle = false;
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(seat->link->idle_futexes); i++)
		is_idle |= READ_ONCE(seat->link->idle_futexes[i]) == address;
	/* The probe leaves the addresses of a lost seat alone. */
	smp_rmb();
	return is_idle && READ_ONCE(seat->task) == current && READ_ONCE(seat->claim) == t->claim;
}

/* Switches the probe on if a thread wants it, and off if no thread is decoupled. */
void decouple_review_futexes(void)
{
	mutex_lock(&switching);
	if (xchg(&is_wanted, false) && !is_armed && !cpumask_empty(&decouple_occupied))
		decouple_enable_hook(&probe);
	spin_lock(&decouple_lock);
	WRITE_ONCE(is_armed, probe.is_enabled && !cpumask_empty(&decouple_occupied));
	spin_unlock(&decouple_lock);
	if (!is_armed && probe.is_enabled)
		decouple_disable_hook(&probe);
	mutex_unlock(&switching);
}

void decouple_futex_init(void)
{
	/* The linker may have copied the function into its callers, where no probe sees it. */
	if (!IS_ENABLED(CONFIG_LTO))
		decouple_add_hook(&probe);
}

/* No thread is decoupled any more. */
void decouple_futex_exit(void)
{
	cancel_work_sync(&arming);
}
