// SPDX-License-Identifier: GPL-2.0
/*
 * Tries every sequence of steps of two threads and two vCPUs, and checks that each step that reads
 * or runs an extended state finds the newest one. The bookkeeping is the kernel's own header
 * asm/fpu-home.h. There are also variants with one wrong step, which the test must reject.
 *
 *   fpu-home-model LENGTH VARIANT    status 0: all sequences are right,
 *                                    1: one is wrong, and is printed
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "../files/arch/um/os-mk/include/asm/fpu-home.h"

#define CPUS	2
#define THREADS	2
#define MAX	16

/* A state is a number: each run of user code makes a new one. */
struct thread {
	int newest;		/* what a reader must find */
	int memory;
	struct fpu_where where;
};

struct machine {
	struct thread thread[THREADS];
	int vcpu[CPUS];		/* the state in the registers */
	int owner[CPUS];
	int current[CPUS];	/* thread, or -1 */
	int last;		/* the newest state of all */
};

/* The bookkeeping under test. Each function also carries out its step in @m. */
struct variant {
	const char *name;
	void (*read)(struct machine *m, int t);
	void (*written)(struct machine *m, int t);
	void (*switch_out)(struct machine *m, int t);
	void (*run_on_vcpu)(struct machine *m, int t, int cpu);
};

static void obey(struct machine *m, int t, enum fpu_todo todo)
{
	struct thread *thread = &m->thread[t];

	if (todo == FPU_SAVE_VCPU)
		thread->memory = m->vcpu[thread->where.cpu];
}

static void home_read(struct machine *m, int t)
{
	obey(m, t, fpu_read(&m->thread[t].where));
}

static void home_written(struct machine *m, int t)
{
	fpu_written(&m->thread[t].where);
}

static void home_run_on_vcpu(struct machine *m, int t, int cpu)
{
	struct thread *thread = &m->thread[t];

	/* The same test as in run.c. */
	if (fpu_stays_on_vcpu(&thread->where, cpu, m->owner[cpu] == t))
		return;
	if (fpu_run_on_vcpu(&thread->where, cpu, m->owner[cpu] == t) == FPU_LOAD)
		m->vcpu[cpu] = thread->memory;
	m->owner[cpu] = t;
}

/* Wrong: a write leaves the registers in charge. */
static void bad_written(struct machine *m, int t)
{
	(void)m;
	(void)t;
}

/* Wrong: does not check whose state the registers hold. */
static void bad_run_on_vcpu(struct machine *m, int t, int cpu)
{
	struct thread *thread = &m->thread[t];

	if (fpu_run_on_vcpu(&thread->where, cpu, true) == FPU_LOAD)
		m->vcpu[cpu] = thread->memory;
	m->owner[cpu] = t;
}

/* Wrong: does not save the state when another thread gets the vCPU. */
static void bad_switch_out(struct machine *m, int t)
{
	(void)m;
	(void)t;
}

#define HOME	.read = home_read, .written = home_written,			\
		.switch_out = home_read, .run_on_vcpu = home_run_on_vcpu

#pragma GCC diagnostic ignored "-Woverride-init"
static const struct variant variants[] = {
	{ "kernel", HOME },
	{ "registers-win-over-a-write", HOME, .written = bad_written },
	{ "owner-is-not-asked", HOME, .run_on_vcpu = bad_run_on_vcpu },
	{ "left-without-saving", HOME, .switch_out = bad_switch_out },
};

static const struct variant *v;
static const char *trace[MAX];
static unsigned long sequences;

static void wrong(int depth, const char *what)
{
	int i;

	printf("%s: %s after:", v->name, what);
	for (i = 0; i < depth; i++)
		printf(" %s;", trace[i]);
	printf("\n");
	exit(1);
}

/* User code ran and left another state in the registers. */
static void user(struct machine *m, int t, int *registers, int depth)
{
	if (*registers != m->thread[t].newest)
		wrong(depth, "a thread runs with an old state");
	*registers = m->thread[t].newest = ++m->last;
}

static void explore(const struct machine *before, int left, int depth);

#define STEP(condition, name, ...)					\
	do {								\
		if (condition) {					\
			struct machine copy = *before, *m = &copy;	\
									\
			trace[depth] = name;				\
			__VA_ARGS__					\
			explore(m, left - 1, depth + 1);		\
		}							\
	} while (0)

/* Continues a sequence with every step that is possible in this state. */
static void explore(const struct machine *before, int left, int depth)
{
	bool on[THREADS] = { };
	int cpu, t;

	sequences++;
	if (!left)
		return;
	for (cpu = 0; cpu < CPUS; cpu++)
		if (before->current[cpu] >= 0)
			on[before->current[cpu]] = true;
	for (t = 0; t < THREADS; t++) {
		static const char *const switch_in[2][2] = {
			{ "A comes to vCPU 0", "A comes to vCPU 1" },
			{ "B comes to vCPU 0", "B comes to vCPU 1" },
		};
		static const char *const runs[2][2] = {
			{ "A runs on vCPU 0", "A runs on vCPU 1" },
			{ "B runs on vCPU 0", "B runs on vCPU 1" },
		};

		for (cpu = 0; cpu < CPUS; cpu++) {
			STEP(!on[t] && before->current[cpu] < 0, switch_in[t][cpu],
			     m->current[cpu] = t;);
			STEP(before->current[cpu] == t, runs[t][cpu],
			     v->run_on_vcpu(m, t, cpu);
			     user(m, t, &m->vcpu[cpu], depth + 1););
			STEP(before->current[cpu] == t,
			     t ? "B gives way" : "A gives way",
			     v->switch_out(m, t);
			     m->current[cpu] = -1;);
		}
	}
	/* Signal frames, tracers, fork and core dumps read. */
	STEP(true, "A is read",
	     v->read(m, 0);
	     if (m->thread[0].memory != m->thread[0].newest)
		     wrong(depth + 1, "a reader finds an old state"););
	STEP(true, "A is written",
	     m->thread[0].memory = m->thread[0].newest = ++m->last;
	     v->written(m, 0););
	/* A fork copies A's state to B, which has not run before. */
	STEP(!on[1], "A forks B",
	     v->read(m, 0);
	     m->thread[1].memory = m->thread[0].memory;
	     m->thread[1].newest = m->thread[0].newest;
	     v->written(m, 1););
}

int main(int argc, char **argv)
{
	struct machine m = { .vcpu = { -1, -1 }, .owner = { -1, -1 }, .current = { 0, -1 } };
	unsigned int i;
	int length;

	if (argc != 3 || atoi(argv[1]) > MAX)
		return 2;
	for (i = 0; i < sizeof(variants) / sizeof(*variants); i++)
		if (!strcmp(variants[i].name, argv[2]))
			v = &variants[i];
	if (!v)
		return 2;
	for (i = 0; i < THREADS; i++)
		m.thread[i] = (struct thread) { .newest = -2 - i, .memory = -2 - i };
	/* Begin with short sequences, to print the shortest one that is wrong. */
	for (length = 1; length <= atoi(argv[1]); length++)
		explore(&m, length, 0);
	printf("%s: nothing wrong in %lu sequences\n", v->name, sequences);
	return 0;
}
