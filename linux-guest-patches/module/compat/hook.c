// SPDX-License-Identifier: GPL-2.0
/*
 * Hooks are callbacks of ftrace, as live patches are. A kprobe at the same place would share its
 * state with the tracers' kprobes: it would silence them, and Linux 6.1 could not remove it.
 * Only without ftrace a hook is a kprobe. That one is a breakpoint behind the tracers' place.
 */
#include <linux/ftrace.h>
#include <linux/hash.h>
#include <linux/moduleparam.h>
#include <linux/sysfs.h>
#include <asm/nops.h>
#include <asm/text-patching.h>
#include "hidden.h"
#include "hook.h"

#define BUCKET_BITS	7

static enum { BY_FTRACE, BY_BREAKPOINTS } method;
static LIST_HEAD(hooks);
/* All hooks are in the list, and the enabled ones in the code. */
static bool are_running;
static struct decouple_hook *by_site[1 << BUCKET_BITS];

static bool give_up(struct decouple_hook *hook, const char *reason)
{
	decouple_note_loss(hook->row, reason);
	hook->is_usable = false;
	hook->is_enabled = false;
	return false;
}

/* Returns true if the call is diverted. */
static __always_inline bool run(struct decouple_hook *hook, struct pt_regs *regs)
{
	void *other = hook->handler(hook, regs);

	if (other)
		regs->ip = (unsigned long)other;
	return other;
}

/* ---- Callbacks of ftrace */

#ifdef CONFIG_KPROBES_ON_FTRACE
/* No handler calls a hooked function, so this callback cannot recurse. */
static notrace void on_entry(unsigned long site, unsigned long caller, struct ftrace_ops *ops,
			     struct ftrace_regs *regs)
{
	struct decouple_hook *hook = READ_ONCE(by_site[hash_long(site, BUCKET_BITS)]);

	while (hook && hook->site != site)
		hook = hook->next;
	if (!hook)
		return;
	preempt_disable_notrace();
	run(hook, ftrace_get_regs(regs));
	preempt_enable_notrace();
}

/* Linux refuses permanent callbacks while ftrace is off, and then refuses to switch ftrace off. */
#define FLAGS	(FTRACE_OPS_FL_SAVE_REGS | FTRACE_OPS_FL_PERMANENT)

/* A live patch can have a function that the module only watches. */
static struct ftrace_ops watchers = { .func = on_entry, .flags = FLAGS };
static struct ftrace_ops diverters = { .func = on_entry, .flags = FLAGS | FTRACE_OPS_FL_IPMODIFY };

static int set_filter(struct decouple_hook *hook, bool is_in)
{
	return ftrace_set_filter_ip(hook->only_watches ? &watchers : &diverters, hook->site, !is_in, 0);
}

/* An empty filter stands for all functions of Linux. So each filter has one of the module's. */
static int reset_filter(struct ftrace_ops *ops)
{
	return ftrace_set_filter_ip(ops, (unsigned long)decouple_prepare_hooks, 0, 1);
}

static bool start_ftrace(void)
{
	return !reset_filter(&watchers) && !reset_filter(&diverters) &&
	       !register_ftrace_function(&watchers);
}

/* Only the addition of a single function to a registered filter tells which one is taken. */
static void give_up_patched(void)
{
	struct decouple_hook *hook;

	if (reset_filter(&diverters) || register_ftrace_function(&diverters))
		return;
	list_for_each_entry(hook, &hooks, list)
		if (hook->is_enabled && !hook->only_watches && set_filter(hook, true))
			give_up(hook, " (a live patch has it)");
	unregister_ftrace_function(&diverters);
}

/* Only a registration tells earlier BPF programs to respect a diversion. So the filter comes first. */
static bool register_diverters(void)
{
	if (!register_ftrace_function(&diverters))
		return true;
	give_up_patched();
	return !register_ftrace_function(&diverters);
}

static notrace void do_nothing(unsigned long site, unsigned long caller, struct ftrace_ops *ops,
			       struct ftrace_regs *regs)
{
}

/*
 * A live patch would lead past a breakpoint. Linux refuses one for the functions of these
 * placeholders, and accepts them while ftrace is off. They must not ask for SAVE_REGS: Linux
 * would leave that flag on a function that it has never traced, and stop ftrace when it finds it.
 */
static struct ftrace_ops placeholders = { .func = do_nothing, .flags = FTRACE_OPS_FL_IPMODIFY };

static bool keep_patches_away(void)
{
	struct decouple_hook *hook;

	if (reset_filter(&placeholders))
		return false;
	list_for_each_entry(hook, &hooks, list)
		if (hook->call_of_ftrace &&
		    ftrace_set_filter_ip(&placeholders, hook->call_of_ftrace, 0, 0))
			return false;
	return !register_ftrace_function(&placeholders);
}

/* Linux waits for a grace period of tasks here. */
static void stop_ftrace(bool of_watchers)
{
	struct ftrace_ops *ops = of_watchers ? &watchers :
				 method == BY_FTRACE ? &diverters : &placeholders;

	if (ops->flags & FTRACE_OPS_FL_ENABLED)
		unregister_ftrace_function(ops);
	ftrace_free_filter(ops);
}
#else
static int set_filter(struct decouple_hook *hook, bool is_in) { return -ENODEV; }
static bool start_ftrace(void) { return false; }
static bool register_diverters(void) { return false; }
static bool keep_patches_away(void) { return true; }
static void stop_ftrace(bool of_watchers) { }
#endif

static bool add_site(struct decouple_hook *hook, void *entry, bool calls_ftrace)
{
	struct decouple_hook **bucket = &by_site[hash_long((unsigned long)entry, BUCKET_BITS)];

	if (!calls_ftrace)
		return give_up(hook, " (ftrace does not have it)");
	hook->site = (unsigned long)entry;
	hook->next = *bucket;
	/* on_entry() may search this bucket for another hook now. */
	smp_store_release(bucket, hook);
	return true;
}

/* ---- Breakpoints */

static int on_breakpoint(struct kprobe *probe, struct pt_regs *regs)
{
	return run(container_of(probe, struct decouple_hook, breakpoint), regs);
}

/* Without a post handler Linux may optimize the probe, and then ignores a diversion. */
static void after_breakpoint(struct kprobe *probe, struct pt_regs *regs, unsigned long flags)
{
}

static void *behind_nop(void *code)
{
	static const u8 narrow[] = { BYTES_NOP2 }, wide[] = { BYTES_NOP5 };

	if (!memcmp(code, narrow, sizeof(narrow)))
		return code + sizeof(narrow);
	return memcmp(code, wide, sizeof(wide)) ? code : code + sizeof(wide);
}

/* Behind the call of ftrace a breakpoint sees the same registers and stack as at the entry. */
static bool add_breakpoint(struct decouple_hook *hook, void *entry, bool calls_ftrace)
{
	struct kprobe *probe = &hook->breakpoint;
	void *body = calls_ftrace ? entry + MCOUNT_INSN_SIZE : entry;

	hook->call_of_ftrace = calls_ftrace ? (unsigned long)entry : 0;
	/* A static branch takes no breakpoint. This function begins with one that only a boot sets. */
	probe->addr = strcmp(hook->name, "vmpressure") ? body : behind_nop(body);
	probe->pre_handler = on_breakpoint;
	probe->post_handler = hook->only_watches ? NULL : after_breakpoint;
	probe->flags = KPROBE_FLAG_DISABLED;
	return !register_kprobe(probe) || give_up(hook, " (it needs kernel.ftrace_enabled=1)");
}

/* Linux also reports success for a probe that it has not put into the code. */
static bool enable_breakpoint(struct kprobe *probe)
{
	if (!enable_kprobe(probe) && (READ_ONCE(*probe->addr) == INT3_INSN_OPCODE ||
				      READ_ONCE(*probe->addr) == JMP32_INSN_OPCODE))
		return true;
	disable_kprobe(probe);
	return false;
}

static void remove_breakpoints(bool of_watchers)
{
	struct decouple_hook *hook;

	list_for_each_entry(hook, &hooks, list)
		if (!hook->site && hook->only_watches == of_watchers)
			unregister_kprobe(&hook->breakpoint);
	synchronize_rcu_tasks();
}

/* ---- The life of a hook */

/* To call before the first hook. Returns false if hooks will be breakpoints. */
bool decouple_prepare_hooks(void)
{
	method = start_ftrace() ? BY_FTRACE : BY_BREAKPOINTS;
	return method == BY_FTRACE;
}

/* Makes a hook usable, and leaves it disabled. Otherwise the log names the loss. */
bool decouple_add_hook(struct decouple_hook *hook)
{
	bool calls_ftrace;
	void *entry;

	hook->row = decouple_private_row(hook->name);
	entry = decouple_entry_of(hook->row, &calls_ftrace);
	if (!entry)
		return false;
	hook->is_usable = method == BY_FTRACE ? add_site(hook, entry, calls_ftrace) :
						add_breakpoint(hook, entry, calls_ftrace);
	if (hook->is_usable)
		list_add(&hook->list, &hooks);
	return hook->is_usable;
}

/*
 * Returns false if the hook is not usable, or no longer. A hook that diverts may begin to run only
 * at decouple_start_diverting(), and may fail there.
 */
bool decouple_enable_hook(struct decouple_hook *hook)
{
	if (!hook->is_usable)
		return false;
	hook->is_enabled = hook->site ? !set_filter(hook, true) : enable_breakpoint(&hook->breakpoint);
	return hook->is_enabled ||
	       give_up(hook, hook->site ? " (it does not run)" : " (ftrace and kprobes are off)");
}

/* For a hook that only watches. */
void decouple_disable_hook(struct decouple_hook *hook)
{
	if (hook->site)
		set_filter(hook, false);
	else
		disable_kprobe(&hook->breakpoint);
	hook->is_enabled = false;
}

/* Linux changes an instruction by way of a breakpoint, and may turn a kprobe into a jump. */
static bool is_in_code(struct decouple_hook *hook)
{
	u8 opcode = READ_ONCE(*(hook->site ? (u8 *)hook->site : hook->breakpoint.addr));

	return opcode == INT3_INSN_OPCODE ||
	       opcode == (hook->site ? CALL_INSN_OPCODE : JMP32_INSN_OPCODE);
}

/* To call after the last hook that diverts is enabled. */
void decouple_start_diverting(void)
{
	struct decouple_hook *hook;
	bool is_registered;

	if (method != BY_FTRACE) {
		if (!keep_patches_away())
			list_for_each_entry(hook, &hooks, list)
				if (hook->row->need == CORRECTNESS)
					decouple_note_loss(hook->row, " (a live patch could bypass it)");
	} else {
		is_registered = register_diverters();
		list_for_each_entry(hook, &hooks, list)
			if (hook->is_enabled && !hook->only_watches &&
			    (!is_registered || !is_in_code(hook)))
				give_up(hook, " (it does not run)");
	}
	/* Pairs with decouple_has_needed_hooks(), which walks the list from now on. */
	smp_store_release(&are_running, true);
}

/* Looks at the code of the hooks that correctness needs. False from the module's first fault on. */
bool decouple_has_needed_hooks(void)
{
	struct decouple_hook *hook;

	/* See decouple_start_diverting(). */
	if (smp_load_acquire(&are_running))
		list_for_each_entry(hook, &hooks, list)
			if (hook->row->need == CORRECTNESS && !is_in_code(hook) &&
			    READ_ONCE(are_running))
				decouple_note_loss(hook->row, " any more");
	return !decouple_fault();
}

static int show_fault(char *buffer, const struct kernel_param *parameter)
{
	return sysfs_emit(buffer, "%s\n", decouple_has_needed_hooks() ? "" : decouple_fault());
}

static int refuse(const char *value, const struct kernel_param *parameter)
{
	return -EPERM;
}

static const struct kernel_param_ops operations = { .get = show_fault, .set = refuse };
module_param_cb(fault, &operations, NULL, 0444);
MODULE_PARM_DESC(fault, "Only for reading: why the module takes no thread any more");

static void stop(bool of_watchers)
{
	stop_ftrace(of_watchers);
	if (method != BY_FTRACE)
		remove_breakpoints(of_watchers);
}

/* Afterwards each diverted call has returned, or has slept in the function to which it went. */
void decouple_stop_diverting(void)
{
	static bool has_stopped;

	WRITE_ONCE(are_running, false);
	if (!has_stopped)
		stop(false);
	has_stopped = true;
}

/* Removes the hooks that watch, and waits for a grace period of tasks. No hook diverts any more. */
void decouple_remove_hooks(void)
{
	stop(true);
}
