// SPDX-License-Identifier: GPL-2.0
/*
 * The programs that share a physical core with a decoupled thread, because the rule of open.h leaves
 * them no other CPU. `decouple status` and the job's last line name them, with their time.
 *
 * A *guest* is a program without a seat that runs on a CPU. Each event that changes whom a guest
 * disturbs first charges its time so far: a switch of its CPU, and the arrival, sleep, wake and
 * leave of a thread of its physical core. So the present state holds for all time since the last
 * charge. A race between two such events moves only the time between them.
 */
#include <linux/sysfs.h>
#include "job.h"
#include "log.h"

/* The figures of one job on one core. They stay until another job comes. */
struct account {
	struct decouple_job_name job;
	u64 first_ns;		/* CLOCK_MONOTONIC of the job's arrival */
	u64 held_ns;		/* of the job's earlier stays */
	u64 held_since_ns;	/* 0: the core has no thread */
	u64 busy_ticks;
	struct decouple_tally tallies[DECOUPLE_TALLIES];
};

struct company {
	struct task_struct *guest;	/* or NULL. Linux frees a task that has run after a grace period */
	u64 charged_until;		/* TSC */

	raw_spinlock_t lock;	/* for the account. The scheduler's locks and decouple_lock come first */
	pid_t family;		/* of the core's thread, or 0 */
	struct account account;
};

static DEFINE_PER_CPU(struct company, companies) = {
	.lock = __RAW_SPIN_LOCK_UNLOCKED(companies.lock),
};

/*
 * A thread loses nothing while it sleeps, and its own job may use its sibling. On the thread's own
 * CPU most guests are only on their way out, or wait for the end of a grace.
 */
static bool disturbs(struct task_struct *guest, unsigned int cpu, unsigned int core)
{
	pid_t family = READ_ONCE(per_cpu(companies, core).family);

	if (!family || decouple_is_lent(core) || decouple_seat_of(guest))
		return false;
	if (cpu == core)
		return READ_ONCE(mk_vcpu_of(cpu)->mk_is_crowded);
	return READ_ONCE(guest->thread.family) != family;
}

static void log_guest(unsigned int core, u64 begin, u64 end)
{
	struct decouple_seat *seat;

	for_each_decouple_seat_of(seat, &decouple_cores[core])
		if (decouple_is_logged(seat) && list_empty(&seat->waiting))
			decouple_log_sibling(seat, begin, end);
}

static void charge(unsigned int cpu)
{
	struct company *here = per_cpu_ptr(&companies, cpu), *there;
	struct task_struct *guest;
	unsigned int core;
	s64 ticks;
	u64 now;

	guard(rcu)();
	/* Pairs with the store in decouple_note_guest(). */
	guest = smp_load_acquire(&here->guest);
	if (!guest)
		return;
	now = mk_rdtsc();
	ticks = now - xchg(&here->charged_until, now);
	for_each_cpu(core, &mk_topology[cpu].core_cpus) {
		/* The counters of two cores may differ a little. */
		if (ticks <= 0 || !disturbs(guest, cpu, core))
			continue;
		/* A guest on the thread's own CPU is in the log already, as a stop. */
		if (READ_ONCE(decouple_logs) && cpu != core)
			log_guest(core, now - ticks, now);
		there = per_cpu_ptr(&companies, core);
		guard(raw_spinlock_irqsave)(&there->lock);
		there->account.busy_ticks += ticks;
		decouple_add_tally(there->account.tallies, guest, ticks);
	}
}

/* To call before the thread of @core sleeps or wakes. */
void decouple_charge_guests(unsigned int core)
{
	unsigned int cpu;

	for_each_cpu(cpu, &mk_topology[core].core_cpus)
		charge(cpu);
}

/* One round of the monitor. A guest can run for long without a switch, and a log's reader waits only for one round. */
void decouple_review_guests(void)
{
	unsigned int core;

	if (READ_ONCE(decouple_logs))
		for_each_cpu(core, &decouple_occupied)
			decouple_charge_guests(core);
}

/* This CPU switches to @next. Kernel threads are no guests, because the deputies run them. */
void decouple_note_guest(struct task_struct *next)
{
	struct company *here = this_cpu_ptr(&companies);
	bool is_guest = !(next->flags & PF_KTHREAD) && !decouple_seat_of(next);

	charge(mk_cpu());
	if (is_guest)
		WRITE_ONCE(here->charged_until, mk_rdtsc());
	/* A reader of the new guest must not see the former time. */
	smp_store_release(&here->guest, is_guest ? next : NULL);
}

/* @task is the first thread of @core; NULL if the last one leaves. decouple_lock is held. */
void decouple_note_host(unsigned int core, struct task_struct *task)
{
	struct company *company = per_cpu_ptr(&companies, core);
	struct account *account = &company->account;
	struct decouple_job_name job = task ? decouple_name_job(task) : account->job;
	u64 now = ktime_get_ns();

	decouple_charge_guests(core);
	guard(raw_spinlock_irqsave)(&company->lock);
	if (job.global != account->job.global)
		*account = (struct account) { .job = job, .first_ns = now };
	if (!task)
		account->held_ns += now - account->held_since_ns;
	account->held_since_ns = task ? now : 0;
	WRITE_ONCE(company->family, task ? task->thread.family : 0);
}

/* The file "sibling" of a core; see docs/reference/decouple-abi.md. */
ssize_t decouple_show_sibling(unsigned int core, char *buf)
{
	struct company *company = per_cpu_ptr(&companies, core);
	struct account account;
	ssize_t len;

	decouple_charge_guests(core);
	scoped_guard(raw_spinlock_irqsave, &company->lock)
		account = company->account;
	if (!account.job.global)
		return 0;
	if (account.held_since_ns)
		account.held_ns += ktime_get_ns() - account.held_since_ns;
	len = sysfs_emit(buf, "%u %d %llu %llu %llu\n", core, account.job.local, account.first_ns,
			 account.held_ns, mk_ticks_to_ns(account.busy_ticks));
	return decouple_show_tallies(account.tallies, buf, len);
}
