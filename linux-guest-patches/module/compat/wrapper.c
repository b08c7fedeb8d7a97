// SPDX-License-Identifier: GPL-2.0
/*
 * Installs and removes wrappers of Linux's functions. See wrapper.h.
 */
#include <linux/delay.h>
#include <linux/ftrace.h>
#include "hidden.h"
#include "wrapper.h"

static LIST_HEAD(wrappers);
/* The threads that are in a wrapper. References to the module would make rmmod fail at random. */
static atomic_t inside;

static long run_counted(long a, long b, long c, long d, long e, struct decouple_wrapper *wrapper)
{
	long result = wrapper->function(a, b, c, d, e);

	atomic_dec(&inside);
	return result;
}

static int enter_wrapper(struct kprobe *probe, struct pt_regs *regs)
{
	struct decouple_wrapper *wrapper = container_of(probe, struct decouple_wrapper, probe);

	if (*(unsigned long *)regs->sp == wrapper->passed_from)
		return 0;
	if (wrapper->never_sleeps) {
		regs->ip = (unsigned long)wrapper->function;
	} else {
		atomic_inc(&inside);
		regs->ip = (unsigned long)run_counted;
		regs->r9 = (unsigned long)wrapper;
	}
	return 1;
}

static notrace long return_address(long a, long b, long c, long d, long e)
{
	return _RET_IP_;
}

/* If the function cannot be wrapped, the log names the @loss, and the probe's addr is NULL. */
void decouple_wrap(struct decouple_wrapper *wrapper, const char *loss)
{
	struct kprobe *probe = &wrapper->probe;

	probe->pre_handler = enter_wrapper;
	probe->flags = KPROBE_FLAG_DISABLED;
	decouple_divert(probe, loss);
	if (!probe->addr)
		return;
	if (kprobe_ftrace(probe)) {
		/* The probe is the function's call of ftrace. The real code follows. */
		wrapper->set_calls(probe->addr + MCOUNT_INSN_SIZE, NULL);
	} else {
		wrapper->set_calls(wrapper->pass, return_address);
		wrapper->passed_from = wrapper->pass(0, 0, 0, 0, 0);
		wrapper->set_calls(wrapper->pass, probe->addr);
	}
	if (decouple_enable_probe(probe, loss))
		list_add(&wrapper->list, &wrappers);
}

/* The caller must wait for a grace period of tasks before the module's code goes. */
void decouple_unwrap_all(void)
{
	struct decouple_wrapper *wrapper;

	list_for_each_entry(wrapper, &wrappers, list)
		unregister_kprobe(&wrapper->probe);
	INIT_LIST_HEAD(&wrappers);
	while (atomic_read(&inside))
		msleep(20);
}
