// SPDX-License-Identifier: GPL-2.0
/*
 * Affinities while compute cores are offline. Linux refuses a mask that has only offline CPUs, and
 * replaces such a mask for good. So the module keeps a binding for each thread that would lose its
 * mask. Children inherit the binding. A thread whose CPUs are all absent runs on CPUs that no job
 * is bound to, and gets its own mask again when its CPUs return.
 */
#include <linux/hashtable.h>
#include <linux/sched/isolation.h>
#include <linux/sched/signal.h>
#include <linux/slab.h>
#include "core/core.h"
#include "placement.h"

struct binding {
	struct hlist_node node;
	struct task_struct *task;	/* decouple_forget_binding() is called at its exit */
	unsigned int pass;		/* the last pass that has applied the binding */
	bool is_new;			/* `cpus` may merely be the thread's cpuset */
	bool follows_cpuset;		/* the thread has all CPUs of its cpuset */
	bool has_asked;			/* asked_of() has the mask that Linux kept for the thread */
	bool has_read_less;		/* it has read its mask without the absent CPUs */
	unsigned long cpus[];		/* two masks: the binding, and that of asked_of() */
};

/* The thread's last mask of sched_setaffinity(). Its cpuset may have narrowed or replaced that. */
static struct cpumask *asked_of(struct binding *binding)
{
	return (void *)binding->cpus + cpumask_size();
}

/* The CPUs that have left Linux for the microkernel, or are about to. */
struct cpumask decouple_absent;
/* The module learns of each new affinity. */
bool decouple_sees_bindings;

/* Each thread that has asked for a mask has a binding. Other masks only mirror cpusets. */
static bool is_complete;
static DEFINE_HASHTABLE(bindings, 10);
/* Guards the table and its entries. Callers may hold decouple_lock. */
static DEFINE_SPINLOCK(table_lock);
/* The number of the last pass over the bindings. Only the holder of `applying` changes it. */
static unsigned int pass;
/* Held while masks are computed and set. */
static DEFINE_MUTEX(applying);

/* The masks of one change, from begin() to finish(). They are too large for the stack. */
struct change {
	struct cpumask present;		/* the CPUs on which threads can run */
	struct cpumask claimed;		/* the CPUs of all bindings that leave out the service cores */
	struct cpumask cpuset, wanted, target;	/* of the thread that is visited */
	struct cpumask earlier_cpuset;
	struct cgroup_subsys_state *cpuset_owner;
	unsigned int leaving;		/* the CPU that is to leave */
	const struct cpumask *takers_cpuset;	/* of the thread that wants that CPU, or NULL */
};

static struct binding *find(struct task_struct *task)
{
	struct binding *binding;

	lockdep_assert_held(&table_lock);
	hash_for_each_possible(bindings, binding, node, (unsigned long)task)
		if (binding->task == task)
			return binding;
	return NULL;
}

/* table_lock is held. Without memory the thread gets Linux's own treatment of offline CPUs. */
static struct binding *add(struct task_struct *task, const struct cpumask *cpus)
{
	struct binding *binding = find(task);

	/* A thread sets this flag before its exit takes the lock. */
	if (!binding && !(READ_ONCE(task->flags) & PF_EXITING)) {
		binding = kzalloc(sizeof(*binding) + 2 * cpumask_size(), GFP_ATOMIC);
		if (!binding)
			return NULL;
		binding->task = task;
		hash_add(bindings, &binding->node, (unsigned long)task);
	}
	if (binding) {
		cpumask_copy(to_cpumask(binding->cpus), cpus);
		binding->is_new = false;
		binding->follows_cpuset = false;
		binding->has_asked = false;
	}
	return binding;
}

static void remove(struct binding *binding)
{
	if (binding)
		hash_del(&binding->node);
	kfree(binding);
}

void decouple_forget_binding(struct task_struct *task)
{
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	remove(find(task));
	spin_unlock_irqrestore(&table_lock, flags);
}

void decouple_inherit_binding(struct task_struct *parent, struct task_struct *child)
{
	struct binding *old, *new;
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	old = find(parent);
	new = old ? add(child, to_cpumask(old->cpus)) : NULL;
	if (new) {
		new->is_new = old->is_new;
		new->follows_cpuset = old->follows_cpuset;
		new->has_asked = old->has_asked;
		cpumask_copy(asked_of(new), asked_of(old));
		new->has_read_less = old->has_read_less;
	}
	spin_unlock_irqrestore(&table_lock, flags);
}

static const struct cpumask *cpus_of(struct task_struct *task)
{
	struct binding *binding = find(task);

	if (!binding)
		return READ_ONCE(is_complete) ? cpu_possible_mask : &task->cpus_mask;
	/* When all CPUs are back, the thread gets what it would have without the module. */
	if (binding->has_asked && cpumask_empty(&decouple_absent))
		return asked_of(binding);
	return binding->follows_cpuset ? cpu_possible_mask : to_cpumask(binding->cpus);
}

/* The affinity that @task would have if all CPUs were online. Its cpuset may allow less. */
void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus)
{
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	cpumask_and(cpus, cpus_of(task), cpu_present_mask);
	spin_unlock_irqrestore(&table_lock, flags);
}

unsigned int decouple_last_pass(void)
{
	/* The caller's new mask follows all masks that earlier passes have set. */
	return smp_load_acquire(&pass);
}

/*
 * True if @task has had no binding since that pass. Otherwise one pass may have replaced the
 * thread's new mask by its old binding, and the next pass may have forgotten that binding.
 */
bool decouple_has_left_alone(struct task_struct *task, unsigned int since)
{
	bool is_alone;

	spin_lock_irq(&table_lock);
	is_alone = !find(task) && READ_ONCE(pass) == since;
	spin_unlock_irq(&table_lock);
	return is_alone;
}

bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu)
{
	unsigned long flags;
	bool is_bound;

	spin_lock_irqsave(&table_lock, flags);
	is_bound = cpumask_test_cpu(cpu, cpus_of(task));
	spin_unlock_irqrestore(&table_lock, flags);
	return is_bound;
}

/* The program of @task has read Linux's mask of the thread, which lacks the absent CPUs. */
void decouple_note_reading(struct task_struct *task)
{
	struct binding *binding;

	spin_lock_irq(&table_lock);
	if (cpumask_intersects(cpus_of(task), &decouple_absent)) {
		binding = find(task) ?: add(task, cpus_of(task));
		if (binding)
			binding->has_read_less = true;
	}
	spin_unlock_irq(&table_lock);
}

static bool has_read_less(struct task_struct *task)
{
	bool has;

	spin_lock_irq(&table_lock);
	has = find(task) && find(task)->has_read_less;
	spin_unlock_irq(&table_lock);
	return has;
}

/* ---- Passes over the bindings */

static struct change *begin(void)
{
	static struct change change;
	struct change *c = &change;
	unsigned int cpu;

	mutex_lock(&applying);
	cpumask_andnot(&c->present, cpu_active_mask, &decouple_absent);
	/* The administrator has just brought these CPUs online. */
	for_each_cpu_and(cpu, cpu_active_mask, &decouple_absent)
		if (READ_ONCE(decouple_cores[cpu].service))
			__cpumask_set_cpu(cpu, &c->present);
	return c;
}

static void drop_cpuset(struct change *c)
{
	if (c->cpuset_owner)
		css_put(c->cpuset_owner);
	c->cpuset_owner = NULL;
}

static void finish(struct change *c)
{
	drop_cpuset(c);
	mutex_unlock(&applying);
}

/* Most threads of a pass have the same cpuset, so the last one is kept. */
static void load_cpuset(struct change *c, struct task_struct *task)
{
	struct cgroup_subsys_state *css = task_get_css(task, cpuset_cgrp_id);

	lockdep_assert_held(&applying);
	if (css != c->cpuset_owner)
		decouple_read_cpuset(css, &c->cpuset);
	drop_cpuset(c);
	c->cpuset_owner = css;
}

/* Reads the cpuset of @task anew. Returns whether it differs from the one that was loaded. */
static bool reload_cpuset(struct change *c, struct task_struct *task)
{
	cpumask_copy(&c->earlier_cpuset, &c->cpuset);
	drop_cpuset(c);
	load_cpuset(c, task);
	return !cpumask_equal(&c->earlier_cpuset, &c->cpuset);
}

/* The next thread that this pass has not seen, with a reference and its cpuset loaded; or NULL. */
static struct task_struct *next_of_pass(struct change *c, unsigned int *bucket)
{
	struct task_struct *task = NULL;
	struct binding *binding;

	spin_lock_irq(&table_lock);
	while (!task && *bucket < HASH_SIZE(bindings)) {
		hlist_for_each_entry(binding, &bindings[*bucket], node)
			if (!task && binding->pass != pass) {
				binding->pass = pass;
				task = get_task_struct(binding->task);
			}
		*bucket += !task;
	}
	spin_unlock_irq(&table_lock);
	if (task)
		load_cpuset(c, task);
	return task;
}

/* Calls @visit for each thread that has a binding. Returns whether all calls returned true. */
static bool visit_all(struct change *c, bool (*visit)(struct change *, struct task_struct *))
{
	struct task_struct *task;
	unsigned int bucket = 0;
	bool all = true;

	/* See decouple_last_pass(). */
	smp_store_release(&pass, pass + 1);
	while ((task = next_of_pass(c, &bucket))) {
		all &= visit(c, task);
		put_task_struct(task);
	}
	return all;
}

/* Leaves in `wanted` the CPUs of the binding of @task within its cpuset. */
static void load_wanted(struct change *c, struct task_struct *task)
{
	decouple_affinity_of(task, &c->wanted);
	if (!cpumask_and(&c->wanted, &c->wanted, &c->cpuset))
		cpumask_copy(&c->wanted, &c->cpuset);
}

/*
 * Leaves in `wanted` the mask that Linux is to keep for @task, whatever its cpuset. With only
 * absent CPUs in that mask, Linux would fail to move the thread into the root cpuset.
 */
static void load_asked(struct change *c, struct task_struct *task)
{
	const struct cpumask *cpus;
	struct binding *binding;

	spin_lock_irq(&table_lock);
	binding = find(task);
	cpus = cpus_of(task);
	if (binding && binding->has_asked && cpumask_intersects(asked_of(binding), &c->present))
		cpus = asked_of(binding);
	cpumask_and(&c->wanted, cpus, cpu_present_mask);
	spin_unlock_irq(&table_lock);
}

static void narrow_target(struct change *c, const struct cpumask *better)
{
	if (cpumask_intersects(&c->target, better))
		cpumask_and(&c->target, &c->target, better);
}

/* Chooses CPUs for a thread whose `wanted` ones are all absent. */
static void choose_refuge(struct change *c)
{
	unsigned int cpu, first = cpumask_first(&c->wanted);

	cpumask_clear(&c->target);
	for_each_cpu(cpu, &c->wanted)
		__cpumask_set_cpu(decouple_places[cpu].linux_cpu, &c->target);
	if (cpumask_and(&c->target, &c->target, &c->present))
		return;
	if (!cpumask_and(&c->target, &c->present, &c->cpuset)) {
		for_each_cpu(cpu, &c->present)
			if (READ_ONCE(decouple_cores[cpu].service))
				__cpumask_set_cpu(cpu, &c->target);
	}
	cpumask_andnot(&c->wanted, &c->present, &c->claimed);
	narrow_target(c, &c->wanted);
	if (first < nr_cpu_ids)
		narrow_target(c, cpumask_of_node(decouple_places[first].node));
}

/*
 * Since 6.2 Linux keeps the mask that a thread has asked for, and intersects each later mask with
 * it. Replaces that mask of @task, if it has one. Returns whether it has changed.
 */
static bool replace_asked_mask(struct task_struct *task, const struct cpumask *cpus)
{
	unsigned long flags;
	bool differs;

	raw_spin_lock_irqsave(&task->pi_lock, flags);
	differs = task->user_cpus_ptr && !cpumask_equal(task->user_cpus_ptr, cpus);
	if (differs)
		cpumask_copy(task->user_cpus_ptr, cpus);
	raw_spin_unlock_irqrestore(&task->pi_lock, flags);
	return differs;
}

/* Returns false if Linux keeps no such mask of @task. A worker of io_uring only has its creator's. */
static bool read_asked_mask(struct task_struct *task, struct cpumask *cpus)
{
	unsigned long flags;
	bool has_asked;

	raw_spin_lock_irqsave(&task->pi_lock, flags);
	has_asked = task->user_cpus_ptr && !(task->flags & PF_USER_WORKER);
	if (has_asked)
		cpumask_copy(cpus, task->user_cpus_ptr);
	raw_spin_unlock_irqrestore(&task->pi_lock, flags);
	return has_asked;
}

/* Linux does not keep a mask that it has refused, so give @task the memory for one. */
static int add_asked_mask(struct task_struct *task)
{
	struct cpumask *cpus;
	unsigned long flags;

	if (!KEEPS_ASKED_MASKS)
		return 0;
	/* The size of alloc_user_cpus_ptr(): Linux may free the mask by kfree_rcu(). */
	cpus = kmalloc(max_t(size_t, cpumask_size(), sizeof(struct rcu_head)), GFP_KERNEL);
	if (!cpus)
		return -ENOMEM;
	cpumask_copy(cpus, cpu_possible_mask);
	raw_spin_lock_irqsave(&task->pi_lock, flags);
	if (!task->user_cpus_ptr)
		swap(task->user_cpus_ptr, cpus);
	raw_spin_unlock_irqrestore(&task->pi_lock, flags);
	kfree(cpus);
	return 0;
}

/* Gives @task the mask that comes closest to its binding. Returns whether anything has changed. */
static bool set_mask(struct change *c, struct task_struct *task)
{
	bool has_changed;

	lockdep_assert_held(&applying);
	load_wanted(c, task);
	if (cpumask_intersects(&c->wanted, &c->present)) {
		cpumask_copy(&c->target, &c->wanted);
		load_asked(c, task);
	} else {
		choose_refuge(c);
		cpumask_copy(&c->wanted, &c->target);
	}
	has_changed = replace_asked_mask(task, &c->wanted);
	/* The admission of a deadline task rests on its mask. */
	if (task->policy == SCHED_DEADLINE || cpumask_equal(&task->cpus_mask, &c->target))
		return has_changed;
	return !set_cpus_allowed_ptr(task, &c->target);
}

/*
 * No lock keeps the cpuset as it was loaded, so the new mask may overwrite one that Linux has just
 * set for a newer cpuset. Linux changes a cpuset before it changes the masks. So a second reading
 * shows such a change, and sched_setaffinity() relies on that, too.
 */
static bool apply(struct change *c, struct task_struct *task)
{
	while (set_mask(c, task) && reload_cpuset(c, task))
		;
	return true;
}

static bool has_service_core(const struct cpumask *cpus)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, cpus, cpu_online_mask)
		if (READ_ONCE(decouple_cores[cpu].service))
			return true;
	return false;
}

/*
 * True if only its cpuset can have narrowed the mask of @task, which has asked for none. Linux
 * itself narrows masks under isolcpus=, of io_uring's workers, and of its helpers in the root cpuset.
 * The mask cannot tell: a cpuset that has just grown may not have reached it yet.
 */
static bool mirrors_cpuset(struct change *c, struct task_struct *task)
{
	return KEEPS_ASKED_MASKS && !housekeeping_enabled(HK_TYPE_DOMAIN) &&
	       !(task->flags & PF_USER_WORKER) && c->cpuset_owner->parent;
}

/* Completes a new binding. Returns false if the cpuset of @task cannot do without `leaving`. */
static bool classify(struct change *c, struct task_struct *task)
{
	struct binding *binding;

	cpumask_and(&c->target, &c->cpuset, &c->present);
	spin_lock_irq(&table_lock);
	binding = find(task);
	if (binding && binding->is_new) {
		binding->is_new = false;
		binding->follows_cpuset = cpumask_subset(&c->target, to_cpumask(binding->cpus)) ||
					  (!binding->has_asked && mirrors_cpuset(c, task));
	}
	spin_unlock_irq(&table_lock);
	load_wanted(c, task);
	if (!has_service_core(&c->wanted))
		cpumask_or(&c->claimed, &c->claimed, &c->wanted);
	return !c->takers_cpuset || !cpumask_equal(&c->target, cpumask_of(c->leaving)) ||
	       cpumask_subset(c->takers_cpuset, &c->cpuset) || decouple_is_halted(task);
}

static void note_masks(struct change *c)
{
	struct task_struct *process, *task;
	struct binding *binding;
	bool has_asked;

	rcu_read_lock();
	for_each_process_thread(process, task) {
		if (task->flags & (PF_KTHREAD | PF_NO_SETAFFINITY) ||
		    cpumask_subset(cpu_present_mask, &task->cpus_mask))
			continue;
		has_asked = read_asked_mask(task, &c->wanted);
		spin_lock_irq(&table_lock);
		binding = find(task) ? NULL : add(task, cpus_of(task));
		if (binding) {
			binding->is_new = true;
			binding->has_asked = has_asked;
			cpumask_copy(asked_of(binding), &c->wanted);
		}
		spin_unlock_irq(&table_lock);
	}
	rcu_read_unlock();
}

/**
 * decouple_before_leaving() - save all affinities, and move bound threads off a CPU
 * @cpu: an online CPU that the caller is about to take offline
 * @cpus: the cpuset of the thread that wants the CPU; NULL if the administrator wants it
 *
 * The caller must call decouple_restore_affinities() afterwards, also after an error.
 *
 * Return: 0, or -EADDRINUSE: the CPU is the last one of another job's cpuset.
 */
int decouple_before_leaving(unsigned int cpu, const struct cpumask *cpus)
{
	struct change *c = begin();
	bool may_leave;

	cpumask_set_cpu(cpu, &decouple_absent);
	c->leaving = cpu;
	c->takers_cpuset = cpus;
	note_masks(c);
	WRITE_ONCE(is_complete, !decouple_on_siblings && decouple_sees_bindings);
	cpumask_clear(&c->claimed);
	may_leave = visit_all(c, classify);
	cpumask_clear_cpu(cpu, &c->present);
	if (may_leave)
		visit_all(c, apply);
	finish(c);
	return may_leave ? 0 : -EADDRINUSE;
}

static bool forget(struct change *c, struct task_struct *task)
{
	decouple_forget_binding(task);
	return true;
}

/* To call after a CPU has come or gone. @for_good: the module ends. */
void decouple_restore_affinities(bool for_good)
{
	struct change *c;

	cpumask_andnot(&decouple_absent, &decouple_absent, cpu_online_mask);
	c = begin();
	visit_all(c, apply);
	if (for_good || cpumask_empty(&decouple_absent)) {
		WRITE_ONCE(is_complete, false);
		visit_all(c, forget);
	}
	finish(c);
}

/**
 * decouple_bind() - complete sched_setaffinity() while CPUs are absent
 * @task: the thread; Linux has checked the caller's rights
 * @cpus: the mask of the call; this function changes it
 * @refused: Linux has found no online CPU in the mask
 *
 * Return: 0, -ENOMEM, or -EINVAL: the cpuset of @task has no absent CPU of the mask, either.
 */
int decouple_bind(struct task_struct *task, struct cpumask *cpus, bool refused)
{
	struct change *c = begin();
	int err = 0;

	load_cpuset(c, task);
	cpumask_and(&c->target, &c->cpuset, &c->present);
	/* A program restores the mask that it has read, which lacked the absent CPUs. */
	if (cpumask_weight(&c->target) > 1 && cpumask_subset(&c->target, cpus) && has_read_less(task))
		cpumask_or(cpus, cpus, &decouple_absent);
	if (refused) {
		decouple_allowed_cores(task, &c->target);
		cpumask_or(&c->wanted, &decouple_absent, cpu_online_mask);
		cpumask_and(&c->target, &c->target, &c->wanted);
		err = cpumask_intersects(cpus, &c->target) ? add_asked_mask(task) : -EINVAL;
	}
	if (!err) {
		spin_lock_irq(&table_lock);
		add(task, cpus);
		spin_unlock_irq(&table_lock);
		apply(c, task);
		if (cpumask_empty(&decouple_absent))
			forget(c, task);
	}
	finish(c);
	return err;
}
