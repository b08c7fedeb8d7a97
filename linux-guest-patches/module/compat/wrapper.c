// SPDX-License-Identifier: GPL-2.0
/*
 * Installs and removes wrappers of Linux's functions. See wrapper.h.
 */
#include <linux/delay.h>
#include <linux/ftrace.h>
#include "hidden.h"
#include "warnings.h"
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

	if (wrapper->never_sleeps) {
		regs->ip = (unsigned long)wrapper->function;
	} else {
		atomic_inc(&inside);
		regs->ip = (unsigned long)run_counted;
		regs->r9 = (unsigned long)wrapper;
	}
	return 1;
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
	/* The probe takes the place of the function's call of ftrace. The real code follows. */
	wrapper->set_wrapped(probe->addr + MCOUNT_INSN_SIZE);
	if (kprobe_ftrace(probe) && !enable_kprobe(probe)) {
		list_add(&wrapper->list, &wrappers);
		return;
	}
	decouple_warn("no kprobe on %s: %s\n", probe->symbol_name, loss);
	unregister_kprobe(probe);
	probe->addr = NULL;
}

/* The caller must wait for a grace period of tasks before the module's code goes. */
void decouple_unwrap_all(void)
{
	struct decouple_wrapper *wrapper;

	list_for_each_entry(wrapper, &wrappers, list)
		unregister_kprobe(&wrapper->probe);
	while (atomic_read(&inside))
		msleep(20);
}
