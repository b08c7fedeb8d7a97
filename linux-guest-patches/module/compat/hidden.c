// SPDX-License-Identifier: GPL-2.0
/*
 * Finds functions that Linux does not export. A kprobe tells their addresses.
 */
#include <linux/kallsyms.h>
#include <linux/kprobes.h>
#include "btf.h"
#include "hidden.h"

DEFINE_STATIC_CALL_NULL(hidden_x64_sys_call, x64_sys_call);
DEFINE_STATIC_CALL_NULL(hidden_kallsyms_lookup_name, kallsyms_lookup_name);
DEFINE_STATIC_CALL_NULL(hidden_ptrace_may_access, ptrace_may_access);
DEFINE_STATIC_CALL_NULL(hidden_run_posix_cpu_timers, run_posix_cpu_timers);
DEFINE_STATIC_CALL_NULL(hidden___cgroup_account_cputime, __cgroup_account_cputime);
DEFINE_STATIC_CALL_NULL(hidden___cgroup_account_cputime_field, __cgroup_account_cputime_field);
DEFINE_STATIC_CALL_NULL(hidden_arch_smt_update, arch_smt_update);
DEFINE_STATIC_CALL_NULL(hidden_perf_event_overflow, perf_event_overflow);
DEFINE_STATIC_CALL_NULL(hidden_task_work_cancel_match, task_work_cancel_match);
#ifdef EXPORTS_TASK_WORK_ADD
DEFINE_STATIC_CALL(hidden_task_work_add, task_work_add);
#else
DEFINE_STATIC_CALL_NULL(hidden_task_work_add, task_work_add);
#endif
#ifdef CONFIG_PER_VMA_LOCK
DEFINE_STATIC_CALL_NULL(hidden_lock_vma_under_rcu, lock_vma_under_rcu);
#endif
#ifdef EXPORTS_TO_KVM_ONLY
DEFINE_STATIC_CALL_NULL(hidden_switch_fpu_return, switch_fpu_return);
DEFINE_STATIC_CALL_NULL(hidden_cr4_update_irqsoff, cr4_update_irqsoff);
#else
DEFINE_STATIC_CALL(hidden_switch_fpu_return, switch_fpu_return);
DEFINE_STATIC_CALL(hidden_cr4_update_irqsoff, cr4_update_irqsoff);
#endif

/* A disabled probe changes no code, and has no effect on a tracer's probe at the same place. */
static void *look_up(const char *name, bool *calls_ftrace)
{
	struct kprobe probe = { .symbol_name = name, .flags = KPROBE_FLAG_DISABLED };
	void *found;

	if (!name || register_kprobe(&probe))
		return NULL;
	found = probe.addr;
	if (calls_ftrace)
		*calls_ftrace = kprobe_ftrace(&probe);
	unregister_kprobe(&probe);
	return found;
}

/**
 * decouple_entry_of() - find a private function
 * @row: the function's row in the table, or NULL
 * @calls_ftrace: NULL; or on return, whether the entry is the place for a call of ftrace
 *
 * Return: the function's first instruction, or the one behind its ENDBR: a direct call may begin at
 * either. NULL if the module must do without the function. The log then names the loss.
 */
void *decouple_entry_of(const struct decouple_private *row, bool *calls_ftrace)
{
	const char *name, *objection = IS_ENABLED(CONFIG_KPROBES) ? "" : " (no kprobes)";
	void *entry;

	if (!row)
		return NULL;
	name = row->name;
	entry = look_up(name, calls_ftrace);
	if (!entry) {
		name = row->other_name;
		entry = look_up(name, calls_ftrace);
	}
	if (entry)
		objection = row->prototype ? decouple_objection_to(name, row->prototype) : NULL;
	if (!objection)
		return entry;
	decouple_note_loss(row, objection);
	return NULL;
}

/* The address of a variable, which takes no kprobe; or NULL. */
void *decouple_find_variable(const char *name)
{
	if (!has_hidden(kallsyms_lookup_name))
		find_hidden(kallsyms_lookup_name);
	return has_hidden(kallsyms_lookup_name) ? (void *)call_hidden(kallsyms_lookup_name)(name) : NULL;
}

static const sys_call_ptr_t *table_of_calls __ro_after_init;

/* The caller has bounded @number, also against speculation. */
static long call_by_table(const struct pt_regs *regs, unsigned int number)
{
	return table_of_calls[number](regs);
}

/* A kernel without the function calls through a table. */
static void find_system_calls(void)
{
	find_hidden(x64_sys_call);
	if (has_hidden(x64_sys_call))
		return;
	table_of_calls = decouple_find_variable("sys_call_table");
	if (table_of_calls)
		static_call_update(hidden_x64_sys_call, call_by_table);
	else
		decouple_note_loss(decouple_private_row("x64_sys_call"), " or its table");
}

/* decouple_fault() tells afterwards whether the module can start. */
void decouple_find_hidden(void)
{
#ifdef EXPORTS_TO_KVM_ONLY
	find_hidden(switch_fpu_return);
	find_hidden(cr4_update_irqsoff);
#endif
	if (!has_hidden(task_work_add))
		find_hidden(task_work_add);
	find_hidden(task_work_cancel_match);
	find_system_calls();
	find_hidden(ptrace_may_access);
	find_hidden(perf_event_overflow);
	find_hidden(run_posix_cpu_timers);
	find_hidden(__cgroup_account_cputime);
	find_hidden(__cgroup_account_cputime_field);
#ifdef CONFIG_PER_VMA_LOCK
	find_hidden(lock_vma_under_rcu);
#endif
}
