// SPDX-License-Identifier: GPL-2.0
/*
 * The table of private functions. The module can neither call nor hook a function that is not
 * here. Each row is a risk with every new kernel, so `mk test host private` holds their number.
 * The module does not start without task_work_add, switch_fpu_return and cr4_update_irqsoff, which
 * some kernels export. After a change, `mk doc hooks` writes the table of docs/module.md again.
 */
#include <linux/kernel.h>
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
	{ "task_work_add", NULL, "runs the module's code in a thread, to decouple it",
	  "no thread can be decoupled" },
	{ "switch_fpu_return", NULL, "loads a thread's extended state",
	  "threads cannot take their registers to a core" },
	{ "kallsyms_lookup_name", NULL, "finds private variables",
	  "the features of those variables are off", .is_dispensable = true },
	{ "ptrace_may_access", NULL, "checks the right to another process",
	  "only root can move threads of other processes, and MPI's long messages are slower" },
	{ "task_work_cancel_match", NULL, "drops the context of a sleeping thread",
	  "a thread that loses its core in its sleep keeps the module loaded" },

	/* Active for the calls, faults and time of a decoupled thread */
	{ "x64_sys_call", "int(pt_regs, int)", "executes a forwarded call",
	  "system calls of decoupled threads take longer, and fresh memory may come from another NUMA node", .is_dispensable = true },
	{ "lock_vma_under_rcu", NULL, "locks one mapping for a fault",
	  "page faults of decoupled threads wait for mmap() by others" },
	{ "run_posix_cpu_timers", NULL, "checks a thread's CPU timers",
	  "CPU timers do not see the time of compute cores" },
	{ "__cgroup_account_cputime", NULL, "charges a cgroup", NO_ACCOUNT },
	{ "__cgroup_account_cputime_field", NULL, "books the charge as user time", NO_ACCOUNT },
	{ "__audit_syscall_entry", NULL, "begins the record of a forwarded call", SLOW_AUDIT },
	{ "__audit_syscall_exit", NULL, "ends that record", SLOW_AUDIT },
	{ "perf_event_overflow", NULL, "hands a sample to perf",
	  "perf gets no samples of decoupled threads" },
	{ "perf_event_disable_local", NULL, "frees the counter of a refused event", NO_COUNTS },
	{ "perf_pmu_resched", NULL, "gives that counter to a waiting event", NO_COUNTS },

	/* Active from tacet on to tacet off, in both layouts */
	{ "__x64_sys_getcpu", SYSTEM_CALL, "names the compute core", "getcpu() names a service core" },
	{ "__x64_sys_sched_setaffinity", SYSTEM_CALL, "tells of a new mask",
	  "decoupled threads do not follow their affinity" },
	{ "__x64_sys_seccomp", SYSTEM_CALL, "tells of a new filter", "all system calls go to Linux" },
	{ "syscall_regfunc", "int()", "tells of a new tracepoint of system calls",
	  "a new tracepoint misses local calls for 0.1 s" },
	{ "__x64_sys_membarrier", SYSTEM_CALL, "sends a barrier to compute cores",
	  "membarrier() does not reach decoupled threads" },
	{ "__x64_sys_modify_ldt", SYSTEM_CALL, "tells of a new LDT",
	  "decoupled threads miss changes of the LDT by other threads" },
	{ "thread_group_cputime", "void(task_struct, task_cputime)",
	  "sums the processor time of a process", "each clock() goes to Linux" },
	{ "show_stat", "int(seq_file, *)", "writes /proc/stat",
	  "/proc/stat lacks the lines of compute cores" },
	{ "try_to_unmap_one", PAGE_VISIT, "keeps a page from reclaim", PAGES_GO },
	{ "try_to_migrate_one", PAGE_VISIT, "keeps a page from compaction", PAGES_GO },
	{ "pmdp_clear_flush_young", "int(vm_area_struct, ...)", "keeps reclaim's flush away", PAGES_GO },
	{ "collapse_single_pmd", "int(any, vm_area_struct, ...)", "keeps khugepaged away", PAGES_GO,
	  "hpage_collapse_scan_pmd" },
	{ "vmpressure", PRESSURE, "tells that memory is short",
	  "reclaim interrupts compute cores even if it has other pages" },
	{ "folio_zero_user", "void(folio|page, ...)", "lets a compute core clear a huge page",
	  "service cores clear the huge pages of decoupled threads", "clear_huge_page" },
	{ "perf_read", "int(file, *, int, *)",
	  "fetches a core's counts before a read", LOW_COUNTS },
	{ "perf_ioctl", "int(file, int, int)",
	  "fetches a core's counts when an event is switched", LOW_COUNTS },
	{ "__x64_sys_prctl", SYSTEM_CALL,
	  "fetches them when all events are switched", LOW_COUNTS },
	{ "__x64_sys_perf_event_open", SYSTEM_CALL,
	  "gives a core its thread's new event", LOW_COUNTS },

	/* Active from tacet on to tacet off, with whole cores */
	{ "__x64_sys_sched_getaffinity", SYSTEM_CALL, "adds borrowed cores to a mask",
	  "affinities lack compute cores" },
	{ "__x64_sys_sched_setattr", SYSTEM_CALL, "widens the mask of a deadline task",
	  "under decouple --threads, no thread can get SCHED_DEADLINE" },
	{ "sysfs_kf_bin_read", "int(kernfs_open_file, *, int, int)", "writes a node's list of CPUs",
	  "libnuma knows no node of a compute core" },

	/* Active from tacet on to tacet off, with siblings */
	{ "arch_smt_update", NULL, "switches Linux's defences between siblings on",
	  "tacet on --siblings fails if Linux has switched SMT off" },
	{ "select_task_rq_fair", CPU_CHOICE, "places a task that wakes", NO_STEERING },
	{ "select_task_rq_rt", CPU_CHOICE, "places a real-time task that wakes", NO_STEERING },
	{ "sched_balance_newidle", "int(rq, rq_flags)", "skips the search before idle", PULLS,
	  "newidle_balance", .is_dispensable = true },
	{ "sched_balance_rq", "int(int, rq, sched_domain, int, *)", "skips a step of balancing", PULLS,
	  "load_balance" },
	{ "nohz_balance_enter_idle", "void(int)", "keeps a CPU out of the idle balancing", BALANCING },
	{ "nohz_balance_exit_idle", "void(rq)", "takes a CPU out of the idle balancing", BALANCING },
	{ "tick_nohz_idle_retain_tick", "void()", "tells that an idle CPU keeps its tick", IDLE_TICK },
	{ "tick_nohz_idle_stop_tick", NULL, "stops that tick", IDLE_TICK },
	{ "migrate_task_to", "int(task_struct, int)", "moves a task that runs",
	  "a task that never sleeps may stay beside a rank" },

	/* Active while a decoupled thread often wakes futexes that have no waiter */
	{ "get_futex_key", "any(*, int, futex_key, ...)", "tells of each wait for a futex",
	  "all futex wakes go to Linux" },

	/* Active only with --guarded */
	{ "cr4_update_irqsoff", NULL, "switches VMX on", "the guard cannot start" },
	{ "x86_virt_emergency_disable_virtualization_cpu", "any(...)", "tells of a crash",
	  "a crash kernel cannot work while there is a guard",
	  "cpu_emergency_disable_virtualization" },

	/* Active only if ftrace was off before tacet on */
	{ "write_enabled_file_bool", "int(file, *, int, *)", "keeps kprobes on, which then carry the hooks",
	  "the module can use no hook without ftrace", .is_dispensable = true },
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

/* @reason is empty if the kernel lacks the function. Otherwise it begins with a space. */
void decouple_warn_of_loss(const struct decouple_private *row, const char *reason)
{
	if (!row->is_dispensable || *reason)
		decouple_warn("cannot hook or call %s%s: %s\n", row->name, reason, row->loss);
}
