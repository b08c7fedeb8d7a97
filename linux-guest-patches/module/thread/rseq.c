// SPDX-License-Identifier: GPL-2.0
/*
 * Restartable sequences. Linux keeps a thread's rseq area up to date on its way to user mode. A
 * decoupled thread does not take that way to its core, so its context does the same here.
 */
#include <linux/rseq.h>
#include <linux/topology.h>
#include <linux/uaccess.h>
#include "thread.h"
#include "upcalls/upcalls.h"

#ifdef HAS_RSEQ_DATA
#define area_of(task)	((task)->rseq.usrptr)

/* Linux ends a thread whose area has other numbers than those that Linux remembers. */
static void remember(unsigned int cpu, unsigned int id)
{
	current->rseq.ids = (struct rseq_ids) {
		.cpu_id = cpu, .mm_cid = id, .node_id = cpu_to_node(cpu)
	};
}
#else
#define area_of(task)	((task)->rseq)

static void remember(unsigned int cpu, unsigned int id)
{
}
#endif

static void write_numbers(unsigned int cpu, unsigned int id)
{
	struct rseq __user *area = area_of(current);
	int err;

	if (!area)
		return;
	err = put_user(cpu, &area->cpu_id_start) ?: put_user(cpu, &area->cpu_id);
#ifdef CONFIG_SCHED_MM_CID
	err = err ?: put_user(cpu_to_node(cpu), &area->node_id) ?: put_user(id, &area->mm_cid);
#endif
	remember(cpu, id);
	/* If the program has unmapped the area, let Linux's own code report the error. */
	if (err)
		decouple_rseq_restart();
}

/* To call before a thread runs user code on Linux, and when its context @t ends. */
void decouple_rseq_reveal(struct decouple_thread *t)
{
	if (t->hidden_rseq)
		area_of(t->task) = t->hidden_rseq;
	t->hidden_rseq = NULL;
}

/*
 * To call when Linux has got the PKRU of current. Linux writes the area after each task_work, and
 * ends a thread that has denied itself protection key 0. Undecoupled, only a preemption has that
 * effect. So the area of such a thread is hidden from Linux. Linux 7 does not allow that.
 */
void decouple_rseq_obey_keys(struct decouple_thread *t)
{
	decouple_rseq_reveal(t);
	if (!__is_defined(HAS_RSEQ_DATA) && read_pkru() & DECOUPLE_KEY_0)
		swap(t->hidden_rseq, area_of(current));
}

/* Writes the numbers of the core to the area of current, whose context is @t. */
void decouple_rseq_to_core(struct decouple_thread *t)
{
	u32 pkru = read_pkru();

	decouple_rseq_reveal(t);
	/* The thread may allow itself the key again on its core, and then read the area. */
	write_pkru(pkru & ~DECOUPLE_KEY_0);
	write_numbers(t->seat->core->number, t->seat->concurrency_id);
	write_pkru(pkru);
	decouple_rseq_obey_keys(t);
}

/* To call before Linux runs the user code of current, which keeps its core. */
void decouple_rseq_to_linux(void)
{
#ifdef HAS_RSEQ_DATA
	/*
	 * Linux restarts a critical section for a signal only after an interrupt or a fault.
	 * rseq_force_update() would restart it always, and a fault in it would never be handled.
	 */
	current->rseq.event.user_irq = true;
	write_numbers(task_cpu(current), task_mm_cid(current));
#else
	rseq_set_notify_resume(current);
#endif
}

/* At its next return to user mode current gets Linux's numbers, and leaves its critical section. */
void decouple_rseq_restart(void)
{
#ifdef HAS_RSEQ_DATA
	current->rseq.event.user_irq = true;
	rseq_force_update();
#else
	rseq_preempt(current);
#endif
}

/* False if current is certainly in no critical section. decouple_rseq_restart() makes it so. */
bool decouple_rseq_is_open(void)
{
	struct rseq __user *area = area_of(current);
	u64 section;

	return area && !get_user(section, (u64 __user *)&area->rseq_cs) && section;
}

/*
 * At the entry of an upcall the interrupted address is in the GS base. Linux would forget the
 * critical section there without aborting it, so this must run first. Returns the GS base.
 */
u64 decouple_rseq_abort_for_upcall(void)
{
	struct rseq __user *area = area_of(current);
	struct rseq_cs section;
	u64 base, address;

	rdmsrq(MSR_KERNEL_GS_BASE, base);
	if (!base || !area || get_user(address, (u64 __user *)&area->rseq_cs) || !address ||
	    copy_from_user(&section, u64_to_user_ptr(address), sizeof(section)) ||
	    base - section.start_ip >= section.post_commit_offset ||
	    section.abort_ip >= TASK_SIZE_MAX || !decouple_takes_upcalls())
		return base;
	wrmsrq(MSR_KERNEL_GS_BASE, section.abort_ip);
	current->thread.gsbase = section.abort_ip;
	return section.abort_ip;
}
