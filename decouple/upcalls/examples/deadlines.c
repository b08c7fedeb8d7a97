/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Three periodic tasks on one core; the earliest deadline runs first. A job of the slowest task is longer than the period
 * of the fastest, so the deadlines can be met only by preemption.
 *
 *	cc -O2 -o deadlines deadlines.c -ldecouple && decouple ./deadlines
 */
#include <err.h>
#include <stdio.h>
#include <sys/mman.h>
#include <time.h>
#include "threads.h"

enum { TASKS = 3, RUN_NS = 100000000 };

static struct task {
	struct thread thread;
	long period, release, jobs, missed;
} tasks[TASKS];
static struct thread idle;

static long now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec * 1000000000 + time.tv_nsec;
}

static void do_jobs(struct thread *thread)
{
	struct task *task = (struct task *)thread;

	for (; task->jobs < RUN_NS / task->period; thread_yield())
		for (volatile long turn = task->period / 40; turn; turn--)
			;
}

static void do_nothing(struct thread *thread)
{
	for (;;)
		;
}

/* Chooses among the released jobs, and sets the timer for the next release. */
static struct thread *choose(struct thread *unused)
{
	struct task *best = NULL;
	long time = now(), next = 0;

	for (struct task *task = tasks; task < tasks + TASKS; task++) {
		if (task->release > time)
			next = next && next < task->release ? next : task->release;
		else if (task->release && (!best || task->release + task->period < best->release + best->period))
			best = task;
	}
	if (next)
		decouple_tick_after(next - time);
	return best ? &best->thread : next ? &idle : NULL;
}

static struct thread *enter(void)
{
	for (int i = 0; i < TASKS; i++)
		tasks[i].release = now() + 1000000;
	return choose(NULL);
}

static struct thread *end_job(struct thread *thread)
{
	struct task *task = (struct task *)thread;

	task->release += task->period;
	task->missed += now() > task->release;
	task->jobs++;
	return choose(NULL);
}

static struct thread *end_task(struct thread *thread)
{
	((struct task *)thread)->release = 0;
	return choose(NULL);
}

int main(void)
{
	static const long periods[TASKS] = {200000, 1000000, 10000000};

	for (int i = 0; i < TASKS; i++) {
		tasks[i].period = periods[i];
		thread_create(&tasks[i].thread, do_jobs);
	}
	thread_create(&idle, do_nothing);
	if (mlockall(MCL_CURRENT))
		warn("page faults may delay the first jobs");
	if (decouple_upcalls_start(&(struct decouple_handlers){.tick = threads_tick}))
		errx(1, "%s", decouple_error());
	threads_run(&(struct scheduler){.enter = enter, .tick = choose, .yield = end_job, .done = end_task});
	for (int i = 0; i < TASKS; i++)
		printf("every %ld us: %ld jobs, %ld late\n", tasks[i].period / 1000, tasks[i].jobs, tasks[i].missed);
}
