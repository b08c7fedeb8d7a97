// SPDX-License-Identifier: GPL-2.0
/* Interrupts: bits that the microkernel sets in `pending`. */

#include <linux/hardirq.h>
#include <linux/export.h>
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irq_work.h>
#include <linux/irqdomain.h>
#include <linux/percpu.h>
#include <linux/seq_file.h>
#include <asm/irq_regs.h>
#include <asm/mk.h>
#include "os-mk.h"

static void (*bit_handler[64])(unsigned int bit);

/* Counts the interrupts by bit. (Generic code also counts those of devices.) */
static DEFINE_PER_CPU(u64[64], bit_count);
/* Counts those that a deputy has taken instead. They have not interrupted the CPU's own core. */
static DEFINE_PER_CPU(u64, deputy_count);

/*
 * The registers for handlers of interrupts that were pending while interrupts were off: they
 * did not interrupt any code.
 */
static struct pt_regs no_regs;

void mk_bit_handler(unsigned int bit, void (*fn)(unsigned int bit))
{
	WRITE_ONCE(bit_handler[bit], fn);
}
EXPORT_SYMBOL_GPL(mk_bit_handler);

void mk_handle_pending(struct pt_regs *regs)
{
	struct mk_vcpu_state *vcpu = mk_this_vcpu();
	bool were_on = mk_lockdep_irqs_off();
	u64 pending;

	while ((pending = xchg(&vcpu->pending, 0) & ~BIT_ULL(MK_PENDING_IN_VISIT_BIT)) != 0) {
		struct pt_regs *old = set_irq_regs(regs);

		irq_enter();
		while (pending) {
			unsigned int bit = __ffs64(pending);
			void (*fn)(unsigned int bit) = READ_ONCE(bit_handler[bit]);

			pending &= pending - 1;
			if (vcpu->mk_is_away)
				__this_cpu_inc(deputy_count);
			else
				__this_cpu_inc(bit_count[bit]);
			if (fn)
				fn(bit);
			else
				pr_warn_ratelimited("interrupt bit %u: no handler\n", bit);
		}
		irq_exit();
		set_irq_regs(old);
	}
	mk_lockdep_irqs_restore(were_on);
}

/* Called when interrupts were just enabled and some are pending. */
void mk_irq_pending(void)
{
	struct mk_vcpu_state *vcpu = mk_this_vcpu();

	do {
		WRITE_ONCE(vcpu->flags, MK_VCPU_EXC);
		mk_handle_pending(&no_regs);
		WRITE_ONCE(vcpu->flags, MK_VCPU_EXC | MK_VCPU_IRQ);
		barrier();
	} while (READ_ONCE(vcpu->pending));
}
EXPORT_SYMBOL(mk_irq_pending);

u64 mk_irq_stat_cpu(unsigned int cpu)
{
	u64 *count = per_cpu(bit_count, cpu);

	return count[MK_PENDING_TIMER_BIT] + count[MK_PENDING_RESCHEDULE_BIT] +
	       count[MK_PENDING_CALL_BIT] + count[MK_PENDING_WORK_BIT];
}

static void show_row(struct seq_file *p, int prec, const char *name, u64 __percpu *count,
		     const char *what)
{
	unsigned int cpu;

	seq_printf(p, "%*s: ", prec, name);
	for_each_online_cpu(cpu)
		seq_printf(p, "%10llu ", *per_cpu_ptr(count, cpu));
	seq_printf(p, "  %s\n", what);
}

/* Prints the last lines of /proc/interrupts. */
int arch_show_interrupts(struct seq_file *p, int prec)
{
	show_row(p, prec, "LOC", &bit_count[MK_PENDING_TIMER_BIT], "Local timer interrupts");
	show_row(p, prec, "IWI", &bit_count[MK_PENDING_WORK_BIT], "IRQ work interrupts");
#ifdef CONFIG_SMP
	show_row(p, prec, "RES", &bit_count[MK_PENDING_RESCHEDULE_BIT], "Rescheduling interrupts");
	show_row(p, prec, "CAL", &bit_count[MK_PENDING_CALL_BIT], "Function call interrupts");
#endif
	show_row(p, prec, "DEP", &deputy_count, "Interrupts that a service core has taken instead");
	return 0;
}

void mk_raise(unsigned int bit)
{
	/* The microkernel and other CPUs also write to `pending`, so the access is locked. */
	asm volatile("lock; btsq %1, %0"
		     : "+m" (mk_this_vcpu()->pending) : "Ir" ((u64)bit) : "memory", "cc");
}

/* Set the bit with interrupts off: enabling them again finds it and runs the work. */
void arch_irq_work_raise(void)
{
	unsigned long flags;

	local_irq_save(flags);
	mk_raise(MK_PENDING_WORK_BIT);
	local_irq_restore(flags);
}

static void run_irq_work(unsigned int bit)
{
	irq_work_run();
}

void __init init_IRQ(void)
{
	mk_bit_handler(MK_PENDING_WORK_BIT, run_irq_work);
	/* ioremap() works by now, and generic code has not yet asked for ACPI. */
	mk_acpi_init();
}
