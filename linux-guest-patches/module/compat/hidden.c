// SPDX-License-Identifier: GPL-2.0
/*
 * Finds functions that Linux does not export. A kprobe tells their addresses.
 */
#include <linux/kallsyms.h>
#include <linux/kprobes.h>
#include <linux/module.h>
#include <asm/nops.h>
#include <asm/text-patching.h>
#include "hidden.h"
#include "warnings.h"

DEFINE_STATIC_CALL_NULL(hidden_x64_sys_call, x64_sys_call);
DEFINE_STATIC_CALL_NULL(hidden_kallsyms_lookup_name, kallsyms_lookup_name);
DEFINE_STATIC_CALL_NULL(hidden_ptrace_may_access, ptrace_may_access);
DEFINE_STATIC_CALL_NULL(hidden_mm_access, mm_access);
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
#ifdef CONFIG_NUMA
DEFINE_STATIC_CALL_NULL(hidden___mpol_dup, __mpol_dup);
DEFINE_STATIC_CALL_NULL(hidden___mpol_put, __mpol_put);
#endif
#ifdef EXPORTS_TO_KVM_ONLY
DEFINE_STATIC_CALL_NULL(hidden_switch_fpu_return, switch_fpu_return);
DEFINE_STATIC_CALL_NULL(hidden_cr4_update_irqsoff, cr4_update_irqsoff);
#else
DEFINE_STATIC_CALL(hidden_switch_fpu_return, switch_fpu_return);
DEFINE_STATIC_CALL(hidden_cr4_update_irqsoff, cr4_update_irqsoff);
#endif

static bool kprobes = true;
module_param(kprobes, bool, 0444);
MODULE_PARM_DESC(kprobes, "use kprobes; without them the log says what is missing (default: yes)");

static void after(struct kprobe *probe, struct pt_regs *regs, unsigned long flags)
{
}

enum decouple_probing decouple_probing;

static bool give_up(struct kprobe *probe, const char *reason, const char *loss)
{
	if (loss)
		decouple_warn("no kprobe on %s%s: %s\n", probe->symbol_name, reason, loss);
	probe->addr = NULL;
	return false;
}

/* A disabled probe changes no code, which matters in a function that all system calls pass. */
static bool register_disabled(struct kprobe *probe, const char *loss)
{
	const char *objection = decouple_objection_to(probe->symbol_name);

	probe->flags = KPROBE_FLAG_DISABLED;
	return (kprobes && !objection && !register_kprobe(probe)) ||
	       give_up(probe, objection ?: "", loss);
}

static void *behind_nop(void *code)
{
	static const u8 narrow[] = { BYTES_NOP2 }, wide[] = { BYTES_NOP5 };

	if (!memcmp(code, narrow, sizeof(narrow)))
		return code + sizeof(narrow);
	return memcmp(code, wide, sizeof(wide)) ? code : code + sizeof(wide);
}

/* Behind the call of ftrace a probe is a breakpoint, and sees the same registers and stack. */
static bool move_behind_ftrace(struct kprobe *probe, const char *loss)
{
	const char *name = probe->symbol_name;
	void *body = probe->addr + MCOUNT_INSN_SIZE;
	int err;

	unregister_kprobe(probe);
	/* A static branch takes no breakpoint. This function begins with one that only a boot sets. */
	probe->addr = strcmp(name, "vmpressure") ? body : behind_nop(body);
	probe->symbol_name = NULL;
	err = register_kprobe(probe);
	probe->symbol_name = name;
	return !err || give_up(probe, " (it needs kernel.ftrace_enabled=1)", loss);
}

/* Linux also reports success for a probe that it has not put into the code. */
static bool is_in_code(struct kprobe *probe)
{
	u8 opcode = READ_ONCE(*probe->addr);

	return kprobe_ftrace(probe) ? opcode == CALL_INSN_OPCODE :
				      opcode == INT3_INSN_OPCODE || opcode == JMP32_INSN_OPCODE;
}

/* True if a registered probe runs from now on. Otherwise it is unregistered, and its addr is NULL. */
bool decouple_enable_probe(struct kprobe *probe, const char *loss)
{
	int err = enable_kprobe(probe);

	if (!err && is_in_code(probe))
		return true;
	unregister_kprobe(probe);
	return give_up(probe, err == -EBUSY ? " (a live patch has it)" : " (it does not run)", loss);
}

/**
 * decouple_probe() - register a kprobe at the entry of a function
 * @probe: the probe. Its addr is NULL if it could not be registered.
 * @loss: the consequence of that, for the log; or NULL
 *
 * Return: true if the probe is registered.
 */
bool decouple_probe(struct kprobe *probe, const char *loss)
{
	bool stays_disabled = kprobe_disabled(probe);

	if (decouple_probing == DECOUPLE_NO_PROBES)
		return give_up(probe, "", loss);
	if (!register_disabled(probe, loss))
		return false;
	if (decouple_probing == DECOUPLE_BY_BREAKPOINTS && kprobe_ftrace(probe) &&
	    !move_behind_ftrace(probe, loss))
		return false;
	return stays_disabled || decouple_enable_probe(probe, loss);
}

/* The same for a probe that changes the instruction pointer. */
void decouple_divert(struct kprobe *probe, const char *loss)
{
	/* Without a post handler Linux may optimize the probe, and then ignores the change. */
	probe->post_handler = after;
	decouple_probe(probe, loss);
}

/*
 * Returns the function's first instruction, or the one behind its ENDBR: a direct call may begin at
 * either. If there is none, logs @loss and returns NULL.
 */
void *decouple_address_of(const char *name, const char *loss)
{
	struct kprobe probe = { .symbol_name = name };
	void *found;

	if (!register_disabled(&probe, loss))
		return NULL;
	found = probe.addr;
	unregister_kprobe(&probe);
	return found;
}

/* The name that this kernel has for a function. */
const char *decouple_either(const char *one, const char *other)
{
	return decouple_address_of(one, NULL) ? one : other;
}

/* The address of a variable, which takes no kprobe; or NULL. */
void *decouple_find_variable(const char *name)
{
	if (!has_hidden(kallsyms_lookup_name))
		find_hidden(kallsyms_lookup_name, NULL);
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
	find_hidden(x64_sys_call, NULL);
	if (has_hidden(x64_sys_call))
		return;
	table_of_calls = decouple_find_variable("sys_call_table");
	if (table_of_calls)
		static_call_update(hidden_x64_sys_call, call_by_table);
	else
		decouple_warn("no kprobe on x64_sys_call: system calls of decoupled threads take longer\n");
}

/* Returns 0, or -ENODEV after a line in the log. */
int decouple_find_hidden(void)
{
	decouple_find_btf();
#ifdef EXPORTS_TO_KVM_ONLY
	find_hidden(switch_fpu_return, "threads cannot take their registers to a core");
	find_hidden(cr4_update_irqsoff, "the guard cannot start");
#endif
	if (!has_hidden(task_work_add))
		find_hidden(task_work_add, "threads cannot move");
	if (!has_hidden(task_work_add) || !has_hidden(switch_fpu_return) ||
	    !has_hidden(cr4_update_irqsoff)) {
		pr_err("decouple: not started: under this kernel the module needs kprobes: allow them\n");
		return -ENODEV;
	}
	find_hidden(task_work_cancel_match, "a thread that is moved in its sleep keeps the module loaded");
	find_hidden(arch_smt_update, "the sibling layout needs SMT to be on");
	find_system_calls();
	find_hidden(ptrace_may_access, "only root can move threads of other processes");
	find_hidden(mm_access, "Linux copies all long messages of MPI");
	find_hidden(perf_event_overflow, "perf gets no samples of decoupled threads");
	find_hidden(run_posix_cpu_timers, "CPU timers do not see the time of compute cores");
	find_hidden(__cgroup_account_cputime, "cgroups do not see the time of compute cores");
	find_hidden(__cgroup_account_cputime_field, "cgroups do not see the time of compute cores");
#ifdef CONFIG_PER_VMA_LOCK
	find_hidden(lock_vma_under_rcu, "page faults of decoupled threads wait for mmap() by others");
#endif
#ifdef CONFIG_NUMA
	find_hidden(__mpol_dup, "fresh memory comes from the NUMA node of a service core");
	find_hidden(__mpol_put, "fresh memory comes from the NUMA node of a service core");
#endif
	return 0;
}
