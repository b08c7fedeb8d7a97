// SPDX-License-Identifier: GPL-2.0
/*
 * Installs and removes wrappers of Linux's functions. See wrapper.h.
 */
#include <linux/delay.h>
#include <linux/ftrace.h>
#include "wrapper.h"

/* The threads that are in a wrapper. References to the module would make rmmod fail at random. */
static atomic_t inside;

long decouple_run_counted(long a, long b, long c, long d, long e, struct decouple_wrapper *wrapper)
{
	long result;

	atomic_inc(&inside);
	result = wrapper->function(a, b, c, d, e);
	atomic_dec(&inside);
	return result;
}

static void *enter_wrapper(struct decouple_hook *hook, const struct pt_regs *regs)
{
	struct decouple_wrapper *wrapper = container_of(hook, struct decouple_wrapper, hook);

	if (*(unsigned long *)regs->sp == wrapper->passed_from)
		return NULL;
	return wrapper->counted ?: wrapper->function;
}

static notrace long return_address(long a, long b, long c, long d, long e)
{
	return _RET_IP_;
}

/* Returns false if the function cannot be wrapped. The log then names the loss. */
bool decouple_wrap(struct decouple_wrapper *wrapper, bool may_sleep)
{
	struct decouple_hook *hook = &wrapper->hook;

	hook->handler = enter_wrapper;
	if (!may_sleep)
		wrapper->counted = NULL;
	if (!decouple_add_hook(hook))
		return false;
	if (hook->site) {
		/* The real code follows the function's call of ftrace. */
		wrapper->set_calls((void *)hook->site + MCOUNT_INSN_SIZE, NULL);
	} else {
		wrapper->set_calls(wrapper->pass, return_address);
		wrapper->passed_from = wrapper->pass(0, 0, 0, 0, 0);
		wrapper->set_calls(wrapper->pass, hook->breakpoint.addr);
	}
	return decouple_enable_hook(hook);
}

/* Ends all diversions. decouple_remove_hooks() must follow before the module's code goes. */
void decouple_unwrap_all(void)
{
	decouple_stop_diverting();
	while (atomic_read(&inside))
		msleep(20);
}
