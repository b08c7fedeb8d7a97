/* SPDX-License-Identifier: GPL-2.0 */
/* Declarations that the files of this directory share. */
#ifndef __OS_MK_H
#define __OS_MK_H

#include <linux/irqflags.h>
#include <linux/linkage.h>
#include <linux/mm_types.h>
#include <linux/pgtable.h>
#include <linux/ptrace.h>
#include <linux/sched/signal.h>
#include <asm/mk.h>
#include <asm/prctl.h>

struct mk_linux_boot;
struct mk_vcpu_state;

/* Words of the vCPU's page that are free for Linux. asm/current.h has the first three. */
#define mk_has_regs	linux[3]	/* the frame contains the registers of current */
#define mk_may_compute	linux[4]	/* the core is, or has been, a compute core */
#define mk_is_away	linux[5]	/* Linux's code may be running on the deputy */
#define mk_aside	linux[6]	/* the task whose program runs on meanwhile, or 0 */
#define mk_spins	linux[7]	/* counts the calls of cpu_relax() */
#define mk_deputy_slot	linux[8]	/* or 0 (decouple/deputy.c) */
#define mk_deputy_core	linux[9]
#define mk_is_crowded	linux[10]	/* another program needs the occupied core (decouple/choose.c) */
#define mk_canary	linux[11]	/* of current's stack protector */
#define mk_controls	linux[12]	/* of the core's speculation (speculation.c) */
#define mk_last_program	linux[13]
#define mk_readings	linux[14]	/* see mk_begin_reading() */
#define mk_words	linux[15]	/* the page for an item with MK_MAP_EACH */

/* The cores that are no compute cores, whether their CPUs are online or not. */
extern struct cpumask mk_service_cpus;

/* head.S and entry.S */
asmlinkage void _start(void);
asmlinkage void mk_entry(void);
asmlinkage void mk_defended_entry(void);
asmlinkage void mk_untraining_entry(void);
asmlinkage void mk_load_gs(struct mk_vcpu_state *vcpu);
asmlinkage long mk_resume_user(u64 operation);
asmlinkage long mk_resume_linux(u64 operation);
asmlinkage void mk_secondary_entry(void);
asmlinkage void mk_secondary_again(void *stack) __noreturn;
asmlinkage void mk_thread_entry(void);
asmlinkage struct task_struct *mk_switch_stack(struct task_struct *from,
					       struct task_struct *to);

/* thunk-code.S */
asmlinkage void __x86_return_thunk(void);
asmlinkage void __x86_indirect_thunk_rax(void);
asmlinkage void mk_safe_return_thunk(void);

/* speculation */
/* True if the root task has chosen one of these MK_DEFENCE_*. */
static inline bool mk_defends(u64 defences)
{
	return mk_boot->defences & defences;
}

static inline unsigned long mk_entry_point(void)
{
	return (unsigned long)(mk_defends(MK_DEFENCE_SAFE_RETURN) ? mk_untraining_entry :
			       mk_defends(MK_DEFENCE_BASIC) ? mk_defended_entry : mk_entry);
}

void mk_thunks_init(void);
/* If the branch with this displacement leads to a thunk, fits it to the processor. */
void mk_fit_branch(u8 *displacement);
void mk_flaws_init(void);
/* False if the processor lacks the flaw that has this name in sysfs. */
bool mk_has_flaw(const char *name);
/*
 * Gives the core the defences that current has asked for. To call on the CPU's own core, before
 * current's program runs there after another one. Interrupts are off.
 */
void mk_load_speculation(void);
void mk_speculation_exec(void);

/* Called by entry.S and head.S */
asmlinkage void mk_start(struct mk_linux_boot *boot) __noreturn;
asmlinkage void mk_kernel_upcall(struct pt_regs *regs, unsigned int saved_flags);
asmlinkage void mk_new_thread(struct task_struct *prev);
asmlinkage void mk_secondary(void);

/* setup, memory */
void mk_cpuinfo_init(void);
void mk_topology_init(void);
void mk_numa_init(void);
void mk_paging_init(void);
void mk_log_init(void);
/* page_private() of the first page of a block of page structures */
#define MK_PAGE_STRUCTURES	VMEMMAP_START

/*
 * The siglock of current. To find it needs no RCU: current->sighand stays as long as current
 * runs.
 */
static inline spinlock_t *mk_own_siglock(void)
{
	return &rcu_dereference_protected(current->sighand, true)->siglock;
}

/* Generic code uses these, but its headers do not declare them in this configuration. */
struct pci_dev;
struct seq_operations;
extern const struct seq_operations cpuinfo_op;
int pci_create_resource_files(struct pci_dev *dev);
void pci_remove_resource_files(struct pci_dev *dev);

/* CPUs: sets the possible ones, and starts the timer of the calling one. */
#ifdef CONFIG_SMP
void mk_smp_setup(void);
#else
static inline void mk_smp_setup(void)
{
}
#endif
void mk_timer_start(void);
u64 mk_ticks_to_ns(u64 ticks);
/* Moves the interrupts of devices away from @cpu, which has become a compute core. */
#ifdef CONFIG_PCI
void mk_msi_leave(unsigned int cpu);
#else
#define mk_msi_leave(cpu)	do { } while (0)
#endif
/* Sets a bit of this vCPU's `pending`. Interrupts are off. */
void mk_raise(unsigned int bit);

/* Handles all pending interrupts. The interrupt flag is off. */
void mk_handle_pending(struct pt_regs *regs);

/*
 * Tells lockdep that interrupts are off. At an upcall the microkernel switches them off, which
 * lockdep cannot see. Returns lockdep's previous state, for mk_lockdep_irqs_restore().
 */
static inline bool mk_lockdep_irqs_off(void)
{
	bool were_on = lockdep_hardirqs_enabled();

	if (were_on)
		trace_hardirqs_off();
	return were_on;
}

static inline void mk_lockdep_irqs_restore(bool were_on)
{
	if (were_on)
		trace_hardirqs_on();
}

/* Run user code until it traps or is interrupted; never returns. */
void mk_user_loop(void) __noreturn;
void mk_handle_trap(void);

/* Goes on on the CPU's own core. That stops a decoupled program there. Interrupts are off. */
static inline void mk_come_home(void)
{
	if (unlikely(mk_this_vcpu()->mk_is_away)) {
		mk_resume_linux(MK_RESUME_HOME);
		mk_this_vcpu()->mk_is_away = false;
	}
}

/* Goes on on the CPU's deputy, which lacks the extended state. Interrupts are off. */
static inline void mk_go_away(void)
{
	mk_this_vcpu()->mk_is_away = true;
	mk_resume_linux(MK_RESUME_AWAY);
}

void mk_user_segments(struct pt_regs *regs);
/* These handle a page fault of the user context, and any other trap. Interrupts are on. */
void mk_user_page_fault(unsigned long address, unsigned long error);
void mk_user_trap(struct pt_regs *regs);
/* Handles a #GP: true if UMIP forbade the instruction, and it was emulated. */
bool mk_emulate_umip(struct pt_regs *regs);
void mk_do_syscall(struct pt_regs *regs);
void mk_syscall_ends(struct pt_regs *regs);
void mk_do_signal(struct pt_regs *regs);

/*
 * Makes @address in the current mm accessible. Returns 0, or the signal's si_code with the
 * signal in *@sig. FAULT_FLAG_USER in @flags: user code faulted.
 */
int mk_fault_in(unsigned long address, unsigned int flags, int *sig);

/*
 * The rights that the user has to the page of an entry: MK_MAP_* flags with the protection key,
 * or 0: none.
 */
unsigned int mk_pte_rights(pte_t pte);

/* The lowest entry for an address. Each level has the format of a page's entry. */
struct mk_entry {
	pte_t value;
	/* Only an entry of PAGE_SIZE may be read again: any other one can come to name a table. */
	pte_t *place;
	unsigned long size;
};

/*
 * The caller must keep the mm from freeing its tables: by mk_begin_reading(), by interrupts that are
 * off, or by a lock.
 */
static __always_inline struct mk_entry mk_find_entry(struct mm_struct *mm, unsigned long address)
{
	pte_t *place = (pte_t *)pgd_offset(mm, address);
	unsigned int shift;

#pragma GCC unroll 3
	for (shift = PGDIR_SHIFT; shift > PAGE_SHIFT; shift -= ilog2(PTRS_PER_PTE)) {
		/* An entry that names a table has exactly these flags. */
		unsigned long table = READ_ONCE(place->pte) - _PAGE_TABLE;

		if (unlikely(table & ~PTE_PFN_MASK))
			return (struct mk_entry) { __pte(table + _PAGE_TABLE), place, 1UL << shift };
		place = (pte_t *)__va(table) + (address >> (shift - ilog2(PTRS_PER_PTE))) % PTRS_PER_PTE;
	}
	return (struct mk_entry) { READ_ONCE(*place), place, PAGE_SIZE };
}

/*
 * Begins a *reading*: this CPU uses entries of current's mm without a lock, as a TLB does. A flush
 * of that mm waits for the end of each reading that has begun before it. The word is odd during a
 * reading, and grows with each one. The caller must not sleep or flush until the end.
 *
 * Returns true if an interrupt has met another reading, which then covers this one.
 */
static __always_inline bool mk_begin_reading(void)
{
	bool is_nested;

	/* The instruction is locked, so a flush either sees the bit or has already changed the entry. */
	asm volatile("lock btsq $0, %%gs:%c1"
		     : "=@ccc" (is_nested) : "i" (offsetof(struct mk_vcpu_state, mk_readings)) : "memory");
	return is_nested;
}

static __always_inline void mk_end_reading(bool is_nested)
{
	if (likely(!is_nested))
		asm volatile("incq %%gs:%c0"
			     : : "i" (offsetof(struct mk_vcpu_state, mk_readings)) : "memory", "cc");
}

/*
 * Linux does not see a program's accesses, so it marks a page as accessed when it uses the entry.
 * False: the entry at @place is no longer @value.
 */
static inline bool mk_mark_accessed(pte_t *place, pte_t value)
{
	return pte_young(value) ||
	       cmpxchg(&place->pte, pte_val(value), pte_val(pte_mkyoung(value))) == pte_val(value);
}

/* Maps Linux's memory in its own Task, with MK_MAP_* @rights. Returns 0 or a negative errno. */
int mk_map_kernel(unsigned long address, phys_addr_t phys, unsigned long size, unsigned int rights);
void mk_unmap_kernel(unsigned long start, unsigned long end);
/* Maps a page of vmalloc memory, if its entry grants the MK_MAP_* right @need. */
bool mk_map_kernel_page(unsigned long address, unsigned int need);

/*
 * Finds the window that contains [@phys, @phys + @size). Returns its
 * capability, and the offset of @phys in the window; or 0 if no window does.
 */
u64 mk_find_window(phys_addr_t phys, size_t size, u64 *offset);

/* Whether an IOMMU lets devices reach no memory but Linux's */
extern bool mk_dma_confined;

extern struct pci_ops mk_pci_ops;
#define mk_for_each_ecam(ecam)	\
	for (ecam = mk_boot->ecams; ecam < mk_boot->ecams + MK_MAX_ECAMS && ecam->bytes; ecam++)

/* the firmware */
void mk_acpi_init(void);
void mk_pins_init(void);
/* First of the MK_PINS bits of `pending` for pins */
#define MK_PENDING_PIN_BIT	44
/* Returns the slot of a new capability that sets @bit in @cpu's `pending`, or a negative errno. */
int mk_make_signal(unsigned int cpu, unsigned int bit);
void mk_plan_sleep(void);
void mk_replan_sleep(unsigned int cpu);
void mk_sleep_deeply(void);

/* page tables */
void mk_tables_init(void);
/* The Task lacks the page at @address, which Linux has had before. So it may lack its neighbours. */
void mk_note_lack(unsigned long address);
/* Makes the map item of the next resume from the range that @me has noted. Interrupts are off. */
void mk_take_item(struct task_struct *me, struct mk_vcpu_state *vcpu);
/* Gives the Task of @mm, if there is one, all entries of this range. */
void mk_fill_task(struct mm_struct *mm, unsigned long start, unsigned long end);
/* To call when the next resume of @task maps pages near @address, and after that resume. */
void mk_expect_tables(struct task_struct *task, unsigned long address);
void mk_count_tables(struct task_struct *task);
/* The end of a Task's addresses for the microkernel. TASK_SIZE is one page less. */
#define MK_USER_END	(1UL << 47)
/*
 * Applies the first @n items of this vCPU's page to the Task of @mm. Returns the microkernel's
 * status. The context's lock is held, and @mm has a Task.
 */
long mk_apply_items(struct mm_struct *mm, unsigned int n);
/* Unmaps a range in the Task of @mm, if @mm has one. */
void mk_space_unmap(struct mm_struct *mm, unsigned long start, unsigned long end);
/*
 * To call when the microkernel has no memory for page tables: frees the tables of the address
 * spaces that need them least. Returns false if there is nothing left to free. Works in any
 * context.
 */
bool mk_drop_tables(void);

/* extended state */
/* Tiles (AMX): tiles.c */
static inline bool mk_has_tiles(void)
{
	return mk_boot->xcr0 & BIT(ARCH_XCOMP_TILEDATA);
}
u8 *mk_tiles_area(void);
void mk_tiles_allow(bool allow);
bool mk_tiles_begin(void);
void mk_tiles_end(struct task_struct *task);
long mk_tiles_prctl(int option, unsigned long arg);
/* The memory of a thread's extended state, its size in bytes, and its possible components */
static inline u8 *mk_xstate(struct mk_fpu *fpu)
{
	return fpu->large ?: fpu->xsave;
}
static inline u32 mk_xstate_size(const struct mk_fpu *fpu)
{
	return fpu->large ? MK_TILES_AREA : mk_boot->xsave_bytes ?: 512;
}
static inline u32 mk_xstate_max(void)
{
	return mk_has_tiles() ? MK_TILES_AREA : mk_boot->xsave_bytes ?: 512;
}
static inline u64 mk_xfeatures(const struct mk_fpu *fpu)
{
	return fpu->large ? mk_boot->xcr0 : mk_boot->xcr0 & ~BIT(ARCH_XCOMP_TILEDATA);
}
/* For each vCPU, the thread whose state was last loaded into its registers. */
extern struct task_struct *mk_fpu_owner[NR_CPUS];
void mk_fpu_load(void);
void mk_fpu_reset(struct task_struct *task);
void mk_fpu_copy(struct task_struct *from, struct task_struct *to);
void mk_fpu_forget(struct task_struct *task);
/* To call after writing to mk_xstate() of @task: makes that the newest state. */
void mk_fpu_written(struct task_struct *task);
/* Replaces the state of @task by mk_xstate_size() bytes, which XRSTOR must accept. */
void mk_fpu_replace(struct task_struct *task, const u8 *state);
/* True if XRSTOR accepts the user's @state for @fpu (SDM volume 1, 13.8.1). */
bool mk_fpu_accepted(const struct mk_fpu *fpu, u8 *state);
/* True if @mxcsr has only bits that exist (SDM volume 1, 11.6.6). */
bool mk_fpu_mxcsr_valid(u32 mxcsr);

/* Protection keys: true if the PKRU of current allows the access to memory with @key. */
bool mk_key_allows(int key, bool write);
void mk_keys_reset(u8 *state);
void mk_keys_saved(u8 *state);

/* Debug registers of a thread. mk_debug_set() returns the error for the tracer. */
unsigned long mk_debug_get(struct task_struct *task, int nr);
int mk_debug_set(struct task_struct *task, int nr, unsigned long value);
void mk_debug_flush(struct task_struct *task);
void mk_debug_switch(struct task_struct *to);
int mk_debug_trap(struct pt_regs *regs);

#ifdef CONFIG_DECOUPLE
void decouple_note_lost(void);
#else
#define decouple_note_lost()	do { } while (0)
#endif

/* Prints the reason and the registers, and panics. */
void mk_die(const char *what, struct pt_regs *regs);

#endif
