/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A hook runs at the entry of a private function of Linux. It either watches the function, or may
 * divert the call. All tracers of that function go on seeing each call, whenever they come and go.
 */
#ifndef __DECOUPLE_HOOK_H
#define __DECOUPLE_HOOK_H

#include <linux/kprobes.h>
#include "private.h"

struct decouple_hook {
	const char *name;
	/*
	 * Runs without preemption. Returns NULL, or the function that is to run in the place of
	 * Linux's, with the same arguments. No other register may change: a tracer that runs later
	 * would show the change, and a BPF program would undo it.
	 */
	void *(*handler)(struct decouple_hook *hook, const struct pt_regs *regs);
	bool only_watches;

	/* hook.c writes the other fields. */
	bool is_usable, is_enabled;
	const struct decouple_private *row;
	unsigned long site;		/* the function's call of ftrace; 0 for a breakpoint */
	struct kprobe breakpoint;
	unsigned long call_of_ftrace;	/* before that breakpoint, or 0 */
	struct decouple_hook *next;	/* in a bucket of the table by `site` */
	struct list_head list;
};

bool decouple_prepare_hooks(void);
bool decouple_add_hook(struct decouple_hook *hook);
bool decouple_enable_hook(struct decouple_hook *hook);
void decouple_disable_hook(struct decouple_hook *hook);
void decouple_start_diverting(void);
bool decouple_has_needed_hooks(void);
void decouple_stop_diverting(void);
void decouple_remove_hooks(void);

/* switches.c */
void decouple_hold_switches(void);

#endif /* __DECOUPLE_HOOK_H */
