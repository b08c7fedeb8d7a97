// SPDX-License-Identifier: GPL-2.0
/*
 * The life of the guard: its launch on each CPU that is online, its withdrawal, and the log of the
 * accesses that it has refused. guard.h has the principles.
 */
#include <linux/cpu.h>
#include <linux/cpuhotplug.h>
#include <linux/workqueue.h>
#include <asm/debugreg.h>
#include <asm/desc.h>
#include <asm/hypervisor.h>
#include <asm/msr.h>
#include <asm/trapnr.h>
#include "compat/hook.h"
#include "core/own.h"
#include "guard.h"
#include "trust.h"

#define CPUID_VMX	BIT(5)
#define CPUID_SVM	BIT(2)

struct guard_refusals guard_refusals;

/* NULL: there is no guard. */
static const struct guard_ops *ops;
static struct guard_tables tables;
static DEFINE_PER_CPU(struct guard_cpu *, own);
static DEFINE_PER_CPU(bool, is_guest);
/* The state of CPU hotplug in which CPUs become guests; 0 while the guard is withdrawn. */
static int hotplug;

/* ---- One CPU */

/* The MSRs that an exit gives the guard's values. */
static const u32 switched_msrs[] = {
	MSR_FS_BASE, MSR_IA32_SYSENTER_CS, MSR_IA32_SYSENTER_ESP, MSR_IA32_SYSENTER_EIP,
	MSR_IA32_DEBUGCTLMSR, MSR_IA32_SPEC_CTRL,
};

/* The registers that Linux needs back when it goes on natively. */
struct linux_state {
	unsigned long cr3, cr4, dr7;
	struct desc_ptr gdt, idt;
	u16 ldt;
	u64 msrs[ARRAY_SIZE(switched_msrs)];
	bool has_msr[ARRAY_SIZE(switched_msrs)];
};

static void save_state(struct linux_state *state)
{
	unsigned int i;

	state->cr3 = __read_cr3();
	state->cr4 = __read_cr4();
	get_debugreg(state->dr7, 7);
	native_store_gdt(&state->gdt);
	store_idt(&state->idt);
	store_ldt(state->ldt);
	for (i = 0; i < ARRAY_SIZE(switched_msrs); i++)
		state->has_msr[i] = !rdmsrq_safe(switched_msrs[i], &state->msrs[i]);
}

/* Linux's exception handlers are not in place at first, so no function of Linux is called. */
static __always_inline void go_on_natively(const struct linux_state *state)
{
	unsigned long cr4;
	unsigned int i;

	/* Only switch_off() can clear VMXE, which a launch that has failed may have set. */
	asm volatile("mov %%cr4, %0" : "=r" (cr4));
	asm volatile("lgdt %0; mov %1, %%cr3; lldt %2; lidt %3; mov %4, %%cr4"
		     : : "m" (state->gdt), "r" (state->cr3), "r" (state->ldt), "m" (state->idt),
			 "r" (state->cr4 | (cr4 & X86_CR4_VMXE)) : "memory");
	for (i = 0; i < ARRAY_SIZE(switched_msrs); i++)
		if (state->has_msr[i])
			native_wrmsrq(switched_msrs[i], state->msrs[i]);
	set_debugreg(state->dr7, 7);
	ops->switch_off();
}

/* Runs on @cpu. After an error the CPU does not come online: all of Linux is guarded, or none. */
static int launch_here(unsigned int cpu)
{
	struct guard_cpu *memory = this_cpu_read(own);
	struct linux_state state;
	unsigned long flags;
	bool launched;

	if (!memory) {
		pr_err("decouple: CPU %u came after the guard: use tacet off before you add CPUs\n",
		       cpu);
		return -ENODEV;
	}
	if (ops->is_in_use()) {
		pr_err("decouple: no guard: KVM or another hypervisor uses %s: end its guests, and unload it\n",
		       ops->name);
		return -EBUSY;
	}
	memset(memory, 0, sizeof(*memory));
	memory->control_pa = __pa(memory->control);
	local_irq_save(flags);
	save_state(&state);
	launched = ops->launch(memory, &tables);
	if (!launched)
		go_on_natively(&state);
	this_cpu_write(is_guest, launched);
	local_irq_restore(flags);
	if (!launched)
		pr_err("decouple: no guard: CPU %u has refused to run Linux as a guest\n", cpu);
	return launched ? 0 : -EIO;
}

static int withdraw_here(unsigned int cpu)
{
	struct linux_state state;
	unsigned long flags;

	local_irq_save(flags);
	if (this_cpu_xchg(is_guest, false)) {
		save_state(&state);
		ops->withdraw();
		go_on_natively(&state);
	}
	local_irq_restore(flags);
	return 0;
}

/*
 * A guest's INVLPGB reaches only guests, so the guard executes it for compute cores. Returns false
 * if this CPU is no guest. Preemption is off.
 */
bool decouple_guard_broadcast(u32 pcid, u64 address, u32 pages)
{
	if (!this_cpu_read(is_guest))
		return false;
	guard_svm_broadcast(pcid, address, pages);
	return true;
}

/* After a crash Linux calls this function on each CPU, before the crash kernel starts. */
static void *crashed(struct decouple_hook *hook, const struct pt_regs *regs)
{
	withdraw_here(raw_smp_processor_id());
	return NULL;
}

static struct decouple_hook crash = {
	"x86_virt_emergency_disable_virtualization_cpu", crashed, .only_watches = true
};

/* ---- The log. The guard cannot call Linux, so Linux looks. */

static void log_refusals(void)
{
	int count = atomic_xchg(&guard_refusals.count, 0);

	if (count)
		pr_err("decouple: the guard has refused %d access(es), the last %s of %#llx by %pS\n",
		       count, guard_refusals.writes ? "a write" : "a read", guard_refusals.address,
		       (void *)guard_refusals.ip);
}

static void look(struct work_struct *work)
{
	log_refusals();
	schedule_delayed_work(to_delayed_work(work), HZ);
}

static DECLARE_DEFERRABLE_WORK(look_work, look);

/* ---- All CPUs */

static const char *choose(struct guard_paging *paging)
{
	/* Linux's calls to that hypervisor would end at the guard. */
	if (!hypervisor_is_type(X86_HYPER_NATIVE))
		return "Linux is a guest of another hypervisor";
#ifdef X86_FEATURE_CALL_DEPTH
	if (boot_cpu_has(X86_FEATURE_CALL_DEPTH))
		return "retbleed=stuff needs per-CPU data, which the guard does not have";
#endif
	if (cpuid_ecx(0x80000001) & CPUID_SVM)
		ops = &guard_svm;
	else if (cpuid_ecx(1) & CPUID_VMX)
		ops = &guard_vmx;
	else
		return "this processor has neither SVM nor VMX";
	return ops->obstacle(paging);
}

static bool make_idt(void)
{
	/* An exit under VMX gives the table the greatest size, but no interrupt comes. */
	gate_desc *gates = decouple_own_pages(PAGE_SIZE);
	unsigned int vector;

	if (!gates)
		return false;
	for (vector = 0; vector < IDT_ENTRIES; vector++) {
		const char *handler = vector == X86_TRAP_NMI ? guard_nmi :
				      vector == X86_TRAP_GP ? guard_protection_fault :
							      guard_other_fault;

		pack_gate(&gates[vector], GATE_INTERRUPT, (u64)handler, 0, 0, __KERNEL_CS);
	}
	tables.idt = (struct desc_ptr) { PAGE_SIZE - 1, (u64)gates };
	return true;
}

static bool make_tables(const struct guard_paging *paging)
{
	unsigned int cpu;

	for_each_present_cpu(cpu) {
		per_cpu(own, cpu) = decouple_own_pages(sizeof(struct guard_cpu));
		if (!per_cpu(own, cpu))
			return false;
	}
	tables.msrs = decouple_own_pages(2 * PAGE_SIZE);
	tables.cr3 = decouple_own_table();
	if (!tables.msrs || !tables.cr3 || !make_idt())
		return false;
	ops->intercept_msrs(tables.msrs);
	tables.nested = guard_make_nested_tables(paging);
	return tables.nested;
}

/**
 * decouple_guard_launch() - make Linux a guest on all CPUs, if there is a guard
 *
 * Return: 0, or a negative error. Then no CPU is a guest, and the log has the reason.
 */
int decouple_guard_launch(void)
{
	int state;

	if (!ops || hotplug)
		return 0;
	state = cpuhp_setup_state(CPUHP_AP_ONLINE_DYN, "decouple:guard", launch_here, withdraw_here);
	if (state < 0)
		return state;
	WRITE_ONCE(hotplug, state);
	schedule_delayed_work(&look_work, HZ);
	return 0;
}

/* Lets Linux go on natively on all CPUs. No compute core runs. */
void decouple_guard_withdraw(void)
{
	if (!hotplug)
		return;
	cpuhp_remove_state(xchg(&hotplug, 0));
	cancel_delayed_work_sync(&look_work);
	log_refusals();
}

bool decouple_is_guarded(void)
{
	return READ_ONCE(hotplug);
}

/**
 * decouple_guard_init() - hide the module's own memory from Linux
 *
 * To call after that memory was allocated and filled, and before a compute core starts.
 *
 * Return: 0, or a negative error. Then the log has the reason.
 */
int decouple_guard_init(void)
{
	struct decouple_chunk *chunk;
	struct guard_paging paging;
	const char *reason = choose(&paging);
	int err;

	if (reason) {
		pr_err("decouple: no guard: %s\n", reason);
		return -ENODEV;
	}
	if (!make_tables(&paging))
		return -ENOMEM;
	err = decouple_guard_launch();
	if (err)
		return err;
	if (decouple_add_hook(&crash))
		decouple_enable_hook(&crash);
	list_for_each_entry(chunk, &decouple_chunks, list)
		pr_info("decouple: %s hides [mem %#llx-%#llx], but for the shared pages of each core\n",
			ops->name, chunk->first, chunk->end - 1);
	return 0;
}
