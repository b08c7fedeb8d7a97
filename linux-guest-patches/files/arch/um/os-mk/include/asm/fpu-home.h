/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Keeps track of the place of a thread's newest extended state. Each event that concerns the
 * state has a function here. The functions do not access registers or memory: each returns the
 * action that its caller must take before anything else happens to the thread.
 *
 * This header uses nothing of the kernel, so that tests/fpu-home-model.c can include it and try
 * all sequences of events.
 */
#ifndef __UM_FPU_HOME_H
#define __UM_FPU_HOME_H

#ifdef __KERNEL__
#include <linux/types.h>
#else
#include <stdbool.h>
#endif

enum fpu_home {
	/* Only in thread.fpu.xsave. New threads begin like this. */
	FPU_MEMORY,
	/* In the registers of a vCPU. Memory has an older state. */
	FPU_VCPU,
	/* In memory, and also in the vCPU's registers as long as the thread owns them. */
	FPU_VCPU_SAVED,
};

struct fpu_where {
	enum fpu_home home;
	/* The number of the vCPU, for the two FPU_VCPU states */
	int cpu;
};

enum fpu_todo {
	FPU_NOTHING,
	/* Write the registers of this vCPU to memory. */
	FPU_SAVE_VCPU,
	/* Load the registers from memory. */
	FPU_LOAD,
};

/*
 * The state in memory is about to be read: by a signal frame, a tracer, fork or a core dump. Or the
 * thread gives way to another one on its vCPU.
 */
static inline enum fpu_todo fpu_read(struct fpu_where *w)
{
	if (w->home != FPU_VCPU)
		return FPU_NOTHING;
	w->home = FPU_VCPU_SAVED;
	return FPU_SAVE_VCPU;
}

/* A new state was written to memory: by sigreturn, a handler's start, a tracer, exec or fork. */
static inline void fpu_written(struct fpu_where *w)
{
	w->home = FPU_MEMORY;
}

/*
 * The thread is about to run on vCPU @cpu. @owner: the registers of that vCPU were last loaded
 * for this thread.
 */
static inline enum fpu_todo fpu_run_on_vcpu(struct fpu_where *w, int cpu, bool owner)
{
	bool there = owner && w->cpu == cpu &&
		     (w->home == FPU_VCPU || w->home == FPU_VCPU_SAVED);

	w->home = FPU_VCPU;
	w->cpu = cpu;
	return there ? FPU_NOTHING : FPU_LOAD;
}

/* True if fpu_run_on_vcpu() would change nothing and return FPU_NOTHING. */
static inline bool fpu_stays_on_vcpu(const struct fpu_where *w, int cpu, bool owner)
{
	return owner && w->cpu == cpu && w->home == FPU_VCPU;
}

#endif
