/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Fields of this CPU's VMCS. A wrong value shows at the launch, which checks them all.
 */
#ifndef __DECOUPLE_VMCS_H
#define __DECOUPLE_VMCS_H

#include <asm/vmx.h>

static __always_inline u64 field(u64 number)
{
	u64 value;

	asm volatile("vmread %1, %0" : "=r" (value) : "r" (number) : "cc");
	return value;
}

static __always_inline void set_field(u64 number, u64 value)
{
	asm volatile("vmwrite %0, %1" : : "r" (value), "r" (number) : "cc", "memory");
}

#endif /* __DECOUPLE_VMCS_H */
