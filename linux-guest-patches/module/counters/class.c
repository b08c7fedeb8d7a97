// SPDX-License-Identifier: GPL-2.0
/*
 * A thread keeps its class and its monitoring id of resctrl on a compute core. The masks and limits
 * of a class belong to a cache, so Linux writes them from its own CPUs.
 */
#include <linux/module.h>
#include "core/core.h"
#include "counters.h"

#define PQR_ASSOC	0xc8f

static bool resctrl = true;
module_param(resctrl, bool, 0444);
MODULE_PARM_DESC(resctrl, "a thread keeps its class of resctrl; 0: compute cores have the default");

/* Both numbers are 0 unless resctrl is mounted. A CPU that Linux has left has these values, too. */
static u64 association_of(struct task_struct *task)
{
#ifdef CONFIG_X86_CPU_RESCTRL
	if (task && resctrl)
		return (u64)READ_ONCE(task->closid) << 32 | READ_ONCE(task->rmid);
#endif
	return 0;
}

/* decouple_lock is held. */
bool decouple_has_new_class(struct decouple_seat *seat)
{
	return association_of(seat->task) != READ_ONCE(seat->association);
}

/* Gives the core the class of @task, or the default class for NULL. The seat's thread is in Linux. */
void decouple_set_class(struct decouple_seat *seat, struct task_struct *task)
{
	struct decouple_writes writes = { seat };
	u64 wanted = association_of(task);

	if (wanted == seat->association)
		return;
	WRITE_ONCE(seat->association, wanted);
	decouple_write(&writes, PQR_ASSOC, wanted);
	if (!decouple_finish_writes(&writes))
		pr_err_ratelimited("decouple: core %u refuses class %llu of resctrl\n",
				   seat->core->number, wanted >> 32);
}
