// SPDX-License-Identifier: GPL-2.0
/*
 * Contexts that share a CPU take turns. A thread whose traps follow each other closely never lets
 * its context sleep, and Linux would leave that context the CPU for a time slice of milliseconds.
 * A rank that polls would so keep the CPU from the rank that it waits for.
 *
 * Within its turn a context waits on the CPU only for a trap that it expects sooner than a sleep
 * and a wake would take. A predictor for each kind of trap decides: a saturating counter, as
 * processors use for branches.
 *
 * All state belongs to the context, and decides only when it sleeps. So a wrong prediction costs
 * time, and changes no result. docs/design/waiting.md has the reasons for the lengths of the turns.
 */
#include <linux/hrtimer.h>
#include <linux/sched/stat.h>
#include "thread.h"

/* The turn of a thread that repeats a call without a result, and the turn of any other thread. */
#define POLLING_TURN_US	25
#define WORKING_TURN_US	400
/* The context sleeps for so long. yield() would give a whole time slice to any busy task. */
#define PAUSE_US	50
/* The time that a sleep and a wake take from the CPU. */
#define QUICK_US	4
/* A predictor counts slow returns up, and quick ones down. Its upper half means a slow return. */
#define MAX_SLOW_RETURNS	3

static u64 ticks_of(unsigned int us)
{
	return (u64)us * (tsc_khz / USEC_PER_MSEC);
}

/* current has got its CPU at @now. */
void decouple_begin_turn(struct decouple_thread *t, u64 now)
{
	t->turn_began = now;
	t->turn_review = now + ticks_of(POLLING_TURN_US);
	t->reviewed_call = -1;
}

static bool has_waiting_context(void)
{
	struct decouple_core *core;
	struct decouple_seat *seat;
	bool waits = false;

	if (single_task_running())
		return false;
	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core)
		waits |= seat->task && seat->task != current && task_is_running(seat->task) &&
			 task_cpu(seat->task) == smp_processor_id();
	spin_unlock(&decouple_lock);
	return waits;
}

/**
 * decouple_give_way() - sleep for a moment if the turn of current is over
 * @t: the context of current, whose t->turn_review has passed
 * @regs: the result of the thread's last trap
 * @now: the TSC
 *
 * Return: true if current has slept.
 */
bool decouple_give_way(struct decouple_thread *t, const struct pt_regs *regs, u64 now)
{
	long call = regs->orig_ax;
	bool polls = call >= 0 && call == t->reviewed_call && (long)regs->ax <= 0;
	ktime_t pause = PAUSE_US * NSEC_PER_USEC;

	t->reviewed_call = call;
	t->turn_review = now + ticks_of(POLLING_TURN_US);
	if ((!polls && now - t->turn_began < ticks_of(WORKING_TURN_US)) || !has_waiting_context())
		return false;
	decouple_unlock_vma(t);
	set_current_state(TASK_INTERRUPTIBLE);
	schedule_hrtimeout(&pause, HRTIMER_MODE_REL);
	return true;
}

/* A rank that has sent a message returns at once if its own message has arrived meanwhile. */
u8 *decouple_predictor_after(struct decouple_thread *t, const struct pt_regs *regs)
{
	bool is_ready = t->answers && decouple_has_withdrawn_poll(t->answers);

	return &t->slow_returns[(2 * regs->orig_ax + is_ready) % ARRAY_SIZE(t->slow_returns)];
}

/*
 * The core has got the frame at @begin. True if the thread has trapped again. A task that wakes
 * meanwhile waits for these few microseconds, because giving way would cost as much.
 */
bool decouple_await_quick_trap(struct decouple_thread *t, const u8 *predictor, u64 begin)
{
	if (*predictor > MAX_SLOW_RETURNS / 2)
		return false;
	while (!decouple_has_trapped(t->seat->frame)) {
		if (rdtsc() - begin > ticks_of(QUICK_US))
			return false;
		cpu_relax();
	}
	return true;
}

/* The thread has trapped again after so many ticks of the TSC. */
void decouple_train_predictor(u8 *predictor, u64 ticks)
{
	if (ticks > ticks_of(QUICK_US))
		*predictor += *predictor < MAX_SLOW_RETURNS;
	else
		*predictor -= *predictor > 0;
}
