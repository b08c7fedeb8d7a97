// SPDX-License-Identifier: GPL-2.0
/*
 * Once audit has been on, each new thread has it as an observer of its system calls, also without
 * any rule. So the module tells the audit of a forwarded call itself, as Linux's entry code does.
 */
#include <linux/audit.h>
#include "compat/warnings.h"
#include "thread.h"

DEFINE_STATIC_CALL_NULL(hidden___audit_syscall_entry, __audit_syscall_entry);
DEFINE_STATIC_CALL_NULL(hidden___audit_syscall_exit, __audit_syscall_exit);

/* The number of the rules that concern system calls, or NULL. */
static const int *rules __ro_after_init;

void decouple_audit_init(void)
{
	find_hidden(__audit_syscall_entry);
	find_hidden(__audit_syscall_exit);
	rules = decouple_find_variable("audit_n_rules");
	if (!rules && audit_enabled)
		decouple_warn("the rules of the audit cannot be read: all audited calls go to Linux\n");
}

bool decouple_audit_has_rules(void)
{
	return !rules || READ_ONCE(*rules);
}

/* Begins the record of the call in @regs. False if only Linux's own code can audit the call. */
bool decouple_audit_entry(struct pt_regs *regs)
{
	if (!has_hidden(__audit_syscall_entry) || !has_hidden(__audit_syscall_exit))
		return false;
	call_hidden(__audit_syscall_entry)(regs->ax, regs->di, regs->si, regs->dx, regs->r10);
	return true;
}

void decouple_audit_exit(struct pt_regs *regs)
{
	call_hidden(__audit_syscall_exit)(is_syscall_success(regs), regs_return_value(regs));
}
