// SPDX-License-Identifier: GPL-2.0
/*
 * The extended state (x87, SSE, AVX, ...) belongs to user threads, as the kernel is
 * compiled without it. A thread's state stays in the vCPU's registers until another user
 * thread runs there. XSAVE and XRSTOR need no privilege.
 */

#include <linux/cpumask.h>
#include <linux/init.h>
#include <linux/irqflags.h>
#include <linux/sched.h>
#include <linux/spinlock.h>
#include <asm/mk.h>
#include "os-mk.h"

#define MXCSR_DEFAULT	0x1f80
#define FCW_DEFAULT	0x37f

/* Offsets in the legacy area, and of the header behind it (SDM volume 1, 13.4). */
#define OFFSET_MXCSR	24
#define OFFSET_MXCSR_MASK	28
#define OFFSET_HEADER	512

struct task_struct *mk_fpu_owner[NR_CPUS];
/* The bits of MXCSR that exist. XRSTOR faults on others (SDM volume 1, 11.6.6). */
static u32 mxcsr_mask __ro_after_init = 0xffbf;

static int __init fpu_init(void)
{
	static u8 state[512] __initdata __aligned(16);
	u32 mask;

	asm volatile("fxsave64 (%0)" : : "r" (state) : "memory");
	mask = *(u32 *)(state + OFFSET_MXCSR_MASK);
	if (mask)
		mxcsr_mask = mask;
	return 0;
}
early_initcall(fpu_init);

static void save_registers(struct mk_fpu *fpu)
{
	if (mk_boot->xsave_bytes)
		asm volatile("xsave64 (%0)"
			     : : "r" (mk_xstate(fpu)), "a" (mk_xfeatures(fpu)), "d" (0) : "memory");
	else
		asm volatile("fxsave64 (%0)" : : "r" (fpu->xsave) : "memory");
	mk_keys_saved(mk_xstate(fpu));
}

static void load_registers(struct mk_fpu *fpu)
{
	/* Forget the PKRU that was put aside for the previous owner (mk_keys_saved()). */
	mk_this_vcpu()->keys = 0;
	mk_tiles_allow(fpu->large);
	if (mk_boot->xsave_bytes)
		asm volatile("xrstor64 (%0)"
			     : : "r" (mk_xstate(fpu)), "a" (-1), "d" (-1) : "memory");
	else
		asm volatile("fxrstor64 (%0)" : : "r" (fpu->xsave) : "memory");
}

/*
 * Brings the state of @task to memory. If the newest state is only in a vCPU's registers,
 * @task is current: other threads saved theirs when they gave way.
 */
void mk_fpu_save(struct task_struct *task)
{
	struct mk_fpu *fpu = &task->thread.fpu;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	if (fpu_read(&fpu->where) == FPU_SAVE_VCPU) {
		/* A profiler's interrupt may run on the deputy, which lacks the registers. */
		mk_come_home();
		save_registers(fpu);
	}
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
}
EXPORT_SYMBOL_GPL(mk_fpu_save);

void mk_fpu_written(struct task_struct *task)
{
	struct mk_fpu *fpu = &task->thread.fpu;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	fpu_written(&fpu->where);
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
}

/* To call before the user context of current runs. Interrupts are off. */
void mk_fpu_load(void)
{
	struct mk_fpu *fpu = &current->thread.fpu;
	int cpu = mk_cpu();

	raw_spin_lock(&fpu->lock);
	if (fpu_run_on_vcpu(&fpu->where, cpu, mk_fpu_owner[cpu] == current) == FPU_LOAD) {
		load_registers(fpu);
		mk_fpu_owner[cpu] = current;
	}
	raw_spin_unlock(&fpu->lock);
}

static void make_initial(struct mk_fpu *fpu)
{
	u8 *state = mk_xstate(fpu);

	/* With an empty header, XRSTOR sets all components to their initial state. */
	memset(state, 0, mk_xstate_size(fpu));
	*(u16 *)state = FCW_DEFAULT;
	*(u32 *)(state + OFFSET_MXCSR) = MXCSR_DEFAULT;
	*(u32 *)(state + OFFSET_MXCSR_MASK) = mxcsr_mask;
	mk_keys_reset(state);
}

void mk_fpu_reset(struct task_struct *task)
{
	struct mk_fpu *fpu = &task->thread.fpu;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	make_initial(fpu);
	fpu_written(&fpu->where);
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
}

/* Copies the state of @from to the new thread @to. No other code uses @to yet, so no lock. */
void mk_fpu_copy(struct task_struct *from, struct task_struct *to)
{
	struct mk_fpu *fpu = &to->thread.fpu;

	mk_fpu_save(from);
	/* A new thread does not inherit tile data, as on x86. */
	memcpy(fpu->xsave, mk_xstate(&from->thread.fpu), mk_xstate_size(fpu));
	*(u64 *)(fpu->xsave + OFFSET_HEADER) &= mk_xfeatures(fpu);
	fpu->tiles_permitted = from->group_leader->thread.fpu.tiles_permitted;
	fpu_written(&fpu->where);
}

void mk_fpu_replace(struct task_struct *task, const u8 *state)
{
	struct mk_fpu *fpu = &task->thread.fpu;
	unsigned long flags;

	raw_spin_lock_irqsave(&fpu->lock, flags);
	memcpy(mk_xstate(fpu), state, mk_xstate_size(fpu));
	fpu_written(&fpu->where);
	raw_spin_unlock_irqrestore(&fpu->lock, flags);
}

void mk_fpu_forget(struct task_struct *task)
{
	unsigned int cpu;

	for_each_possible_cpu(cpu)
		cmpxchg(&mk_fpu_owner[cpu], task, NULL);
}

bool mk_fpu_mxcsr_valid(u32 mxcsr)
{
	return !(mxcsr & ~mxcsr_mask);
}

bool mk_fpu_accepted(const struct mk_fpu *fpu, u8 *state)
{
	u64 *header = (u64 *)(state + OFFSET_HEADER);
	u32 *mxcsr = (u32 *)(state + OFFSET_MXCSR);

	if (!mk_fpu_mxcsr_valid(*mxcsr))
		return false;
	/* The standard format: only enabled components, then 16 bytes of zeros. */
	return !(header[0] & ~mk_xfeatures(fpu)) && !header[1] && !header[2];
}
