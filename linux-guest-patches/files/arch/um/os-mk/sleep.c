// SPDX-License-Identifier: GPL-2.0
/*
 * The deep sleep of idle cores. A halted core counts as active, and so takes turbo from the others.
 *
 * A core wakes from a deep state only after some hundred microseconds. So service cores and the
 * cores of ranks only halt, and any other core halts until it has had no task for PATIENCE.
 * Linux's cpuidle is not used: it would leave the tick on while it expects a short sleep.
 */
#include <linux/acpi.h>
#include <linux/cpuidle.h>
#include <linux/hrtimer.h>
#include <linux/percpu.h>
#include <linux/pm_qos.h>
#include <linux/sched/idle.h>
#include <linux/workqueue.h>
#include <acpi/processor.h>
#include <asm/decouple.h>
#include "os-mk.h"

#define PATIENCE	(4 * NSEC_PER_MSEC)

/* The deepest state that the firmware lists. Its manner is MK_SLEEP_HALT if there is none. */
static struct state {
	u32 manner, argument, latency_us;
} deep __ro_after_init;

struct rest {
	/* The idle task's count of switches, and the time of its last change */
	unsigned long switches;
	ktime_t since;
	/* Ends a halt after PATIENCE. */
	struct hrtimer timer;
	bool is_deep;
};
static DEFINE_PER_CPU(struct rest, rests);

static bool may_sleep_deeply(unsigned int cpu)
{
	return !cpumask_test_cpu(cpu, &mk_service_cpus) && !decouple_is_occupied(cpu) &&
	       !mk_this_vcpu()->mk_is_away && deep.latency_us <= cpu_latency_qos_limit();
}

/* To call before each wait of the idle task, while RCU still watches. */
void mk_plan_sleep(void)
{
	unsigned long switches = current->nvcsw + current->nivcsw;
	struct rest *rest = this_cpu_ptr(&rests);
	ktime_t now;

	rest->is_deep = false;
	/* Pairs with the store in sleep_init(). */
	if (smp_load_acquire(&deep.manner) == MK_SLEEP_HALT || !may_sleep_deeply(smp_processor_id()))
		return;
	now = ktime_get();
	if (rest->switches != switches) {
		rest->switches = switches;
		rest->since = now;
	}
	rest->is_deep = now - rest->since >= PATIENCE;
	if (!rest->is_deep && !hrtimer_is_queued(&rest->timer))
		hrtimer_start(&rest->timer, rest->since + PATIENCE, HRTIMER_MODE_ABS_PINNED_HARD);
}

/* Waits for an interrupt in the deepest state. */
void mk_sleep_deeply(void)
{
	u64 core = MK_LINUX_CAP_CPU + smp_processor_id();

	mk_invoke(core, MK_CPU_SLEEP, READ_ONCE(deep.manner), deep.argument, 0, 0);
	mk_resume_linux(MK_RESUME_WAIT);
	/* The core also waits while a rank's call is served. */
	mk_invoke(core, MK_CPU_SLEEP, MK_SLEEP_HALT, 0, 0, 0);
}

void arch_cpu_idle(void)
{
	if (__this_cpu_read(rests.is_deep))
		mk_sleep_deeply();
	else
		mk_resume_linux(MK_RESUME_WAIT);
}

static struct cpumask freed;

static void wake_freed(struct work_struct *work)
{
	unsigned int cpu;

	for_each_cpu(cpu, &freed)
		if (cpumask_test_and_clear_cpu(cpu, &freed))
			wake_up_if_idle(cpu);
}
static DECLARE_DELAYED_WORK(waking, wake_freed);

/* The last rank is about to leave the core of @cpu. The core's idle CPUs plan their sleep anew, a tick later. */
void mk_replan_sleep(unsigned int cpu)
{
	unsigned int thread;

	if (READ_ONCE(deep.manner) == MK_SLEEP_HALT)
		return;
	for_each_cpu(thread, &mk_topology[cpu].core_cpus)
		cpumask_set_cpu(thread, &freed);
	mod_delayed_work_on(0, system_wq, &waking, 2);
}

static enum hrtimer_restart only_wake(struct hrtimer *timer)
{
	return HRTIMER_NORESTART;
}

/* Whether this bit of this register of a leaf of CPUID is set */
static bool has(u32 leaf, unsigned int index, unsigned int bit)
{
	u32 regs[4];

	mk_cpuid(leaf, 0, regs);
	return regs[index] & BIT(bit);
}

#define has_mwait()		has(1, 2, 3)
#define has_timer_in_sleep()	has(6, 0, 2)

void arch_acpi_set_proc_cap_bits(u32 *bits)
{
	*bits |= ACPI_PROC_CAP_C_CAPABILITY_SMP;
	if (!has_mwait())
		*bits &= ~(ACPI_PROC_CAP_C_C1_FFH | ACPI_PROC_CAP_C_C2C3_FFH);
}

/* An entry of _CST has a register, a type and a latency (ACPI 6.5, 8.4.1.1). */
static struct state __init read_state(const union acpi_object *entry)
{
	const union acpi_object *field = entry->package.elements;
	const struct acpi_power_register *way;
	struct state state = { MK_SLEEP_HALT };

	if (entry->type != ACPI_TYPE_PACKAGE || entry->package.count < 3 ||
	    field[0].type != ACPI_TYPE_BUFFER || field[0].buffer.length < sizeof(*way) ||
	    field[1].type != ACPI_TYPE_INTEGER || field[1].integer.value < ACPI_STATE_C2 ||
	    field[2].type != ACPI_TYPE_INTEGER)
		return state;

	way = (void *)field[0].buffer.pointer;
	state.argument = way->address;
	state.latency_us = min_t(u64, field[2].integer.value, S32_MAX);
	/* Intel's class 2 has a hint for MWAIT. By a port, a deeper type would need flushed caches. */
	if (way->space_id == ACPI_ADR_SPACE_FIXED_HARDWARE && way->bit_offset == 2 && has_mwait())
		state.manner = MK_SLEEP_MWAIT;
	else if (way->space_id == ACPI_ADR_SPACE_SYSTEM_IO && field[1].integer.value == ACPI_STATE_C2)
		state.manner = MK_SLEEP_PORT;
	return state;
}

static struct state __init deepest_state(acpi_handle processor)
{
	struct acpi_buffer answer = { ACPI_ALLOCATE_BUFFER };
	struct state deepest = { MK_SLEEP_HALT }, state;
	union acpi_object *list;
	unsigned int i;

	if (ACPI_FAILURE(acpi_evaluate_object_typed(processor, "_CST", NULL, &answer,
						    ACPI_TYPE_PACKAGE)))
		return deepest;
	list = answer.pointer;
	/* The first element is the count. Deeper states come later. */
	for (i = 1; i < list->package.count; i++) {
		state = read_state(&list->package.elements[i]);
		if (state.manner != MK_SLEEP_HALT)
			deepest = state;
	}
	kfree(list);
	return deepest;
}

static int __init sleep_init(void)
{
	acpi_handle processor = acpi_disabled ? NULL : acpi_get_processor_handle(0);
	struct state state = { MK_SLEEP_HALT };
	unsigned int cpu;

	if (processor && has_timer_in_sleep()) {
		/* Tells the firmware that the system uses _CST (ACPI 6.5, 5.2.9). */
		if (acpi_gbl_FADT.smi_command && acpi_gbl_FADT.cst_control)
			outb(acpi_gbl_FADT.cst_control, acpi_gbl_FADT.smi_command);
		state = deepest_state(processor);
	}
	if (state.manner == MK_SLEEP_HALT) {
		pr_info("idle cores only halt: no deeper state is known\n");
		return 0;
	}
	for_each_possible_cpu(cpu) {
		hrtimer_init(&per_cpu(rests.timer, cpu), CLOCK_MONOTONIC, HRTIMER_MODE_ABS_PINNED_HARD);
		per_cpu(rests.timer, cpu).function = only_wake;
	}
	deep.argument = state.argument;
	deep.latency_us = state.latency_us;
	/* An idle CPU that sees the manner finds its timer ready. */
	smp_store_release(&deep.manner, state.manner);
	pr_info("idle cores sleep by %s %#x, and wake in %u us\n",
		state.manner == MK_SLEEP_MWAIT ? "MWAIT" : "the port", state.argument, state.latency_us);
	wake_up_all_idle_cpus();
	return 0;
}
device_initcall(sleep_init);
