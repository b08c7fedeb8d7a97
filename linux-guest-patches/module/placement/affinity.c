// SPDX-License-Identifier: GPL-2.0
/*
 * Affinities while compute cores are offline. Linux's rule is that a thread has the mask that it
 * has asked for, within its cpuset. Hotplug breaks that rule: Linux refuses a mask of offline CPUs,
 * replaces such a mask for good, and under some kernels resets all masks of a cpuset.
 *
 * So a thread has a *binding* as long as CPUs are absent. It stores two masks: the one that the
 * thread has asked for, and the one that the module has last left in Linux. If Linux has another
 * one now, somebody has asked anew. A *pass* before and after each hotplug computes all else by
 * Linux's rule. A thread whose CPUs are all absent gets a *refuge* among the others.
 *
 * Since 6.2 Linux keeps the mask of the last sched_setaffinity() itself, and that mask is the one
 * that a binding follows. For other threads only the mask in force tells what they have asked for.
 */
#include <linux/delay.h>
#include <linux/hashtable.h>
#include <linux/sched/isolation.h>
#include <linux/sched/signal.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <uapi/linux/io_uring.h>
#include <asm/syscall.h>
#include "core/core.h"
#include "job.h"
#include "placement.h"

/* No fork takes longer, and no write to a cpuset takes longer to reach the masks of its threads. */
#define LONGEST_FORK		(10 * HZ)
#define LONGEST_UPDATE_MS	20

struct binding {
	struct hlist_node node;
	struct list_head list;
	struct task_struct *task;	/* decouple_forget_binding() is called at its exit */
	unsigned int visit;		/* the last visit_all() that has seen the binding */
	int only_cpu;			/* within its cpuset, at that visit; or -1 */
	bool is_kept;			/* Linux keeps the asked mask of this thread */
	bool is_named;			/* a poller of io_uring whose ring names its CPU */
	unsigned long masks[];
};

#define asked_of(binding)	to_cpumask((binding)->masks)
/* Linux's asked mask if it keeps one, and otherwise the mask in force. Empty in a new binding. */
#define left_of(binding)	((struct cpumask *)((void *)(binding)->masks + cpumask_size()))

/* The CPUs that have left Linux for the microkernel, or are about to. */
struct cpumask decouple_absent;

static DEFINE_HASHTABLE(table, 10);
/* The bindings that a visit has yet to see come first. */
static LIST_HEAD(bindings);
/* Guards the bindings. Callers may hold decouple_lock, and a thread's pi_lock nests inside. */
static DEFINE_SPINLOCK(table_lock);
/* Held while masks are computed and set. Only its holder changes the variables below. */
static DEFINE_MUTEX(applying);
static unsigned int visits;
static u64 settled_at;		/* in jiffies: the masks of all later forks are right */
static bool is_complete;	/* each thread that is bound has a binding */

/* The masks of the holder of `applying`. They are too large for the stack. */
static struct {
	struct cpumask present;		/* the CPUs on which threads can run */
	struct cpumask steady;		/* the present CPUs that have not just returned */
	struct cpumask claimed;		/* the CPUs of all bindings that leave out the service cores */
	struct cpumask cpuset, wanted, target, scratch;	/* of the thread that is visited */
	struct cgroup_subsys_state *cpuset_owner;
	struct signal_struct *process;	/* the last one that is_ordered() has searched */
	bool has_real_time;		/* the result of that search */
	bool is_before_hotplug;		/* no hotplug of the pool can have reset a mask */
	bool is_in_doubt;		/* a mask may only lag behind its cpuset */
	bool is_last;			/* the bindings end with this pass */
	unsigned int leaving;		/* the CPU that is to leave */
	const struct cpumask *takers_cpuset;	/* of the thread that wants that CPU, or NULL */
	bool is_needed;			/* that CPU is the last one of another job's cpuset */
} pass;

/* ---- The table. table_lock is held. */

static struct binding *find(struct task_struct *task)
{
	struct binding *binding;

	lockdep_assert_held(&table_lock);
	hash_for_each_possible(table, binding, node, (unsigned long)task)
		if (binding->task == task)
			return binding;
	return NULL;
}

/* Without memory the thread gets Linux's own treatment of offline CPUs. */
static struct binding *find_or_add(struct task_struct *task)
{
	struct binding *binding = find(task);

	/* A thread sets this flag before its exit takes the lock. */
	if (binding || READ_ONCE(task->flags) & PF_EXITING)
		return binding;
	binding = kzalloc(sizeof(*binding) + 2 * cpumask_size(), GFP_ATOMIC);
	if (binding) {
		binding->task = task;
		binding->visit = visits;
		cpumask_copy(asked_of(binding), cpu_possible_mask);
		hash_add(table, &binding->node, (unsigned long)task);
		list_add_tail(&binding->list, &bindings);
	}
	return binding;
}

/* The binding of @task, if a pass has filled it. */
static struct binding *find_filled(struct task_struct *task)
{
	struct binding *binding = find(task);

	return binding && !cpumask_empty(left_of(binding)) ? binding : NULL;
}

/*
 * Reads the mask that tells what @task has asked for. Returns whether Linux keeps that mask apart
 * from the one in force. A worker of io_uring only has its creator's.
 */
static bool read_from_linux(struct task_struct *task, struct cpumask *cpus)
{
	bool is_kept;

	raw_spin_lock(&task->pi_lock);
	is_kept = task->user_cpus_ptr && !(task->flags & PF_USER_WORKER);
	cpumask_copy(cpus, is_kept ? task->user_cpus_ptr : &task->cpus_mask);
	raw_spin_unlock(&task->pi_lock);
	return is_kept;
}

/* Reads the mask that @task has asked for. Returns whether Linux is to keep it. */
static bool read_asked(struct task_struct *task, struct cpumask *cpus)
{
	struct binding *binding = find_filled(task);
	bool is_kept = read_from_linux(task, cpus);

	if (binding && (!is_kept || (binding->is_kept && cpumask_equal(cpus, left_of(binding))))) {
		cpumask_copy(cpus, asked_of(binding));
		return binding->is_kept;
	}
	if (!is_kept && READ_ONCE(is_complete) && !(task->flags & (PF_KTHREAD | PF_USER_WORKER)))
		cpumask_copy(cpus, cpu_possible_mask);
	return is_kept;
}

/* The result is valid as long as table_lock is held. */
static const struct cpumask *affinity_of(struct task_struct *task)
{
	static struct cpumask cpus;

	/* To programs the sibling layout is a machine without SMT. */
	if (decouple_on_siblings || (!find(task) && cpumask_empty(&decouple_absent)))
		return &task->cpus_mask;
	read_asked(task, &cpus);
	/* A mask without any CPU of the cpuset stands for the whole cpuset. */
	if (cpumask_intersects(&cpus, &task->cpus_mask) ||
	    cpumask_intersects(&cpus, &decouple_absent) ||
	    (find_filled(task) && cpumask_empty(&decouple_absent)))
		return &cpus;
	return cpu_possible_mask;
}

static int only_cpu_of(const struct cpumask *cpus)
{
	return cpumask_weight(cpus) == 1 ? cpumask_first(cpus) : -1;
}

/* ---- Questions about a thread. None of these functions sleeps. */

/* The affinity that @task would have if all CPUs were online. Its cpuset may allow less. */
void decouple_affinity_of(struct task_struct *task, struct cpumask *cpus)
{
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	cpumask_and(cpus, affinity_of(task), cpu_present_mask);
	spin_unlock_irqrestore(&table_lock, flags);
}

bool decouple_is_bound_to(struct task_struct *task, unsigned int cpu)
{
	unsigned long flags;
	bool is_bound;

	spin_lock_irqsave(&table_lock, flags);
	is_bound = cpumask_test_cpu(cpu, affinity_of(task));
	spin_unlock_irqrestore(&table_lock, flags);
	return is_bound;
}

/* The only CPU that @task could use without the module, or -1. */
int decouple_only_cpu(struct task_struct *task)
{
	struct binding *binding;
	unsigned long flags;
	int cpu;

	spin_lock_irqsave(&table_lock, flags);
	binding = decouple_on_siblings ? NULL : find_filled(task);
	cpu = binding ? binding->only_cpu : only_cpu_of(affinity_of(task));
	spin_unlock_irqrestore(&table_lock, flags);
	return cpu;
}

unsigned int decouple_last_pass(void)
{
	/* The caller's new mask follows all masks that earlier passes have set. */
	return smp_load_acquire(&visits);
}

/*
 * True if @task has had no binding since that pass. Otherwise one pass may have replaced the
 * thread's new mask by its old binding, and may have forgotten that binding.
 */
bool decouple_has_left_alone(struct task_struct *task, unsigned int since)
{
	bool is_alone;

	spin_lock_irq(&table_lock);
	is_alone = !find(task) && !mutex_is_locked(&applying) && READ_ONCE(visits) == since;
	spin_unlock_irq(&table_lock);
	return is_alone;
}

void decouple_forget_binding(struct task_struct *task)
{
	struct binding *binding;
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	binding = find(task);
	if (binding) {
		hash_del(&binding->node);
		list_del(&binding->list);
	}
	spin_unlock_irqrestore(&table_lock, flags);
	kfree(binding);
}

/* ---- One thread in a pass */

static void drop_cpuset(void)
{
	if (pass.cpuset_owner)
		css_put(pass.cpuset_owner);
	pass.cpuset_owner = NULL;
}

/* Most threads have the cpuset of the thread before, so the last one is kept. */
static void load_cpuset(struct task_struct *task)
{
	struct cgroup_subsys_state *css = task_get_css(task, cpuset_cgrp_id);

	lockdep_assert_held(&applying);
	if (css != pass.cpuset_owner)
		decouple_read_cpuset(css, &pass.cpuset);
	drop_cpuset();
	pass.cpuset_owner = css;
}

/* Reads the cpuset of @task anew. Returns whether it differs from the one that was loaded. */
static bool reload_cpuset(struct task_struct *task)
{
	cpumask_copy(&pass.scratch, &pass.cpuset);
	drop_cpuset();
	load_cpuset(task);
	return !cpumask_equal(&pass.scratch, &pass.cpuset);
}

/* The mask in force, which is in `target`, is new. It is a wish, or else Linux has reset it. */
static void infer_wish(struct binding *binding)
{
	bool is_top = !pass.cpuset_owner->parent;
	/* These kernels leave offline CPUs in the masks of the top cpuset. */
	bool survives_hotplug = KEEPS_ASKED_MASKS && is_top;
	/* A poller of io_uring asks for the online CPUs, and means all. */
	bool is_poller = binding->task->flags & PF_IO_WORKER && !binding->is_named;
	/* They also keep each wish, except those of isolcpus= and of io_uring. */
	bool has_no_wish = KEEPS_ASKED_MASKS && !is_top && !housekeeping_enabled(HK_TYPE_DOMAIN) &&
			   !(binding->task->flags & PF_USER_WORKER);

	cpumask_copy(&pass.scratch, &pass.steady);
	if (survives_hotplug && !is_poller)
		cpumask_or(&pass.scratch, cpu_active_mask, &decouple_absent);
	cpumask_and(&pass.scratch, &pass.scratch, &pass.cpuset);
	if (!has_no_wish && !cpumask_subset(&pass.scratch, &pass.target)) {
		cpumask_copy(asked_of(binding), &pass.target);
		pass.is_in_doubt |= !is_top;
	} else if (pass.is_before_hotplug || survives_hotplug) {
		cpumask_copy(asked_of(binding), cpu_possible_mask);
	}
}

/* True if Linux has another mask than the one that was left. That mask is in `target`. */
static bool has_changed(struct binding *binding)
{
	cpumask_xor(&pass.scratch, &pass.target, left_of(binding));
	/* A new poller of io_uring only drops the absent CPUs of the mask that it has inherited. */
	if (binding->task->flags & PF_IO_WORKER && !cpumask_empty(left_of(binding)))
		return cpumask_intersects(&pass.scratch, &pass.steady);
	return !cpumask_empty(&pass.scratch);
}

/* Brings the binding of @task up to date with what others have done to the thread's masks. */
static void observe(struct task_struct *task)
{
	struct binding *binding;
	bool is_kept;

	spin_lock_irq(&table_lock);
	binding = find(task);
	is_kept = read_from_linux(task, &pass.target);
	/* Linux drops the mask that it has kept when it finds no CPU for the thread. */
	if (binding && is_kept >= binding->is_kept &&
	    (is_kept != binding->is_kept || has_changed(binding))) {
		if (is_kept)
			cpumask_copy(asked_of(binding), &pass.target);
		else
			infer_wish(binding);
		binding->is_kept = is_kept;
		binding->only_cpu = only_cpu_of(asked_of(binding));
		cpumask_copy(left_of(binding), &pass.target);
	}
	spin_unlock_irq(&table_lock);
}

/* Linux's rule. Leaves its result in `wanted`, and returns false if @task has no binding. */
static bool load_wanted(struct task_struct *task)
{
	struct binding *binding;

	spin_lock_irq(&table_lock);
	binding = find(task);
	if (binding) {
		cpumask_and(&pass.scratch, &pass.cpuset, cpu_present_mask);
		if (!cpumask_and(&pass.wanted, asked_of(binding), &pass.scratch))
			cpumask_copy(&pass.wanted, &pass.scratch);
		binding->only_cpu = only_cpu_of(&pass.wanted);
	}
	spin_unlock_irq(&table_lock);
	return binding;
}

/*
 * True if @task may rely on never running beside the other threads of its CPU. The threads of a job
 * have agreed to that, unless they have real-time priorities (priority.c).
 */
static bool is_ordered(struct task_struct *task)
{
	struct task_struct *thread;
	bool has_agreed;

	spin_lock(&decouple_lock);
	has_agreed = decouple_job_of(task) || decouple_seat_of(task);
	spin_unlock(&decouple_lock);
	if (has_agreed && pass.process != task->signal) {
		pass.process = task->signal;
		pass.has_real_time = false;
		rcu_read_lock();
		for_each_thread(task, thread)
			pass.has_real_time |= !!thread->rt_priority;
		rcu_read_unlock();
	}
	return !has_agreed || pass.has_real_time;
}

static void narrow_target(const struct cpumask *better)
{
	if (cpumask_intersects(&pass.target, better))
		cpumask_and(&pass.target, &pass.target, better);
}

/* Leaves in `target` the CPUs for a thread whose `wanted` ones are all absent. */
static void choose_refuge(struct task_struct *task)
{
	unsigned int cpu, first = cpumask_first(&pass.wanted);

	cpumask_clear(&pass.target);
	for_each_cpu(cpu, &pass.wanted)
		__cpumask_set_cpu(decouple_places[cpu].linux_cpu, &pass.target);
	if (cpumask_and(&pass.target, &pass.target, &pass.present))
		return;
	if (!cpumask_and(&pass.target, &pass.present, &pass.cpuset)) {
		for_each_cpu(cpu, &pass.present)
			if (READ_ONCE(decouple_cores[cpu].service))
				__cpumask_set_cpu(cpu, &pass.target);
	}
	cpumask_andnot(&pass.scratch, &pass.present, &pass.claimed);
	narrow_target(&pass.scratch);
	if (first < nr_cpu_ids)
		narrow_target(cpumask_of_node(decouple_places[first].node));
	if (only_cpu_of(&pass.wanted) >= 0 && cpumask_weight(&pass.target) > 1 && is_ordered(task)) {
		cpu = cpumask_nth(first % cpumask_weight(&pass.target), &pass.target);
		cpumask_copy(&pass.target, cpumask_of(cpu));
	}
}

/*
 * Linux intersects each new mask with the asked one that it keeps, and cannot move a thread into
 * the top cpuset if no CPU of that mask is online. So in such a case Linux keeps `target` instead.
 */
static void tell_linux(struct task_struct *task, bool is_in_refuge)
{
	struct cpumask *room = NULL, *kept;
	struct binding *binding;
	bool can_keep;

	/* The size of alloc_user_cpus_ptr(): Linux may free the mask by kfree_rcu(). */
	if (KEEPS_ASKED_MASKS && !READ_ONCE(task->user_cpus_ptr))
		room = kmalloc(max_t(size_t, cpumask_size(), sizeof(struct rcu_head)), GFP_KERNEL);
	spin_lock_irq(&table_lock);
	binding = find(task);
	/* A worker has its creator's mask there, which may be that of a refuge. */
	if (binding && (binding->is_kept || (KEEPS_ASKED_MASKS && task->flags & PF_USER_WORKER))) {
		can_keep = !is_in_refuge && cpumask_intersects(asked_of(binding), &pass.present);
		kept = can_keep ? asked_of(binding) : &pass.target;
		raw_spin_lock(&task->pi_lock);
		if (binding->is_kept && !task->user_cpus_ptr)
			swap(task->user_cpus_ptr, room);
		if (task->user_cpus_ptr)
			cpumask_copy(task->user_cpus_ptr, kept);
		raw_spin_unlock(&task->pi_lock);
		if (binding->is_kept)
			cpumask_copy(left_of(binding), kept);
	}
	spin_unlock_irq(&table_lock);
	kfree(room);
}

/* Gives @task the mask that comes closest to its binding. Returns whether its mask has changed. */
static bool set_mask(struct task_struct *task)
{
	bool is_in_refuge;

	lockdep_assert_held(&applying);
	if (!load_wanted(task))
		return false;
	is_in_refuge = !cpumask_intersects(&pass.wanted, &pass.present);
	if (is_in_refuge)
		choose_refuge(task);
	else
		cpumask_copy(&pass.target, &pass.wanted);
	tell_linux(task, is_in_refuge);
	cpumask_xor(&pass.scratch, &task->cpus_mask, &pass.target);
	/* The admission of a deadline task rests on its mask. */
	return task->policy != SCHED_DEADLINE && cpumask_intersects(&pass.scratch, &pass.present) &&
	       !set_cpus_allowed_ptr(task, &pass.target);
}

/*
 * No lock keeps the cpuset as it was loaded, so the new mask may overwrite one that Linux has just
 * set for a newer cpuset. Linux changes a cpuset before it changes the masks. So a second reading
 * shows such a change, and sched_setaffinity() relies on that, too.
 */
static void apply(struct task_struct *task)
{
	struct binding *binding;
	bool has_set = false;

	while (set_mask(task)) {
		has_set = true;
		if (!reload_cpuset(task))
			break;
	}
	spin_lock_irq(&table_lock);
	binding = find(task);
	if (binding && !binding->is_kept && (has_set || cpumask_empty(left_of(binding))))
		read_from_linux(task, left_of(binding));
	spin_unlock_irq(&table_lock);
	if (pass.is_last)
		decouple_forget_binding(task);
}

/* ---- Passes */

static void load_present(void)
{
	unsigned int cpu;

	cpumask_andnot(&pass.present, cpu_active_mask, &decouple_absent);
	/* The administrator has just brought these CPUs online. */
	for_each_cpu_and(cpu, cpu_active_mask, &decouple_absent)
		if (READ_ONCE(decouple_cores[cpu].service))
			__cpumask_set_cpu(cpu, &pass.present);
	pass.is_last = cpumask_empty(&decouple_absent);
}

static void begin(void)
{
	mutex_lock(&applying);
	cpumask_andnot(&pass.steady, cpu_active_mask, &decouple_absent);
	load_present();
	pass.process = NULL;
	pass.is_before_hotplug = false;
}

static void finish(void)
{
	drop_cpuset();
	WRITE_ONCE(settled_at, get_jiffies_64() + LONGEST_FORK);
	mutex_unlock(&applying);
}

/* The next thread that this visit has not seen, with a reference; or NULL. */
static struct task_struct *next_of_visit(void)
{
	struct task_struct *task = NULL;
	struct binding *binding;

	spin_lock_irq(&table_lock);
	binding = list_first_entry_or_null(&bindings, struct binding, list);
	if (binding && binding->visit != visits) {
		binding->visit = visits;
		list_move_tail(&binding->list, &bindings);
		task = get_task_struct(binding->task);
	}
	spin_unlock_irq(&table_lock);
	return task;
}

/* Observes each thread that has a binding, and calls @visit for it. */
static void visit_all(void (*visit)(struct task_struct *task))
{
	struct task_struct *task;

	spin_lock_irq(&table_lock);
	/* See decouple_last_pass(). */
	smp_store_release(&visits, visits + 1);
	spin_unlock_irq(&table_lock);
	while ((task = next_of_visit())) {
		load_cpuset(task);
		observe(task);
		visit(task);
		put_task_struct(task);
		cond_resched();
	}
	/* A call of sched_setaffinity() may have begun during the visit. */
	smp_store_release(&visits, visits + 1);
}

/* Only a thread that has all CPUs in the top cpuset is safe from hotplug, and needs no binding. */
static void add_bindings(void)
{
	struct task_struct *process, *task;

	rcu_read_lock();
	for_each_process_thread(process, task) {
		if (task->flags & (PF_KTHREAD | PF_NO_SETAFFINITY) ||
		    (cpumask_subset(cpu_present_mask, &task->cpus_mask) &&
		     !task_css(task, cpuset_cgrp_id)->parent))
			continue;
		spin_lock_irq(&table_lock);
		find_or_add(task);
		spin_unlock_irq(&table_lock);
	}
	rcu_read_unlock();
}

static bool has_service_core(const struct cpumask *cpus)
{
	unsigned int cpu;

	for_each_cpu_and(cpu, cpus, cpu_online_mask)
		if (READ_ONCE(decouple_cores[cpu].service))
			return true;
	return false;
}

/* Notes the CPUs of a job's thread, and whether the cpuset of @task can do without `leaving`. */
static void weigh(struct task_struct *task)
{
	if (load_wanted(task) && !has_service_core(&pass.wanted))
		cpumask_or(&pass.claimed, &pass.claimed, &pass.wanted);
	cpumask_and(&pass.scratch, &pass.cpuset, &pass.present);
	pass.is_needed |= pass.takers_cpuset && only_cpu_of(&pass.scratch) == pass.leaving &&
			  !cpumask_subset(pass.takers_cpuset, &pass.cpuset) &&
			  !decouple_is_halted(task);
}

static void weigh_all(void)
{
	pass.is_needed = false;
	pass.is_in_doubt = false;
	cpumask_clear(&pass.claimed);
	visit_all(weigh);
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
	int err;

	begin();
	cpumask_set_cpu(cpu, &decouple_absent);
	pass.is_last = false;
	pass.is_before_hotplug = true;
	pass.leaving = cpu;
	pass.takers_cpuset = cpus;
	add_bindings();
	weigh_all();
	if (pass.is_in_doubt) {
		msleep(LONGEST_UPDATE_MS);
		drop_cpuset();
		weigh_all();
	}
	WRITE_ONCE(is_complete, !decouple_on_siblings);
	cpumask_clear_cpu(cpu, &pass.present);
	err = pass.is_needed ? -EADDRINUSE : 0;
	if (!err)
		visit_all(apply);
	finish();
	return err;
}

/* To call after a CPU has come or gone. @for_good: the module ends. */
void decouple_restore_affinities(bool for_good)
{
	unsigned int cpu;

	begin();
	/* Linux may have narrowed threads while the CPUs were absent, or have failed to. */
	if (is_complete)
		add_bindings();
	/* The callbacks of hotplug change other bits meanwhile. */
	for_each_cpu_and(cpu, &decouple_absent, cpu_online_mask)
		cpumask_clear_cpu(cpu, &decouple_absent);
	load_present();
	pass.is_last |= for_good;
	if (pass.is_last)
		WRITE_ONCE(is_complete, false);
	visit_all(apply);
	finish();
}

/* Applies all bindings again, because the reasons for some thread's mask have changed. */
void decouple_renew_affinities(void)
{
	begin();
	visit_all(apply);
	finish();
}

static void renew(struct work_struct *work)
{
	decouple_renew_affinities();
}

static DECLARE_WORK(renewal, renew);

/* To call when no thread can inherit a binding any more. */
void decouple_end_affinities(void)
{
	cancel_work_sync(&renewal);
	decouple_restore_affinities(true);
}

/* ---- Events of a thread */

/* True if current sets up a ring of io_uring, and names the CPU of its poller. */
static bool names_pollers_cpu(void)
{
	struct pt_regs *regs = task_pt_regs(current);
	struct io_uring_params __user *ring = (void __user *)regs->si;
	u32 flags;

	return !(current->flags & PF_USER_WORKER) &&
	       syscall_get_nr(current, regs) == __NR_io_uring_setup &&
	       !copy_from_user_nofault(&flags, &ring->flags, sizeof(flags)) &&
	       flags & IORING_SETUP_SQ_AFF;
}

/*
 * A thread of io_uring sets its own mask at its start. Its creator's wish limits that mask only if
 * Linux keeps the wish, and only if the two have a CPU in common.
 */
static bool inherits_wish(struct task_struct *child)
{
	return !(child->flags & PF_IO_WORKER) || (KEEPS_ASKED_MASKS && child->user_cpus_ptr);
}

/* The CPU of @poller may be the only one that Linux has now, and must not be taken for all. */
static void note_named_poller(struct task_struct *poller)
{
	struct binding *binding;
	unsigned long flags;

	spin_lock_irqsave(&table_lock, flags);
	binding = cpumask_empty(&decouple_absent) ? NULL : find_or_add(poller);
	if (binding)
		binding->is_named = true;
	spin_unlock_irqrestore(&table_lock, flags);
}

/*
 * Linux has copied the masks of @parent at the beginning of the fork. A pass may have changed the
 * parent's since then, and may have forgotten its binding. One more pass then mends the child.
 */
void decouple_inherit_binding(struct task_struct *parent, struct task_struct *child)
{
	static struct cpumask parents, childs;
	struct binding *old, *new = NULL;
	bool may_be_stale = false;
	unsigned long flags;

	if (child->flags & PF_IO_WORKER && names_pollers_cpu()) {
		note_named_poller(child);
		return;
	}
	if (!inherits_wish(child))
		return;
	spin_lock_irqsave(&table_lock, flags);
	old = find(parent);
	if (mutex_is_locked(&applying) || time_before64(get_jiffies_64(), READ_ONCE(settled_at))) {
		read_from_linux(parent, &parents);
		read_from_linux(child, &childs);
		may_be_stale = !cpumask_equal(&parents, &childs) ||
			       (old && mutex_is_locked(&applying));
	}
	if (old || (may_be_stale && !(parent->flags & (PF_KTHREAD | PF_NO_SETAFFINITY))))
		new = find_or_add(child);
	if (new && (!old || find_filled(parent))) {
		new->is_kept = read_asked(parent, asked_of(new)) && !(child->flags & PF_USER_WORKER);
		new->only_cpu = old ? old->only_cpu : only_cpu_of(asked_of(new));
		read_from_linux(child, left_of(new));
	}
	/* A visit that has yet to see the parent sees the child, too. */
	if (new && old) {
		new->visit = old->visit;
		list_move(&new->list, &old->list);
	}
	spin_unlock_irqrestore(&table_lock, flags);
	if (new && may_be_stale)
		queue_work(system_long_wq, &renewal);
}

/**
 * decouple_bind() - complete sched_setaffinity() while CPUs are absent
 * @task: the thread; Linux has checked the caller's rights
 * @cpus: the mask of the call
 * @refused: Linux has found no online CPU in the mask
 *
 * Return: 0, -ENOMEM, or -EINVAL: the cpuset of @task has no absent CPU of the mask, either.
 */
int decouple_bind(struct task_struct *task, const struct cpumask *cpus, bool refused)
{
	struct binding *binding;
	int err = 0;

	begin();
	load_cpuset(task);
	if (refused) {
		decouple_allowed_cores(task, &pass.target);
		cpumask_or(&pass.scratch, &decouple_absent, cpu_online_mask);
		cpumask_and(&pass.target, &pass.target, &pass.scratch);
		err = cpumask_intersects(cpus, &pass.target) ? 0 : -EINVAL;
	}
	if (!err) {
		spin_lock_irq(&table_lock);
		binding = find_or_add(task);
		if (binding) {
			cpumask_copy(asked_of(binding), cpus);
			binding->is_kept = read_from_linux(task, left_of(binding)) ||
					   (KEEPS_ASKED_MASKS && !(task->flags & PF_USER_WORKER));
		} else {
			err = task->flags & PF_EXITING ? 0 : -ENOMEM;
		}
		spin_unlock_irq(&table_lock);
		apply(task);
	}
	finish();
	return err;
}
