// SPDX-License-Identifier: GPL-2.0
/*
 * A model of a counter of cycles that can sample the XMM registers, as Intel's can since Ice Lake.
 * It never counts, so each sample comes from Tacet's module.
 */
#include <linux/module.h>
#include <linux/perf_event.h>

static int accept(struct perf_event *event)
{
	return event->attr.type == PERF_TYPE_HARDWARE ? 0 : -ENOENT;
}

static int add(struct perf_event *event, int flags)
{
	return 0;
}

static void change(struct perf_event *event, int flags)
{
}

static void read(struct perf_event *event)
{
}

static struct pmu unit = {
	.module = THIS_MODULE, .capabilities = PERF_PMU_CAP_EXTENDED_REGS,
	.task_ctx_nr = perf_hw_context, .event_init = accept,
	.add = add, .del = change, .start = change, .stop = change, .read = read,
};

static int __init begin(void)
{
	return perf_pmu_register(&unit, "cpu", PERF_TYPE_RAW);
}
module_init(begin);

MODULE_DESCRIPTION("A model of a precise counter of cycles");
MODULE_LICENSE("GPL");
