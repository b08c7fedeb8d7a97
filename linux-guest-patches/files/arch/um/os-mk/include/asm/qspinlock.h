/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_QSPINLOCK_H
#define __UM_QSPINLOCK_H

#include <linux/atomic.h>
#include <asm-generic/qspinlock_types.h>

/* The machine is a virtual one, according to CPUID. */
extern bool mk_in_virtual_machine;
void mk_relax(void);

/*
 * On a real machine, a vCPU seldom loses its core within Linux's code. So the holder of a lock
 * runs, and a fair queue is best. But the cores of a virtual machine may share cores of its host.
 * Then the next vCPU in the queue may not be running, and all others would wait for it. So in a
 * virtual machine there is no queue: any running vCPU may take a free lock.
 */
#define virt_spin_lock virt_spin_lock
static inline bool virt_spin_lock(struct qspinlock *lock)
{
	int free = 0;

	if (!mk_in_virtual_machine)
		return false;
	while (atomic_read(&lock->val) ||
	       !atomic_try_cmpxchg(&lock->val, &free, _Q_LOCKED_VAL)) {
		free = 0;
		mk_relax();
	}
	return true;
}

#include <asm-generic/qspinlock.h>

#endif
