// SPDX-License-Identifier: GPL-2.0
/*
 * The effects of CPU hotplug that the module cannot undo. A job does not get a whole core if Linux
 * would lose something for good by leaving that core.
 */
#include <linux/perf_event.h>
#include <linux/sched/signal.h>
#include <linux/topology.h>
#include <linux/workqueue.h>
#include "compat/settings.h"
#include "core/core.h"
#include "placement.h"

/* The online CPUs that share the L3 cache of @cpu, or NULL. The pool serialises all calls. */
static const struct cpumask *cache_of(unsigned int cpu)
{
	static char text[5 * MK_MAX_CORES];
	static struct cpumask cpus;
	char path[80];

	snprintf(path, sizeof(path), "sys/devices/system/cpu/cpu%u/cache/index3/shared_cpu_list", cpu);
	return decouple_read_setting(path, text, sizeof(text)) && !cpulist_parse(text, &cpus) ?
	       &cpus : NULL;
}

static bool is_alone(const struct cpumask *cpus)
{
	return cpus && cpumask_weight(cpus) == 1;
}

/* True if a program's @event would stop counting without its CPU. */
static bool needs_cpu(struct perf_event *event, bool is_last_of_cache)
{
	/* `perf record` opens these on all CPUs for any command, and they count nothing. */
	if (event->attr.type == PERF_TYPE_SOFTWARE && event->attr.config == PERF_COUNT_SW_DUMMY)
		return false;
	if (event->pmu->task_ctx_nr != perf_invalid_context)
		return true;
	/* The event of a unit outside of the cores moves to another CPU of that unit. */
	return is_last_of_cache || (event->pmu->name && !strcmp(event->pmu->name, "cstate_core"));
}

/*
 * True if a program has an event in the context of perf that an event of this type gets on @cpu.
 * Linux tells that context in no other way. The kernel's own events follow hotplug.
 */
static bool has_event_beside(unsigned int cpu, u32 type, u64 config)
{
	struct perf_event_attr settings = {
		.type = type, .size = sizeof(settings), .config = config,
		.disabled = 1, .exclude_kernel = 1,
	};
	bool has_event = false, is_last = is_alone(cache_of(cpu));
	struct perf_event *own, *event;

	own = perf_event_create_kernel_counter(&settings, cpu, NULL, NULL, NULL);
	/* A machine may lack hardware events. Any other error leaves the answer open. */
	if (IS_ERR(own))
		return type == PERF_TYPE_SOFTWARE;
	rcu_read_lock();
	list_for_each_entry_rcu(event, &own->ctx->event_list, event_entry)
		has_event |= READ_ONCE(event->owner) != own->owner && needs_cpu(event, is_last);
	rcu_read_unlock();
	perf_event_release_kernel(own);
	return has_event;
}

/* Linux removes the events of a CPU that goes offline, and never adds them again. */
static bool has_events(unsigned int cpu)
{
	/* Before Linux 6.2 hardware events had a context of their own. */
	bool has_two_contexts = sizeof_field(struct task_struct, perf_event_ctxp) > sizeof(void *);

	return has_event_beside(cpu, PERF_TYPE_SOFTWARE, PERF_COUNT_SW_CPU_CLOCK) ||
	       (has_two_contexts &&
		has_event_beside(cpu, PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS));
}

/* The online CPUs that share their power limits with @cpu. Intel's dies have their own. */
static const struct cpumask *socket_of(unsigned int cpu)
{
	return boot_cpu_data.x86_vendor == X86_VENDOR_INTEL ? topology_die_cpumask(cpu) :
							      topology_core_cpumask(cpu);
}

/* Threads that move one after the other would run beside each other for a moment. */
static bool has_priority_peers(unsigned int cpu)
{
	struct task_struct *process, *task;
	bool has_peers = false;

	rcu_read_lock();
	for_each_process_thread(process, task)
		has_peers |= task->rt_priority && !(task->flags & PF_KTHREAD) &&
			     !decouple_is_halted(task) && decouple_only_cpu(task) == cpu &&
			     decouple_has_priority_peer(task);
	rcu_read_unlock();
	return has_peers;
}

static const char *find_loss(unsigned int cpu)
{
	if (decouple_version_1_lists(cpu))
		return "a cpuset of cgroups v1 would lose it for good; mount the cpusets with cpuset_v2_mode, or use siblings";
	if (has_events(cpu))
		return "a monitor's perf event of this CPU would stop counting for good; end that monitor, or use siblings";
	if (is_alone(socket_of(cpu)) && decouple_has_setting("sys/class/powercap/intel-rapl"))
		return "its socket would lose its power limits";
	if (decouple_has_setting("sys/fs/resctrl/info") && is_alone(cache_of(cpu)))
		return "resctrl would lose the settings and counts of its L3 cache";
	if (decouple_has_settings_of_l2())
		return "resctrl would lose the settings of its L2 cache; use siblings";
	if (has_priority_peers(cpu))
		return "real-time priorities order the threads that are bound to it";
	return NULL;
}

struct search {
	struct work_struct work;
	unsigned int cpu;
	const char *loss;
};

static void run_search(struct work_struct *work)
{
	struct search *search = container_of(work, struct search, work);

	search->loss = find_loss(search->cpu);
}

/* Why the online @cpu must stay with Linux, in words for the user of a job; or NULL. */
const char *decouple_loss_without(unsigned int cpu)
{
	struct search search = { .cpu = cpu };

	/*
	 * A worker has the kernel's rights. Linux would refuse a user the events of a CPU. Works
	 * that wait for the pool's lock can fill system_long_wq.
	 */
	INIT_WORK_ONSTACK(&search.work, run_search);
	queue_work(system_unbound_wq, &search.work);
	flush_work(&search.work);
	destroy_work_on_stack(&search.work);
	return search.loss;
}

/* True if @cpu belongs to the first physical core of @cpus, and that core is not the only one. */
static bool is_first_core(unsigned int cpu, const struct cpumask *cpus)
{
	return cpus && decouple_are_siblings(cpu, cpumask_first(cpus)) &&
	       !cpumask_subset(cpus, topology_sibling_cpumask(cpu));
}

/*
 * True if the default pool leaves the online @cpu to Linux, so that no job meets a refusal for a
 * socket or an L3 cache. Only virtual machines have sockets of one core, and those have no limits.
 */
bool decouple_is_keeper(unsigned int cpu)
{
	return decouple_are_siblings(cpu, 0) || is_first_core(cpu, socket_of(cpu)) ||
	       (decouple_has_setting("sys/fs/resctrl/info") && is_first_core(cpu, cache_of(cpu)));
}
