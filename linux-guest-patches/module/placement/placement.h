/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The cores that a thread may have, and their way from Linux to the microkernel and back.
 */
#ifndef __DECOUPLE_PLACEMENT_H
#define __DECOUPLE_PLACEMENT_H

#include <linux/xarray.h>
#include "decouple.h"

/* affinity.c */
extern struct cpumask decouple_absent;
void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus);
unsigned int decouple_last_pass(void);
bool decouple_has_left_alone(struct task_struct *task, unsigned int since);
bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu);
int decouple_bind(struct task_struct *task, const struct cpumask *cpus, bool refused);
void decouple_inherit_binding(struct task_struct *parent, struct task_struct *child);
void decouple_forget_binding(struct task_struct *task);
int decouple_before_leaving(unsigned int cpu, const struct cpumask *cpus);
void decouple_restore_affinities(bool for_good);
void decouple_renew_affinities(void);
void decouple_end_affinities(void);

/* cpuinfo.c */
int decouple_cpuinfo_init(void);
void decouple_cpuinfo_exit(void);

/* irqs.c */
struct decouple_irq {
	unsigned int cpu;	/* that takes the interrupt, or will take it after a pending move */
	bool is_started, was_set;
	struct cpumask mask;
};

struct decouple_moved_irq {
	unsigned int irq, home;
	unsigned int target;	/* the CPU that steer/ has chosen */
	struct irq_desc *desc;	/* with a reference, so that a later owner of the number differs */
	bool was_set;		/* somebody had asked for the mask `before` */
	bool is_watched;	/* see decouple_watch_for_writes() */
	bool is_leaving;	/* the watch has begun for the present hotplug of the pool */
	struct cpumask before;
};

bool decouple_read_irq(unsigned int irq, struct decouple_irq *state);
struct decouple_moved_irq *decouple_record_irq(struct xarray *records, unsigned int irq,
					       const struct decouple_irq *state);
void decouple_drop_record(struct xarray *records, struct decouple_moved_irq *record);
void decouple_watch_for_writes(struct decouple_moved_irq *record, const struct cpumask *mask);
bool decouple_is_valid_record(struct decouple_moved_irq *record);
void decouple_return_irq(struct decouple_moved_irq *record);
int decouple_save_irqs(unsigned int cpu);
void decouple_restore_irqs(bool for_good);

/* limits.c */
void decouple_read_cpuset(struct cgroup_subsys_state *own, struct cpumask *cpus);
void decouple_cpuset_of(struct task_struct *task, struct cpumask *cpus);
void decouple_read_partitions(struct cpumask *cpus);
bool decouple_version_1_lists(unsigned int cpu);
int decouple_check_limits(struct task_struct *task);

/* losses.c */
const char *decouple_loss_without(unsigned int cpu);
bool decouple_is_keeper(unsigned int cpu);

/* resctrl.c */
bool decouple_has_settings_of_l2(void);
void decouple_save_groups(unsigned int cpu);
void decouple_restore_groups(bool for_good);

/* pool.c */
int decouple_pool_init(void);
void decouple_log_pool(void);
void decouple_pool_exit(void);
void decouple_obey_smt(void);
bool decouple_is_borrowed(unsigned int cpu);
int decouple_take_siblings(void);
int decouple_take_cpu(unsigned int cpu, struct task_struct *task);
void decouple_give_back_soon(void);
void decouple_give_back_at_once(void);
unsigned int decouple_close_pool(bool for_good);
void decouple_give_all_back(void);
void decouple_open_pool(void);

/* power.c */
void decouple_power_init(void);
void decouple_power_exit(void);

#endif /* __DECOUPLE_PLACEMENT_H */
