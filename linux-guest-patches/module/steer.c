// SPDX-License-Identifier: GPL-2.0
/*
 * Keeps Linux's work off the siblings of decoupled threads. The scheduler takes such a CPU for an
 * idle core, and would prefer it for each task that wakes. No affinity changes, so the periodic
 * load balancer still uses these CPUs if tasks queue on all others.
 */
#include <linux/sched/idle.h>
#include <linux/sched/isolation.h>
#include "decouple.h"
#include "wrapper.h"

typedef int cpu_choice(struct task_struct *task, int previous, int flags);
typedef int task_search(void *run_queue, void *flags);
typedef int domain_search(int cpu, void *run_queue, void *domain, int occasion, int *go_on);

DEFINE_WRAPPER(choose_cpu, cpu_choice, "select_task_rq_fair");
DEFINE_WRAPPER(pull_tasks, task_search, NULL);
DEFINE_WRAPPER(pull_from_domain, domain_search, "sched_balance_rq");
DEFINE_STATIC_CALL_NULL(hidden_idle_cpu, idle_cpu);

/* For each CPU of Linux, the thread on its sibling. The pointers are only compared. */
static struct task_struct *neighbours[MK_MAX_CORES];
/* The CPUs that have no such thread. */
static struct cpumask spare;

/* @task has got the core of @seat; NULL if the core is free again. */
void decouple_note_neighbour(struct decouple_seat *seat, struct task_struct *task)
{
	unsigned int cpu = decouple_places[seat->core->number].linux_cpu;

	WRITE_ONCE(neighbours[cpu], task);
	assign_bit(cpu, cpumask_bits(&spare), !task && cpu_online(cpu));
}

static int choose_spare(struct task_struct *task, int otherwise)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, &spare, task->cpus_ptr)
		if (cpu_active(cpu) && housekeeping_cpu(cpu, HK_TYPE_DOMAIN) &&
		    call_hidden(idle_cpu)(cpu))
			return cpu;
	/* Another job may compute on any other CPU. The first one has the system's work anyway. */
	if (task->flags & PF_KTHREAD && !READ_ONCE(neighbours[0]) && cpu_active(0) &&
	    cpumask_test_cpu(0, task->cpus_ptr))
		return 0;
	return otherwise;
}

static int choose_cpu(struct task_struct *task, int previous, int flags)
{
	struct task_struct *neighbour;
	int cpu;

	if (READ_ONCE(neighbours[previous]) == task && cpumask_test_cpu(previous, task->cpus_ptr))
		return previous;
	cpu = call_wrapped(choose_cpu)(task, previous, flags);
	neighbour = READ_ONCE(neighbours[cpu]);
	return neighbour && neighbour != task ? choose_spare(task, cpu) : cpu;
}

/*
 * Before a CPU goes idle it searches the queues of all others for a task. A sibling would do so
 * after each call of its thread. Returns the number of tasks that were pulled.
 */
static int pull_tasks(void *run_queue, void *flags)
{
	if (READ_ONCE(neighbours[smp_processor_id()]))
		return 0;
	return call_wrapped(pull_tasks)(run_queue, flags);
}

/* One step of that search, for kernels whose compiler has inlined the whole, as in Debian's 7.3. */
static int pull_from_domain(int cpu, void *run_queue, void *domain, int occasion, int *go_on)
{
	if (occasion == CPU_NEWLY_IDLE && READ_ONCE(neighbours[cpu]))
		return 0;
	return call_wrapped(pull_from_domain)(cpu, run_queue, domain, occasion, go_on);
}

static void prevent_pulls(void)
{
	const char *loss = "siblings take over waiting tasks whenever they go idle";
	const char *search = decouple_either("sched_balance_newidle", "newidle_balance");

	wrapper_pull_tasks.probe.symbol_name = search;
	wrapper_pull_tasks.never_sleeps = true;
	wrapper_pull_from_domain.never_sleeps = true;
	if (decouple_address_of(search, NULL))
		wrap(pull_tasks, loss);
	else
		wrap(pull_from_domain, loss);
}

void decouple_steer_wakes(void)
{
	const char *loss = "Linux's tasks prefer the siblings of decoupled threads";

	cpumask_copy(&spare, cpu_online_mask);
	wrapper_choose_cpu.never_sleeps = true;
	find_hidden(idle_cpu, loss);
	if (has_hidden(idle_cpu))
		wrap(choose_cpu, loss);
	prevent_pulls();
}
