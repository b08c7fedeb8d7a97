// SPDX-License-Identifier: GPL-2.0
/*
 * The pool of cores that programs see as compute cores. Linux uses such a core itself until a
 * thread is decoupled onto it. Then the pool borrows the core: Linux takes it offline, and gets it
 * back some time after the thread has left. In the sibling layout the pool keeps all its CPUs.
 *
 * A CPU that the administrator brings online becomes a service core. A compute core that the
 * administrator takes offline stays a compute core, and stays offline. A service core that goes
 * offline is not taken, unless the process that asks has the device open, as `corectl move` has.
 * Linux gets the cores of `corectl move` back when the module is unloaded.
 *
 * While SMT is switched off, a pool of whole cores does without its second hardware threads. The
 * sibling layout loses all its cores by that switch.
 */
#include <linux/cpu.h>
#include <linux/cpufreq.h>
#include <linux/cpumask.h>
#include <linux/device.h>
#include <linux/fdtable.h>
#include <linux/module.h>
#include <linux/topology.h>
#include <linux/workqueue.h>
#include "core/core.h"
#include "placement.h"

static char *cores;
module_param(cores, charp, 0444);
MODULE_PARM_DESC(cores, "the pool, such as 1-3,5 (default: all cores but the first one of each socket)");

#define USUAL_KEEP_MS	2000

static unsigned int keep_ms = USUAL_KEEP_MS;
module_param(keep_ms, uint, 0644);
MODULE_PARM_DESC(keep_ms, "milliseconds for which a core that a thread has left waits for the next one");

static struct cpumask pool, borrowed;
/* Compute cores that programs cannot have until SMT is on again. */
static struct cpumask withdrawn;
/* Compute cores that are offline because `corectl move` has asked for that. */
static struct cpumask moved;
/* The microkernel has run on these CPUs since Linux last had them. */
static struct cpumask launched;
/* Held while a core changes hands. The callbacks of CPU hotplug must not take it. */
static DEFINE_MUTEX(pool_lock);
/* The machine is about to sleep or to end: no core may start. */
static bool closed;
/* The task that is giving a borrowed core back. */
static struct task_struct *returner;
/* The CPU that the pool is taking offline, or 0. */
static unsigned int leaving;
/* The same, or the CPU that the pool is giving back. */
static unsigned int moving;
static int hotplug;

static struct decouple_seat *seat_of(unsigned int cpu)
{
	return decouple_cores[cpu].seats;
}

/* To call under pool_lock after a CPU has come or gone. */
static void restore_masks(bool for_good)
{
	decouple_restore_affinities(for_good);
	decouple_restore_irqs(for_good);
	decouple_restore_groups(for_good);
}

/* True for an offline CPU that Linux gets back after a job. */
bool decouple_is_borrowed(unsigned int cpu)
{
	/* See take_offline() and give(). */
	return cpu == smp_load_acquire(&moving) || cpumask_test_cpu(cpu, &borrowed);
}

/* Lets programs ask for the core, or not. */
static void offer(unsigned int cpu, bool offered)
{
	spin_lock(&decouple_lock);
	decouple_cores[cpu].service = !offered;
	spin_unlock(&decouple_lock);
}

/* For the callbacks of hotplug. Only the switch of SMT moves a CPU without its device's lock. */
static bool is_switch_of_smt(unsigned int cpu)
{
	return !decouple_on_siblings && !mutex_is_locked(&get_cpu_device(cpu)->mutex);
}

static void withdraw(unsigned int cpu)
{
	offer(cpu, false);
	cpumask_set_cpu(cpu, &withdrawn);
	cpumask_clear_cpu(cpu, &decouple_absent);
}

/* Takes the siblings from programs if SMT has been switched off. The monitor sends their threads back. */
void decouple_obey_smt(void)
{
	unsigned int cpu;

	if (decouple_has_lost_smt())
		for_each_cpu(cpu, &pool)
			offer(cpu, false);
}

/*
 * SMT is being switched on, and Linux is about to start @started. The sibling of an offline CPU
 * comes online later if the pool has borrowed that CPU, and otherwise stays offline. Linux 7.3
 * skips such siblings, and older kernels end the switch at the first CPU with a thread.
 */
static void postpone_siblings(unsigned int started)
{
	unsigned int cpu, first;

	for_each_present_cpu(cpu) {
		first = decouple_places[cpu].first_sibling;
		if (cpu == first || cpu_online(cpu) || cpu_online(first))
			continue;
		/* The pool notes a CPU as borrowed before it clears leaving. */
		if (first == smp_load_acquire(&leaving) || cpumask_test_cpu(first, &borrowed))
			cpumask_set_cpu(cpu, &borrowed);
		else
			cpumask_clear_cpu(cpu, &borrowed);
	}
	/* If a thread has this CPU, Linux gets the CPU after that thread. */
	cpumask_set_cpu(started, &borrowed);
}

/* A thread ends the rest of its core before it takes the pool's lock to start that core. */
static bool is_in_use(unsigned int cpu)
{
	return READ_ONCE(decouple_cores[cpu].taken) && !READ_ONCE(decouple_cores[cpu].rests);
}

/* A CPU is about to come online. Linux starts it by INIT, which ends the microkernel there. */
static int coming(unsigned int cpu)
{
	bool is_switch = is_switch_of_smt(cpu), keeps_role = current == returner || is_switch;
	int err;

	/* Linux stops and starts its own CPUs when the machine sleeps: the cores stay its own. */
	if (cpuhp_tasks_frozen)
		return 0;
	if (is_switch)
		postpone_siblings(cpu);
	/* A borrowed core stays a compute core, and stays reserved. */
	if (keeps_role)
		err = is_in_use(cpu) ? -EBUSY : 0;
	else
		err = decouple_give_core(cpu);
	if (err)
		return err;
	if (seat_of(cpu)) {
		/* No thread waits for an idle core, so its machine check is noticed only now. */
		decouple_check_life(seat_of(cpu));
		seat_of(cpu)->alive = false;
	}
	cpumask_clear_cpu(cpu, &borrowed);
	cpumask_clear_cpu(cpu, &moved);
	cpumask_clear_cpu(cpu, &launched);
	if (cpumask_test_and_clear_cpu(cpu, &withdrawn) && keeps_role)
		offer(cpu, true);
	if (!keeps_role)
		cpumask_clear_cpu(cpu, &pool);
	if (current != returner)
		decouple_give_back_soon();
	return 0;
}

static int __maybe_unused is_own_file(const void *unused, struct file *file, unsigned int number)
{
	return file->f_op->owner == THIS_MODULE;
}

/*
 * True if the task that takes @cpu offline has the device open. Some kernels run the callbacks of
 * hotplug in a worker. The task waits meanwhile, and owns the lock of the CPU's device.
 */
static bool is_handed_over(unsigned int cpu)
{
	bool has_device = false;
#ifndef CONFIG_PREEMPT_RT
	struct task_struct *task;

	rcu_read_lock();
	/* The lowest bits of a mutex's owner are flags. */
	task = (void *)ALIGN_DOWN(atomic_long_read(&get_cpu_device(cpu)->mutex.owner), sizeof(long));
	if (task) {
		task_lock(task);
		has_device = iterate_fd(task->files, 0, is_own_file, NULL);
		task_unlock(task);
	}
	rcu_read_unlock();
#endif
	return has_device;
}

static int gone(unsigned int cpu)
{
	if (cpuhp_tasks_frozen)
		return 0;
	if (decouple_cores[cpu].service) {
		decouple_renew_bells();
		if (!is_handed_over(cpu))
			return 0;
	} else if (is_switch_of_smt(cpu)) {
		withdraw(cpu);
		return 0;
	}
	if (cpu != READ_ONCE(leaving) && is_handed_over(cpu))
		cpumask_set_cpu(cpu, &moved);
	cpumask_set_cpu(cpu, &decouple_absent);
	decouple_take_core(cpu);
	return 0;
}

static int take_offline(unsigned int cpu)
{
	int result;

	/*
	 * Linux waits for several grace periods of RCU, and the ranks of a job come one after the
	 * other. The interrupts that shorten these waits reach no compute core.
	 */
	rcu_expedite_gp();
	WRITE_ONCE(leaving, cpu);
	WRITE_ONCE(moving, cpu);
	/* This also waits for an administrator who changes the CPU's state. 1: it was offline. */
	result = remove_cpu(cpu);
	rcu_unexpedite_gp();
	if (!result)
		cpumask_set_cpu(cpu, &borrowed);
	smp_store_release(&leaving, 0);	/* after borrowed, for postpone_siblings() */
	smp_store_release(&moving, 0);	/* the same for decouple_is_borrowed() */
	if (result < 0)
		pr_err_ratelimited("decouple: Linux does not leave core %u (error %d)\n",
				   cpu, result);
	/* EBUSY would say that another thread has the core. */
	return result == -EBUSY ? -EADDRNOTAVAIL : min(result, 0);
}

/* @cpuset: see decouple_before_leaving(). */
static int borrow(unsigned int cpu, const struct cpumask *cpuset)
{
	int err;

	lockdep_assert_held(&pool_lock);
	if (!cpu_online(cpu))
		return take_offline(cpu);
	/* The siblings leave at the administrator's command, and no job decides that. */
	if (!decouple_on_siblings) {
		WRITE_ONCE(seat_of(cpu)->kept_for, decouple_loss_without(cpu));
		if (seat_of(cpu)->kept_for)
			return -EADDRNOTAVAIL;
	}
	decouple_note_speed(cpu);
	decouple_save_groups(cpu);
	err = decouple_before_leaving(cpu, cpuset) ?: decouple_save_irqs(cpu) ?: take_offline(cpu);
	restore_masks(false);
	return err;
}

static int give(unsigned int cpu)
{
	int result;

	lockdep_assert_held(&pool_lock);
	returner = current;
	WRITE_ONCE(moving, cpu);
	rcu_expedite_gp();
	result = add_cpu(cpu);
	rcu_unexpedite_gp();
	returner = NULL;
	WRITE_ONCE(moving, 0);
	/* EPERM: SMT has been switched off meanwhile, so the CPU is to stay offline. */
	if (result == -EPERM && !decouple_on_siblings) {
		cpumask_clear_cpu(cpu, &borrowed);
		if (!READ_ONCE(decouple_cores[cpu].service))
			withdraw(cpu);
		restore_masks(false);
	}
	return result == -EPERM ? 0 : min(result, 0);
}

/*
 * Lets Linux start an offline CPU and stop it again. The pool's callbacks of hotplug do not run.
 *
 * After an INIT a core takes no machine check, and one that goes to all cores would shut the
 * machine down. That is why Linux also starts each sibling once while SMT is off.
 */
static int let_linux_park(unsigned int cpu, bool despite_smt)
{
	struct cpumask *booted;
	int result = add_cpu(cpu);

	if (!result)
		return min(remove_cpu(cpu), 0);
	booted = result == -EPERM && despite_smt ? decouple_find_variable("cpus_booted_once_mask") :
						   NULL;
	if (!booted)
		return min(result, 0);
	cpumask_clear_cpu(cpu, booted);
	result = add_cpu(cpu);
	cpumask_set_cpu(cpu, booted);
	return result == -ECANCELED ? 0 : min(result, 0);
}

static int start(unsigned int cpu, const struct cpumask *cpuset)
{
	unsigned int sibling;
	int err = borrow(cpu, cpuset);

	/* Linux's work on a sibling would slow the thread down. But another job keeps its CPU. */
	for_each_cpu_and(sibling, &pool, cpuset ?: &pool)
		if (!err && decouple_are_siblings(sibling, cpu) && cpu_online(sibling)) {
			err = borrow(sibling, cpuset);
			if (err == -EADDRINUSE || seat_of(sibling)->kept_for)
				err = 0;
		}
	if (err)
		return err;
	cpus_read_lock();
	/* The claim may have ended meanwhile, and Linux may have the core again. */
	if (cpu_online(cpu)) {
		err = -EBUSY;
	} else if (READ_ONCE(decouple_cores[cpu].service)) {
		err = -EADDRNOTAVAIL;
	} else if (!seat_of(cpu)->alive) {
		cpumask_set_cpu(cpu, &launched);
		err = decouple_launch(seat_of(cpu));
	}
	cpus_read_unlock();
	return err;
}

/**
 * decouple_take_cpu() - make a core ready for the thread that has claimed it
 * @cpu: the core's number
 * @task: the thread
 *
 * Return: 0 or a negative error.
 */
int decouple_take_cpu(unsigned int cpu, struct task_struct *task)
{
	static struct cpumask cpuset;
	int err = 0;

	decouple_obey_smt();
	mutex_lock(&pool_lock);
	if (closed) {
		err = -EBUSY;
	} else if (decouple_on_siblings && READ_ONCE(decouple_cores[cpu].service)) {
		err = -EADDRNOTAVAIL;
	} else if (!decouple_on_siblings || !seat_of(cpu)->alive) {
		decouple_cpuset_of(task, &cpuset);
		err = start(cpu, seat_of(cpu)->granted ? NULL : &cpuset);
	}
	if (!err) {
		decouple_renew_speed(seat_of(cpu));
		decouple_note_boost(seat_of(cpu));
	}
	mutex_unlock(&pool_lock);
	/* The claim may have ended before the core was borrowed. */
	decouple_give_back_soon();
	return err;
}

/* Starts the microkernel on all CPUs of the sibling layout. Returns 0 or a negative error. */
int decouple_take_siblings(void)
{
	unsigned int cpu;
	int err = 0;

	mutex_lock(&pool_lock);
	for_each_cpu(cpu, &pool)
		err = err ?: start(cpu, NULL);
	mutex_unlock(&pool_lock);
	return err;
}

/* A cell keeps its cores offline, because its threads leave and return with each gang's turn. */
static bool is_in_cell(unsigned int cpu)
{
	bool is_in;

	spin_lock(&decouple_lock);
	is_in = decouple_cores[cpu].reserved && decouple_cores[cpu].reserved->cgroup;
	spin_unlock(&decouple_lock);
	return is_in;
}

static void give_back_now(struct work_struct *work);
static DECLARE_DELAYED_WORK(give_back_work, give_back_now);
/* The numbers of the last runs of that work that have begun and ended. */
static atomic_t begun, ended;

/* Gives Linux the borrowed cores that no thread has. */
static void give_back_now(struct work_struct *work)
{
	int number = atomic_inc_return(&begun);
	bool again = false;
	unsigned int cpu;

	mutex_lock(&pool_lock);
	for_each_cpu(cpu, &borrowed)
		/* Nothing tells the end of a cell, or of another reason for a failure. */
		if (!closed && !decouple_on_siblings && !decouple_has_busy_sibling(cpu))
			again |= is_in_cell(cpu) || give(cpu);
	if (cpumask_intersects(&decouple_absent, cpu_online_mask))
		restore_masks(false);
	mutex_unlock(&pool_lock);
	atomic_xchg(&ended, number);
	wake_up_var(&ended);
	if (again)
		queue_delayed_work(system_long_wq, &give_back_work, HZ);
}

/* A worker holds the lock of CPU hotplug, because the caller might be throttled or frozen. */
void decouple_give_back(void)
{
	int before = atomic_read(&begun);

	/* A thread that leaves meanwhile delays the work again. */
	while (!decouple_on_siblings && atomic_read(&ended) - before <= 0 &&
	       !fatal_signal_pending(current)) {
		mod_delayed_work(system_long_wq, &give_back_work, 0);
		wait_var_event_timeout(&ended, atomic_read(&ended) - before > 0, HZ / 50);
	}
}

/*
 * A program is about to count the CPUs that are online and to bind itself to them, as the next
 * command after a job does. An administrator who has raised keep_ms prefers fast starts.
 */
void decouple_give_back_for_count(void)
{
	if (READ_ONCE(keep_ms) <= USUAL_KEEP_MS && !cpumask_empty(&borrowed))
		decouple_give_back();
}

/* Called when a thread has left its core. */
void decouple_give_back_soon(void)
{
	if (!decouple_on_siblings)
		mod_delayed_work(system_long_wq, &give_back_work,
				 msecs_to_jiffies(READ_ONCE(keep_ms)));
}

/* Called when a core begins to rest. */
void decouple_give_back_at_once(void)
{
	mod_delayed_work(system_long_wq, &give_back_work, 0);
}

/**
 * decouple_close_pool() - stop all compute cores, and start none until decouple_open_pool()
 * @for_good: admit no more threads even if some still have a core
 *
 * Return: 0, or the number of a core that a thread has. Then no core was stopped.
 */
unsigned int decouple_close_pool(bool for_good)
{
	struct decouple_core *core;
	unsigned int busy = 0;

	/* A thread that claims a core after the check finds the pool closed before it runs. */
	mutex_lock(&pool_lock);
	for_each_decouple_core(core)
		if (READ_ONCE(core->taken))
			busy = core->number;
	closed |= for_good || !busy;
	if (!busy) {
		cpus_read_lock();
		for_each_decouple_core(core)
			decouple_park(core->seats);
		cpus_read_unlock();
	}
	mutex_unlock(&pool_lock);
	return busy;
}

/* Gives Linux all borrowed cores. The pool is closed, and no thread is decoupled. */
void decouple_give_all_back(void)
{
	unsigned int cpu;

	mutex_lock(&pool_lock);
	for_each_cpu(cpu, &borrowed)
		if (!is_in_cell(cpu) && give(cpu))
			pr_err("decouple: Linux does not take core %u back\n", cpu);
	restore_masks(false);
	mutex_unlock(&pool_lock);
}

void decouple_open_pool(void)
{
	mutex_lock(&pool_lock);
	closed = false;
	mutex_unlock(&pool_lock);
	/* The log names a core that fails here, and its next thread tries again. */
	if (decouple_on_siblings)
		decouple_take_siblings();
	decouple_give_back_soon();
}

static int choose_pool(void)
{
	unsigned int cpu;

	if (decouple_on_siblings) {
		cpumask_copy(&pool, cpu_online_mask);
		if (cores && (cpulist_parse(cores, &pool) || !cpumask_subset(&pool, cpu_present_mask)))
			goto wrong;
		return decouple_choose_siblings(&pool, cores);
	}
	if (!cores) {
		cpumask_and(&pool, &pool, cpu_online_mask);
		if (!cpumask_empty(&pool))
			return 0;
		pr_err("decouple: not started: one core is online, and Linux needs it\n");
		return -ENODEV;
	}
	if (cpulist_parse(cores, &pool) || cpumask_empty(&pool))
		goto wrong;
	for_each_cpu(cpu, &pool)
		if (!decouple_cores[cpu].present)
			goto wrong;
	return 0;
wrong:
	pr_err("decouple: cores=%s: name cores of this machine (%*pbl), and not core 0, which Linux needs\n",
	       cores, cpumask_pr_args(cpu_present_mask));
	return -EINVAL;
}

int decouple_pool_init(void)
{
	struct decouple_core *core;
	unsigned int cpu;
	int err;

	decouple_note_smt_switch();
	/* A CPU that is offline now is so for a reason, such as "nosmt". */
	for_each_decouple_core(core)
		if (!decouple_on_siblings && !cores && cpu_online(core->number) &&
		    !decouple_is_keeper(core->number))
			cpumask_set_cpu(core->number, &pool);
	cpus_read_lock();
	err = choose_pool();
	cpus_read_unlock();
	if (err)
		return err;
	/* speed.c learns the frequencies of a whole core only while Linux has it. */
	for_each_cpu(cpu, &pool)
		if (!decouple_on_siblings && !cpu_online(cpu) && cpufreq_get_current_driver())
			let_linux_park(cpu, false);
	cpus_read_lock();
	for_each_decouple_core(core) {
		offer(core->number, cpumask_test_cpu(core->number, &pool));
		decouple_set_number(core->number);
	}
	cpumask_andnot(&decouple_absent, &pool, cpu_online_mask);
	hotplug = cpuhp_setup_state_nocalls_cpuslocked(CPUHP_BP_PREPARE_DYN, "decouple", coming, gone);
	cpus_read_unlock();
	return min(hotplug, 0);
}

void decouple_log_pool(void)
{
	pr_info("decouple: compute cores %s: %*pbl\n",
		decouple_on_siblings ? "on SMT siblings" : "on demand", cpumask_pr_args(&pool));
}

/* Gives all borrowed cores back to Linux, and stops the others. No thread is decoupled any more. */
void decouple_pool_exit(void)
{
	unsigned int cpu;

	decouple_close_pool(true);
	for_each_cpu(cpu, &moved)
		cpumask_set_cpu(cpu, &borrowed);
	decouple_give_all_back();
	cpuhp_remove_state_nocalls(hotplug);
	cancel_delayed_work_sync(&give_back_work);
	for_each_cpu(cpu, &launched)
		if (let_linux_park(cpu, true))
			pr_err("decouple: CPU %u cannot take a machine check: bring it online once\n", cpu);
	restore_masks(true);
}
