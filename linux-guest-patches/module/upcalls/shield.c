// SPDX-License-Identifier: GPL-2.0
/*
 * Linux calls a function on all online CPUs by an interrupt to all APICs. A core that takes upcalls
 * has an enabled APIC. So while there is such a core, Linux names each CPU instead.
 */
#include <linux/module.h>
#include <asm/apic.h>
#include <asm/smp.h>
#include "upcalls.h"

/* decouple_lock guards these. */
static unsigned int listeners;
static struct smp_ops *operations;
static void (*original)(const struct cpumask *cpus);

static void send_to_each(const struct cpumask *cpus)
{
	apic->send_IPI_mask(cpus, CALL_FUNCTION_VECTOR);
}

void decouple_shield(void)
{
	if (listeners++)
		return;
	/* A kernel that no longer exports the structure must still load the module. */
	operations = symbol_get(smp_ops);
	if (operations)
		original = xchg(&operations->send_call_func_ipi, send_to_each);
	else
		pr_warn_once("decouple: warning: Linux's broadcasts reach threads that take upcalls\n");
}

void decouple_unshield(void)
{
	if (--listeners || !operations)
		return;
	WRITE_ONCE(operations->send_call_func_ipi, original);
	symbol_put(smp_ops);
}
