// SPDX-License-Identifier: GPL-2.0
/*
 * The table of private functions. The module can neither call nor hook a function that is not
 * here. Each row is a risk with every new kernel, so `mk test host private` holds their number.
 * After a change, `mk doc hooks` writes the table of docs/module.md again.
 *
 * Without a function that CORRECTNESS needs, a program could get a wrong result or escape a limit.
 * Such a loss is the module's *fault*: it does not start then, or takes no thread any more.
 */
#include <linux/kernel.h>
#include <linux/printk.h>
#include <linux/spinlock.h>
#include <linux/string.h>
#include "private.h"
#include "warnings.h"

#define SYSTEM_CALL	"int(pt_regs)"
#define CPU_CHOICE	"int(task_struct, int, int)"
#define PAGE_VISIT	"int(folio, vm_area_struct, int, *)"
#ifdef VMPRESSURE_TAKES_ORDER
#define PRESSURE	"any(int, int, mem_cgroup, int, int, int)"
#else
#define PRESSURE	"any(int, mem_cgroup, int, int, int)"
#endif

#define NO_ACCOUNT	"cgroups do not see the time of compute cores"
#define SLOW_AUDIT	"audited system calls take longer"
#define NO_STEERING	"Linux's tasks prefer the siblings of decoupled threads"
#define PULLS		"siblings take over waiting tasks"
#define BALANCING	"siblings balance the load for other idle CPUs"
#define IDLE_TICK	"a sibling has one more tick after each task"
#define LOW_COUNTS	"perf's counts of decoupled threads can be too low"
#define NO_COUNTS	"with more events than counters, none may be counted"
#define PAGES_GO	"Linux may interrupt compute cores for pages"

static const struct decouple_private table[] = {
	/* Active at tacet on, and when a thread is decoupled, returns, or changes its state */
	{ "task_work_add", CORRECTNESS, NULL, "runs the module's code in a thread, to decouple it",
	  "no thread can be decoupled" },
	{ "switch_fpu_return", CORRECTNESS, NULL, "loads a thread's extended state",
	  "threads cannot take their registers to a core" },
	{ "kallsyms_lookup_name", SPEED, NULL, "finds private variables",
	  "the features of those variables are off", .is_dispensable = true },
	{ "ptrace_may_access", SPEED, NULL, "checks the right to another process",
	  "only root can move threads of other processes, and MPI's long messages are slower" },
	{ "task_work_cancel_match", SPEED, NULL, "drops the context of a sleeping thread",
	  "a thread that loses its core in its sleep keeps the module loaded" },

	/* Active for the calls, faults and time of a decoupled thread */
	{ "x64_sys_call", SPEED, "int(pt_regs, int)", "executes a forwarded call",
	  "system calls of decoupled threads take longer, and fresh memory may come from another NUMA node", .is_dispensable = true },
	{ "lock_vma_under_rcu", SPEED, NULL, "locks one mapping for a fault",
	  "page faults of decoupled threads wait for mmap() by others" },
	{ "run_posix_cpu_timers", CORRECTNESS, NULL, "checks a thread's CPU timers",
	  "CPU timers do not see the time of compute cores" },
	{ "__cgroup_account_cputime", CORRECTNESS, NULL, "charges a cgroup", NO_ACCOUNT },
	{ "__cgroup_account_cputime_field", CORRECTNESS, NULL, "books the charge as user time",
	  NO_ACCOUNT },
	{ "__audit_syscall_entry", SPEED, NULL, "begins the record of a forwarded call",
	  SLOW_AUDIT },
	{ "__audit_syscall_exit", SPEED, NULL, "ends that record", SLOW_AUDIT },
	{ "perf_event_overflow", CORRECTNESS, NULL, "hands a sample to perf",
	  "perf gets no samples of decoupled threads" },
	{ "perf_event_disable_local", SPEED, NULL, "frees the counter of a refused event",
	  NO_COUNTS },
	{ "perf_pmu_resched", SPEED, NULL, "gives that counter to a waiting event", NO_COUNTS },

	/* Active from tacet on to tacet off, in both layouts */
	{ "__x64_sys_getcpu", CORRECTNESS, SYSTEM_CALL, "names the compute core",
	  "getcpu() names a service core" },
	{ "__x64_sys_sched_setaffinity", CORRECTNESS, SYSTEM_CALL, "tells of a new mask",
	  "decoupled threads do not follow their affinity" },
	{ "__x64_sys_seccomp", SPEED, SYSTEM_CALL, "tells of a new filter",
	  "all system calls go to Linux" },
	{ "syscall_regfunc", CORRECTNESS, "int()", "tells of a new tracepoint of system calls",
	  "a new tracepoint misses local calls for 0.1 s" },
	{ "__x64_sys_membarrier", CORRECTNESS, SYSTEM_CALL, "sends a barrier to compute cores",
	  "membarrier() does not reach decoupled threads" },
	{ "__x64_sys_modify_ldt", CORRECTNESS, SYSTEM_CALL, "tells of a new LDT",
	  "decoupled threads miss changes of the LDT by other threads" },
	{ "thread_group_cputime", SPEED, "void(task_struct, task_cputime)",
	  "sums the processor time of a process", "each clock() goes to Linux" },
	{ "show_stat", CORRECTNESS, "int(seq_file, *)", "writes /proc/stat",
	  "/proc/stat lacks the lines of compute cores" },
	{ "try_to_unmap_one", SPEED, PAGE_VISIT, "keeps a page from reclaim", PAGES_GO },
	{ "try_to_migrate_one", SPEED, PAGE_VISIT, "keeps a page from compaction", PAGES_GO },
	{ "pmdp_clear_flush_young", SPEED, "int(vm_area_struct, ...)",
	  "keeps reclaim's flush away", PAGES_GO },
	{ "collapse_single_pmd", SPEED, "int(any, vm_area_struct, ...)", "keeps khugepaged away",
	  PAGES_GO,
	  "hpage_collapse_scan_pmd" },
	{ "vmpressure", SPEED, PRESSURE, "tells that memory is short",
	  "reclaim interrupts compute cores even if it has other pages" },
	{ "folio_zero_user", SPEED, "void(folio|page, ...)",
	  "lets a compute core clear a huge page",
	  "service cores clear the huge pages of decoupled threads", "clear_huge_page" },
	{ "perf_read", CORRECTNESS, "int(file, *, int, *)",
	  "fetches a core's counts before a read", LOW_COUNTS },
	{ "perf_ioctl", CORRECTNESS, "int(file, int, int)",
	  "fetches a core's counts when an event is switched", LOW_COUNTS },
	{ "__x64_sys_prctl", CORRECTNESS, SYSTEM_CALL,
	  "fetches them when all events are switched", LOW_COUNTS },
	{ "__x64_sys_perf_event_open", CORRECTNESS, SYSTEM_CALL,
	  "gives a core its thread's new event", LOW_COUNTS },

	/* Active from tacet on to tacet off, with whole cores */
	{ "__x64_sys_sched_getaffinity", CORRECTNESS, SYSTEM_CALL, "adds borrowed cores to a mask",
	  "affinities lack compute cores" },
	{ "__x64_sys_sched_setattr", CORRECTNESS, SYSTEM_CALL, "widens the mask of a deadline task",
	  "under decouple --threads, no thread can get SCHED_DEADLINE" },
	{ "sysfs_kf_bin_read", CORRECTNESS, "int(kernfs_open_file, *, int, int)",
	  "writes a node's list of CPUs",
	  "libnuma knows no node of a compute core" },

	/* Active from tacet on to tacet off, with siblings */
	{ "arch_smt_update", CORRECTNESS, NULL, "switches Linux's defences between siblings on",
	  "they stay off if SMT was switched off" },
	{ "select_task_rq_fair", SPEED, CPU_CHOICE, "places a task that wakes", NO_STEERING },
	{ "select_task_rq_rt", SPEED, CPU_CHOICE, "places a real-time task that wakes",
	  NO_STEERING },
	{ "sched_balance_newidle", SPEED, "int(rq, rq_flags)", "skips the search before idle",
	  PULLS,
	  "newidle_balance", .is_dispensable = true },
	{ "sched_balance_rq", SPEED, "int(int, rq, sched_domain, int, *)",
	  "skips a step of balancing", PULLS,
	  "load_balance" },
	{ "nohz_balance_enter_idle", SPEED, "void(int)", "keeps a CPU out of the idle balancing",
	  BALANCING },
	{ "nohz_balance_exit_idle", SPEED, "void(rq)", "takes a CPU out of the idle balancing",
	  BALANCING },
	{ "tick_nohz_idle_retain_tick", SPEED, "void()", "tells that an idle CPU keeps its tick",
	  IDLE_TICK },
	{ "tick_nohz_idle_stop_tick", SPEED, NULL, "stops that tick", IDLE_TICK },
	{ "migrate_task_to", SPEED, "int(task_struct, int)", "moves a task that runs",
	  "a task that never sleeps may stay beside a rank" },

	/* Active while a decoupled thread often wakes futexes that have no waiter */
	{ "get_futex_key", SPEED, "any(*, int, futex_key, ...)", "tells of each wait for a futex",
	  "all futex wakes go to Linux" },

	/* Active only with --guarded */
	{ "cr4_update_irqsoff", CORRECTNESS, NULL, "switches VMX on", "the guard cannot start" },
	{ "x86_virt_emergency_disable_virtualization_cpu", CORRECTNESS, "any(...)",
	  "tells of a crash",
	  "a crash kernel cannot work while there is a guard",
	  "cpu_emergency_disable_virtualization" },

	/* Active only if ftrace was off before tacet on */
	{ "write_enabled_file_bool", CORRECTNESS, "int(file, *, int, *)",
	  "keeps kprobes on, which then carry the hooks",
	  "a write to debugfs can silence all hooks" },
};

/* Returns NULL after a warning if the table lacks @name. */
const struct decouple_private *decouple_private_row(const char *name)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(table); i++)
		if (!strcmp(name, table[i].name))
			return &table[i];
	WARN(true, "decouple: %s is not in the table of private functions\n", name);
	return NULL;
}

/* Only the first fault is kept. */
static char fault[256];
static DEFINE_SPINLOCK(fault_lock);

/* @reason is empty if the kernel lacks the function. Otherwise it begins with a space. */
void decouple_note_loss(const struct decouple_private *row, const char *reason)
{
	if (row->need == SPEED) {
		if (!row->is_dispensable || *reason)
			decouple_warn("cannot hook or call %s%s: %s\n", row->name, reason, row->loss);
		return;
	}
	spin_lock(&fault_lock);
	if (!*fault) {
		snprintf(fault, sizeof(fault), "cannot hook or call %s%s; without it %s", row->name,
			 reason, row->loss);
		pr_err("decouple: %s\n", fault);
	}
	spin_unlock(&fault_lock);
}

/* The module's fault in words, or NULL. */
const char *decouple_fault(void)
{
	bool has_fault;

	spin_lock(&fault_lock);
	has_fault = *fault;
	spin_unlock(&fault_lock);
	return has_fault ? fault : NULL;
}
