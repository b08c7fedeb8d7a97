/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_MK_ACPI_H
#define __UM_MK_ACPI_H

#include <acpi/proc_cap_intel.h>
#include <asm/io.h>
#include <asm/mk.h>

/* Like x86, accept the mistakes of firmware that other systems accept. */
#define acpi_strict		0
#define acpi_noirq		acpi_disabled
#define acpi_pci_disabled	acpi_disabled
extern int acpi_disabled;

static inline void disable_acpi(void)
{
	acpi_disabled = 1;
}

/* The firmware names machine addresses. The second macro is for patch 0017. */
#define acpi_os_ioremap(address, size)	ioremap(MK_DEVICE_PHYS + (address), size)
#define ACPI_MEMORY_OFFSET		MK_DEVICE_PHYS

/* No machine address: acpi.c has the RSDP. */
#define ACPI_HAVE_ARCH_GET_ROOT_POINTER
#define acpi_arch_get_root_pointer()	MK_DEVICE_PHYS

/* The root task has found the cores and the nodes. */
#define cpu_physical_id(cpu)			(mk_boot->apic_id[cpu])
#define acpi_has_cpu_in_madt()			true
#define arch_fix_phys_package_id(cpu, slot)	((void)(cpu), (void)(slot))
#define numa_off				false

/* Firmware lists the deep states of a core only for a system that claims to know them (sleep.c). */
#define arch_has_acpi_pdc()	true
void arch_acpi_set_proc_cap_bits(u32 *bits);

/* For the firmware's reports of errors. The last macro is for patch 0018. */
#define arch_apei_get_mem_attribute(address)	((void)(address), PAGE_KERNEL)
#define acpi_disable_cmcff			true
#define arch_apei_pfn(address)			mk_pfn_at(address)

#endif
