// SPDX-License-Identifier: GPL-2.0
/*
 * Several CPUs. Linux's CPU n is core n of the machine, and has a vCPU there: a page and a
 * timer in the microkernel. A CPU interrupts another one by a signal, which sets a bit of the
 * other vCPU's `pending`.
 *
 * Every core is online from the start, also a compute core. The vCPU of a CPU that is offline sleeps.
 */

#include <linux/cpu.h>
#include <linux/delay.h>
#include <linux/init.h>
#include <linux/irq.h>
#include <linux/percpu.h>
#include <linux/sched.h>
#include <linux/sched/hotplug.h>
#include <linux/sched/mm.h>
#include <linux/sched/task_stack.h>
#include <linux/smp.h>
#include <asm/mk.h>
#include <asm/timex.h>
#include "os-mk.h"

/* Most seconds that a core may take from its start to Linux's idle loop. */
#define START_SECONDS	10

/* Capabilities that set one bit of one vCPU's `pending`. */
static int reschedule_slot[NR_CPUS] __ro_after_init;
static int call_slot[NR_CPUS] __ro_after_init;

/* The state of each vCPU that is not online. */
static enum { NEVER_RAN, OFFLINE, STARTS } sleeper[NR_CPUS];

void arch_smp_send_reschedule(int cpu)
{
	mk_signal(reschedule_slot[cpu]);
}

void arch_send_call_function_single_ipi(int cpu)
{
	mk_signal(call_slot[cpu]);
}

void arch_send_call_function_ipi_mask(const struct cpumask *mask)
{
	unsigned int cpu;

	for_each_cpu(cpu, mask)
		mk_signal(call_slot[cpu]);
}

static void reschedule(unsigned int bit)
{
	scheduler_ipi();
}

static void call_function(unsigned int bit)
{
	generic_smp_call_function_interrupt();
}

/* Stops all other CPUs in a panic, even if they hold locks. */
void smp_send_stop(void)
{
	unsigned int cpu;

	for_each_online_cpu(cpu)
		if (cpu != smp_processor_id())
			mk_invoke_status(MK_LINUX_CAP_VCPU + cpu,
					 MK_THREAD_STOP, 0, 0, 0, 0);
}

void __init mk_smp_setup(void)
{
	unsigned int cpu, count = mk_boot->cores;

	if (count > NR_CPUS) {
		pr_warn("%u cores, but this kernel has at most %u CPUs\n",
			count, NR_CPUS);
		count = NR_CPUS;
	}
	for (cpu = 0; cpu < count; cpu++)
		set_cpu_possible(cpu, true);
}

/* The per-CPU variables of the first CPU have moved to their final place. */
void __init smp_prepare_boot_cpu(void)
{
	mk_vcpu_of(0)->linux[2] = per_cpu_offset(0);
}

void __init smp_prepare_cpus(unsigned int max_cpus)
{
	unsigned int cpu;

	mk_bit_handler(MK_PENDING_RESCHEDULE_BIT, reschedule);
	mk_bit_handler(MK_PENDING_CALL_BIT, call_function);
	for_each_possible_cpu(cpu) {
		reschedule_slot[cpu] = mk_make_signal(cpu, MK_PENDING_RESCHEDULE_BIT);
		call_slot[cpu] = mk_make_signal(cpu, MK_PENDING_CALL_BIT);
		if (reschedule_slot[cpu] < 0 || call_slot[cpu] < 0) {
			pr_err("CPU %u cannot be interrupted: errors %d, %d\n",
			       cpu, reschedule_slot[cpu], call_slot[cpu]);
			set_cpu_possible(cpu, false);
			continue;
		}
		set_cpu_present(cpu, true);
	}
}

void __init smp_cpus_done(unsigned int max_cpus)
{
}

/* The first C code on a CPU that another one started. Interrupts are off. */
asmlinkage __visible void mk_secondary(void)
{
	unsigned int cpu = smp_processor_id();

	mk_vcpu_of(cpu)->entry_ip = mk_entry_point();
	mmgrab_lazy_tlb(&init_mm);
	current->active_mm = &init_mm;

	cpumask_set_cpu(cpu, &mk_node_cpus[early_cpu_to_node(cpu)]);
	mk_topology_note(cpu, true);
	notify_cpu_starting(cpu);
	mk_timer_start();
	set_cpu_online(cpu, true);
	local_irq_enable();
	cpu_startup_entry(CPUHP_AP_ONLINE_IDLE);
}

static void *idle_stack(struct task_struct *idle)
{
	return task_stack_page(idle) + THREAD_SIZE - 16;
}

static int start_vcpu(unsigned int cpu, struct task_struct *idle)
{
	struct mk_vcpu_state *vcpu = mk_vcpu_of(cpu);

	if (sleeper[cpu] == OFFLINE) {
		/* The signal is a system call and so a fence: the vCPU sees STARTS after it. */
		WRITE_ONCE(sleeper[cpu], STARTS);
		mk_signal(reschedule_slot[cpu]);
		return 0;
	}
	vcpu->linux[0] = (unsigned long)idle;
	vcpu->linux[1] = cpu;
	vcpu->linux[2] = per_cpu_offset(cpu);
#ifdef CONFIG_STACKPROTECTOR
	vcpu->mk_canary = idle->stack_canary;
#endif
	vcpu->entry_gs = (unsigned long)vcpu;
	return mk_invoke(MK_LINUX_CAP_VCPU + cpu, MK_THREAD_START,
			 (unsigned long)mk_secondary_entry,
			 (unsigned long)idle_stack(idle), (unsigned long)vcpu, 0);
}

int __cpu_up(unsigned int cpu, struct task_struct *idle)
{
	u64 start = mk_rdtsc();
	int err = start_vcpu(cpu, idle);

	while (!err && !cpu_online(cpu)) {
		if (mk_rdtsc() - start > START_SECONDS * mk_boot->tsc_hz)
			return -ETIMEDOUT;
		cpu_relax();
	}
	return err;
}

/* CPU 0 cannot go offline: it takes the interrupts of pins. */
bool arch_cpu_is_hotpluggable(int cpu)
{
	return cpu != 0;
}

/* Runs on the CPU that goes offline, under stop_machine(). */
int __cpu_disable(void)
{
	unsigned int cpu = smp_processor_id();

	set_cpu_online(cpu, false);
	mk_topology_note(cpu, false);
	irq_migrate_all_off_this_cpu();
	return 0;
}

/* The last code of a CPU that goes offline. Its vCPU sleeps until the CPU comes online again. */
void __noreturn arch_cpu_idle_dead(void)
{
	unsigned int cpu = smp_processor_id();
	struct mk_vcpu_state *vcpu = mk_vcpu_of(cpu);

	mk_come_home();
	idle_task_exit();
	WRITE_ONCE(sleeper[cpu], OFFLINE);
	cpuhp_ap_report_dead();
	for (;;) {
		/* The interrupts of devices have moved, and their new CPUs have looked for them. */
		xchg(&vcpu->pending, 0);
		if (READ_ONCE(sleeper[cpu]) == STARTS)
			break;
		mk_sleep_deeply();
	}
	mk_secondary_again(idle_stack(current));
}
