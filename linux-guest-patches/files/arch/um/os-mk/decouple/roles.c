// SPDX-License-Identifier: GPL-2.0
/*
 * The role of each core: service or compute. Linux has a CPU on both kinds. The root task gives the
 * first roles, and the file `role` in a core's folder changes them. The table of cores treats a
 * compute core whose CPU is offline like a service core, since no thread can have it.
 */
#include <linux/cpu.h>
#include <linux/kobject.h>
#include <linux/sysfs.h>
#include <linux/topology.h>
#include <asm/decouple.h>
#include "decouple.h"

struct decouple_place decouple_places[MK_MAX_CORES];

static DEFINE_MUTEX(changing);

static bool is_compute(unsigned int cpu)
{
	return decouple_cores[cpu].present && !cpumask_test_cpu(cpu, &mk_service_cpus);
}

static int comes_online(unsigned int cpu)
{
	if (is_compute(cpu))
		decouple_take_core(cpu);
	return 0;
}

/* @cpu is about to go offline. Returns 0, or -EBUSY: a thread has its core (patch 0013). */
int decouple_release_cpu(unsigned int cpu)
{
	guard(mutex)(&changing);
	return decouple_cores && is_compute(cpu) ? decouple_give_core(cpu) : 0;
}

/* @cpu has failed to go offline. */
void decouple_keep_cpu(unsigned int cpu)
{
	guard(mutex)(&changing);
	if (decouple_cores && cpu_online(cpu))
		comes_online(cpu);
}

static int make_service(unsigned int cpu)
{
	int err = cpu_online(cpu) ? decouple_give_core(cpu) : 0;

	if (!err)
		cpumask_set_cpu(cpu, &mk_service_cpus);
	return err;
}

static int make_compute(unsigned int cpu)
{
	unsigned int other;

	/* From now on each program on that CPU asks whether the core admits it. */
	WRITE_ONCE(mk_vcpu_of(cpu)->mk_may_compute, true);
	cpumask_clear_cpu(cpu, &mk_service_cpus);
	mk_msi_leave(cpu);
	/* Each CPU whose deputy is on that core appoints another one. */
	for_each_online_cpu(other)
		if (decouple_is_occupied(other) || decouple_is_shielded(other))
			arch_smp_send_reschedule(other);
	if (cpu_online(cpu))
		decouple_take_core(cpu);
	return 0;
}

static ssize_t role_show(struct kobject *kobj, struct kobj_attribute *attr, char *buf)
{
	return sysfs_emit(buf, "%s\n", is_compute(decouple_core_of(kobj)->number) ? "compute" : "service");
}

static ssize_t role_store(struct kobject *kobj, struct kobj_attribute *attr, const char *buf,
			  size_t count)
{
	unsigned int cpu = decouple_core_of(kobj)->number;
	bool to_compute = sysfs_streq(buf, "compute");
	int err;

	if (!to_compute && !sysfs_streq(buf, "service"))
		return -EINVAL;
	/* cpus_read_lock() would not wait for a CPU that is released, but not yet on its way down. */
	err = lock_device_hotplug_sysfs();
	if (err)
		return err;
	scoped_guard(mutex, &changing) {
		cpus_read_lock();
		if (to_compute != is_compute(cpu))
			err = to_compute ? make_compute(cpu) : make_service(cpu);
		cpus_read_unlock();
	}
	unlock_device_hotplug();
	return err ?: count;
}

static struct kobj_attribute role_attribute = __ATTR_RW(role);

/* Returns 0 or a negative error. */
int __init decouple_roles_init(void)
{
	unsigned int cpu, count = 0;
	int err = 0;

	for_each_present_cpu(cpu) {
		decouple_places[cpu] = (struct decouple_place) {
			.first_sibling = cpumask_first(&mk_topology[cpu].core_cpus),
			.linux_cpu = cpu,
			.package = topology_physical_package_id(cpu),
			.node = early_cpu_to_node(cpu),
		};
		if (!decouple_cores[cpu].present)
			continue;
		mk_vcpu_of(cpu)->mk_may_compute = is_compute(cpu);
		count += is_compute(cpu);
		err = err ?: sysfs_create_file(decouple_cores[cpu].kobj, &role_attribute.attr);
	}
	if (count)
		pr_info("decouple: %u compute cores\n", count);
	return min(err ?: cpuhp_setup_state(CPUHP_AP_ONLINE_DYN, "decouple:online", comes_online,
					    NULL), 0);
}
