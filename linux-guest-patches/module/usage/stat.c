// SPDX-License-Identifier: GPL-2.0
/*
 * The lines of the CPUs in /proc/stat. Linux leaves out a CPU that is offline, and takes a busy
 * compute core and its sibling for idle. So the module writes these lines in Linux's place.
 */
#include <linux/kernel_stat.h>
#include <linux/seq_file.h>
#include <linux/tick.h>
#include "compat/wrapper.h"
#include "core/core.h"
#include "placement/placement.h"
#include "usage.h"

static void (*charge_sleepers)(void);

typedef int show_function(struct seq_file *out, void *position);

DEFINE_WRAPPER(show_times, show_function, "show_stat");

static const enum cpu_usage_stat columns[] = {
	CPUTIME_USER, CPUTIME_NICE, CPUTIME_SYSTEM, CPUTIME_IDLE, CPUTIME_IOWAIT,
	CPUTIME_IRQ, CPUTIME_SOFTIRQ, CPUTIME_STEAL, CPUTIME_GUEST, CPUTIME_GUEST_NICE,
};

/* Nanoseconds. `showing` guards all but `computed`. */
static struct cpu_times {
	atomic64_t computed;	/* by decoupled threads since the last reading */
	u64 linux_idle;		/* Linux's own count at the last reading */
	struct kernel_cpustat shown;
} times[MK_MAX_CORES];
static DEFINE_MUTEX(showing);

/* Counts time that @task has computed on a compute core. */
void decouple_count_busy(struct task_struct *task, unsigned int core, u64 ns)
{
	unsigned int cpu = decouple_places[core].linux_cpu;
	u64 *counters = kcpustat_cpu(cpu).cpustat;

	atomic64_add(ns, (atomic64_t *)&counters[task_nice(task) > 0 ? CPUTIME_NICE : CPUTIME_USER]);
	atomic64_add(ns, &times[cpu].computed);
}

/* This CPU has only waited for so much of its system time. Interrupts are off. */
void decouple_count_idle(u64 ns)
{
	kcpustat_this_cpu->cpustat[CPUTIME_SYSTEM] -= ns;
	atomic64_sub(ns, &times[smp_processor_id()].computed);
}

/* A tickless Linux has exact times of idle CPUs. Otherwise @us is -1. */
static u64 exact_or(u64 us, u64 by_ticks)
{
	return us == U64_MAX ? by_ticks : us * NSEC_PER_USEC;
}

/* The time in which Linux's @cpu has executed nothing. */
u64 decouple_idle_ns(unsigned int cpu)
{
	u64 *counters = kcpustat_cpu(cpu).cpustat;

	return exact_or(get_cpu_idle_time_us(cpu, NULL), counters[CPUTIME_IDLE]) +
	       exact_or(get_cpu_iowait_time_us(cpu, NULL), counters[CPUTIME_IOWAIT]);
}

/* No counter may fall: monitors take that for a restart of the machine. */
static void update(unsigned int cpu)
{
	struct cpu_times *own = &times[cpu];
	u64 *shown = own->shown.cpustat, idle = shown[CPUTIME_IDLE], now;
	u64 system = shown[CPUTIME_SYSTEM];

	kcpustat_cpu_fetch(&own->shown, cpu);
	shown[CPUTIME_SYSTEM] = max(shown[CPUTIME_SYSTEM], system);
	now = exact_or(get_cpu_idle_time_us(cpu, NULL), shown[CPUTIME_IDLE]);
	idle += max_t(s64, 0, now - own->linux_idle - atomic64_xchg(&own->computed, 0));
	own->linux_idle = now;
	shown[CPUTIME_IDLE] = idle;
	shown[CPUTIME_IOWAIT] = exact_or(get_cpu_iowait_time_us(cpu, NULL), shown[CPUTIME_IOWAIT]);
}

static void write_columns(struct seq_file *out, const u64 *ns)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(columns); i++)
		seq_put_decimal_ull(out, " ", ns[columns[i]] / (NSEC_PER_SEC / USER_HZ));
	seq_putc(out, '\n');
}

/* A whole compute core has a line of its own. A sibling's time is on the line of Linux's CPU. */
static bool has_line(unsigned int cpu)
{
	return cpu_online(cpu) ||
	       (cpumask_test_cpu(cpu, &decouple_absent) && decouple_places[cpu].linux_cpu == cpu);
}

/*
 * The idle time of an offline CPU goes on growing, and must not make a full node look half idle.
 * Its earlier times stay in the sum, which must not fall.
 */
static void skip_idle_time(unsigned int cpu)
{
	u64 idle = times[cpu].shown.cpustat[CPUTIME_IDLE];

	update(cpu);
	times[cpu].shown.cpustat[CPUTIME_IDLE] = idle;
}

static void write_lines(struct seq_file *out)
{
	u64 sum[NR_STATS] = { };
	unsigned int cpu, i;

	for_each_possible_cpu(cpu) {
		if (has_line(cpu))
			update(cpu);
		else
			skip_idle_time(cpu);
		for (i = 0; i < NR_STATS; i++)
			sum[i] += times[cpu].shown.cpustat[i];
	}
	seq_puts(out, "cpu ");
	write_columns(out, sum);
	for_each_present_cpu(cpu) {
		if (has_line(cpu)) {
			seq_printf(out, "cpu%u", cpu);
			write_columns(out, times[cpu].shown.cpustat);
		}
	}
}

static int show_times(struct seq_file *out, void *position)
{
	char *theirs, *rest;
	int err;

	charge_sleepers();
	mutex_lock(&showing);
	write_lines(out);
	mutex_unlock(&showing);
	theirs = out->buf + out->count;
	err = call_wrapped(show_times)(out, position);
	/* After an overflow Linux calls again, with a larger buffer. */
	rest = strnstr(theirs, "intr ", out->buf + out->count - theirs);
	if (rest && !seq_has_overflowed(out)) {
		memmove(theirs, rest, out->buf + out->count - rest);
		out->count -= rest - theirs;
	}
	return err;
}

/* @charge_all brings the times of all decoupled threads up to date. */
void decouple_wrap_stat(void (*charge_all)(void))
{
	charge_sleepers = charge_all;
	unsigned int cpu;

	for_each_possible_cpu(cpu)
		update(cpu);
	wrap(show_times);
}
