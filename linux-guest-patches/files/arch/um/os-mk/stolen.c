// SPDX-License-Identifier: GPL-2.0
/*
 * The time that deputies take from a service core. The microkernel counts it in the page of that
 * core's vCPU. Linux shows it as steal, and charges it to no task (patch 0012).
 */

#include <linux/cpu.h>
#include <linux/kernel_stat.h>
#include <linux/percpu.h>
#include <asm/mk.h>
#include "os-mk.h"

/* The nanoseconds that each of Linux's accounts has got */
static DEFINE_PER_CPU(u64[STOLEN_ACCOUNTS], taken);

static u64 take(unsigned int cpu, enum mk_stolen account, u64 ticks, u64 most)
{
	u64 *before = &per_cpu(taken, cpu)[account], ns = min(mk_ticks_to_ns(ticks) - *before, most);

	*before += ns;
	return ns;
}

/* Up to @most nanoseconds that @cpu has waited for its core, and that @account has not got yet. */
u64 mk_take_stolen_ns(unsigned int cpu, enum mk_stolen account, u64 most)
{
	u64 ticks = READ_ONCE(mk_vcpu_of(cpu)->stolen);

	return ticks ? take(cpu, account, ticks, most) : 0;
}

/* All time for which deputies have had the core while @cpu was idle. */
u64 mk_stolen_idle_ns(unsigned int cpu)
{
	return mk_ticks_to_ns(READ_ONCE(mk_vcpu_of(cpu)->stolen_idle));
}

void arch_cpu_idle_exit(void)
{
	u64 ticks = READ_ONCE(mk_this_vcpu()->stolen_idle);

	if (!ticks)
		return;
	guard(irqsave)();
	account_steal_time(take(mk_cpu(), STOLEN_FROM_IDLE, ticks, U64_MAX));
}
