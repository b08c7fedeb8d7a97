// SPDX-License-Identifier: GPL-2.0
/*
 * The start of ACPICA. It reads the firmware's tables and runs their AML, through the windows
 * and the ports that the root task allows. The microkernel has used the tables of the cores and
 * the interrupt controllers, and the root task those of the nodes and the IOMMUs.
 */
#include <linux/acpi.h>
#include <linux/atomic.h>
#include <linux/export.h>
#include <linux/init.h>
#include <linux/vmalloc.h>
#include <asm/fixmap.h>
#include "os-mk.h"

int acpi_disabled;
EXPORT_SYMBOL(acpi_disabled);

static int __init read_option(char *word)
{
	if (!word || strcmp(word, "off"))
		return -EINVAL;
	disable_acpi();
	return 0;
}
early_param("acpi", read_option);

/* A boot loader leaves the RSDP in the microkernel's memory, so Linux has a copy. */
void __iomem * __init __acpi_map_table(unsigned long address, unsigned long size)
{
	if (address == acpi_arch_get_root_pointer())
		return (void __force __iomem *)mk_boot->rsdp;
	return acpi_os_ioremap(address, size);
}

void __init __acpi_unmap_table(void __iomem *table, unsigned long size)
{
	if (table && table != (void __force __iomem *)mk_boot->rsdp)
		iounmap(table);
}

/* ACPI 6.5, 5.2.10.1. If the other side has the lock, it is told that this one waits. */
bool mk_take_firmware_lock(u32 *lock)
{
	u32 old = READ_ONCE(*lock), wait;

	do
		wait = old & ACPI_GLOCK_OWNED ? ACPI_GLOCK_PENDING : 0;
	while (!try_cmpxchg(lock, &old, (old & ~ACPI_GLOCK_PENDING) | ACPI_GLOCK_OWNED | wait));
	return !wait;
}

/* Returns whether the firmware waits for the lock. */
bool mk_drop_firmware_lock(u32 *lock)
{
	return atomic_fetch_andnot(ACPI_GLOCK_OWNED | ACPI_GLOCK_PENDING, (atomic_t *)lock) &
	       ACPI_GLOCK_PENDING;
}

/*
 * The pages with the firmware's reports of errors stay mapped. They are read once a second, and an
 * unmapping would interrupt each rank that is in a system call.
 */
#define REPORT_PAGES	512
static struct vm_struct *reports __ro_after_init;
static unsigned long report_pfn[REPORT_PAGES];
unsigned long mk_report_page;

/* The caller cannot fail. So if the page is not the firmware's, it finds a report without errors. */
void mk_open_report_page(u64 address)
{
	unsigned long pfn = PHYS_PFN(MK_DEVICE_PHYS + address);
	u64 offset = __pa(empty_zero_page), window;

	mk_report_page = (unsigned long)reports->addr + PFN_PHYS(pfn % REPORT_PAGES);
	if (report_pfn[pfn % REPORT_PAGES] == pfn)
		return;
	report_pfn[pfn % REPORT_PAGES] = pfn;
	window = mk_find_window(PFN_PHYS(pfn), PAGE_SIZE, &offset);
	if (!window)
		pr_err("ACPI: the reports of errors at %#llx lie in RAM, and are not read\n", address);
	WARN_ON(mk_invoke5(MK_LINUX_CAP_TASK, MK_TASK_MAP, window ?: MK_LINUX_CAP_MEMORY, offset,
			   mk_report_page, PAGE_SIZE, MK_MAP_READ | (window ? MK_MAP_WRITE : 0)));
}

#ifdef CONFIG_ACPI_NUMA
/* Linux does not read the SRAT. */
void __init acpi_numa_x2apic_affinity_init(struct acpi_srat_x2apic_cpu_affinity *entry)
{
}
#endif

void __init mk_acpi_init(void)
{
	unsigned int node;

	reports = __get_vm_area_caller(PFN_PHYS(REPORT_PAGES), VM_IOREMAP, MK_IOREMAP_START,
				       MK_IOREMAP_END, mk_acpi_init);
	if (acpi_disabled || !reports || acpi_table_init()) {
		disable_acpi();
		return;
	}
	/* The firmware's memory is not cached. */
	acpi_gbl_copy_dsdt_locally = true;
	/* This gives out the nodes' numbers in turn. */
	for (node = 0; node < mk_boot->nodes; node++)
		acpi_map_pxm_to_node(mk_boot->domain_of_node[node]);
	mk_pins_init();
}
