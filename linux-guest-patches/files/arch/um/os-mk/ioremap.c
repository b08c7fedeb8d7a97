// SPDX-License-Identifier: GPL-2.0
/*
 * Device memory in Linux's address space. The microkernel makes the mappings, from device
 * Ranges that Linux holds. Linux's vmalloc code only allocates the addresses: Linux's own
 * page tables do not contain these mappings.
 */
#include <linux/export.h>
#include <linux/io.h>
#include <linux/mm.h>
#include <linux/vmalloc.h>
#include <asm/mk.h>
#include "os-mk.h"

/* Maps a part of the Range in @slot. @flags: MK_MAP_COMBINE, or 0. */
static void __iomem *map_device(u64 slot, u64 offset, size_t size, u64 flags)
{
	struct vm_struct *area;
	long err;

	area = __get_vm_area_caller(size, VM_IOREMAP, MK_IOREMAP_START,
				    MK_IOREMAP_END,
				    __builtin_return_address(0));
	if (!area)
		return NULL;

	err = mk_invoke5(MK_LINUX_CAP_TASK, MK_TASK_MAP, slot, offset,
			 (unsigned long)area->addr, size,
			 MK_MAP_READ | MK_MAP_WRITE | flags);
	if (err) {
		pr_err("cannot map device range %llu at %#llx: %ld\n", slot,
		       offset, err);
		free_vm_area(area);
		return NULL;
	}
	return (void __iomem *)area->addr;
}

u64 mk_find_window(phys_addr_t phys, size_t size, u64 *offset)
{
	u64 start = phys - MK_DEVICE_PHYS;
	const struct mk_window *window;
	unsigned int i;

	for (i = 0; phys >= MK_DEVICE_PHYS && i < MK_MAX_WINDOWS; i++) {
		window = &mk_boot->windows[i];
		if (!window->bytes)
			break;
		if (start < window->address || size > window->bytes ||
		    start - window->address > window->bytes - size)
			continue;
		*offset = start - window->address;
		return MK_LINUX_CAP_WINDOW + i;
	}
	return 0;
}

void *mk_open_device_page(unsigned long pfn)
{
	unsigned long address = MK_DEVICE_PAGE(smp_processor_id());
	u64 offset = 0, window = mk_find_window(PFN_PHYS(pfn), PAGE_SIZE, &offset);
	long err = mk_invoke5(MK_LINUX_CAP_TASK, MK_TASK_MAP, window, offset, address, PAGE_SIZE,
			      MK_MAP_READ | MK_MAP_WRITE);

	return err ? ERR_PTR(err) : (void *)address;
}

void mk_close_device_page(void)
{
	mk_invoke(MK_LINUX_CAP_TASK, MK_TASK_UNMAP, MK_DEVICE_PAGE(smp_processor_id()), PAGE_SIZE,
		  0, 0);
}

/*
 * Maps device memory. @phys is MK_DEVICE_PHYS plus the machine address, or that address alone as a
 * table of the firmware has it. Returns NULL if the memory does not lie in a window.
 */
static void __iomem *map_window(phys_addr_t phys, size_t size, u64 flags)
{
	u64 inside = phys & ~PAGE_MASK, window, offset;
	void __iomem *base;

	if (!size || phys + size < phys)
		return NULL;

	phys |= MK_DEVICE_PHYS;
	size = PAGE_ALIGN(size + inside);
	window = mk_find_window(phys - inside, size, &offset);
	base = window ? map_device(window, offset, size, flags) : NULL;
	if (!window)
		pr_warn_ratelimited("%#llx is not mapped: RAM, an APIC or an IOMMU lies there\n",
				    phys - MK_DEVICE_PHYS);
	return base ? base + inside : NULL;
}

void __iomem *ioremap(phys_addr_t phys, size_t size)
{
	return map_window(phys, size, 0);
}
EXPORT_SYMBOL(ioremap);

void __iomem *ioremap_wc(phys_addr_t phys, size_t size)
{
	return map_window(phys, size, MK_MAP_COMBINE);
}
EXPORT_SYMBOL(ioremap_wc);

void iounmap(volatile void __iomem *addr)
{
	void *start = (void *)((unsigned long)addr & PAGE_MASK);
	struct vm_struct *area = find_vm_area(start);

	if (WARN_ON(!area))
		return;

	mk_invoke(MK_LINUX_CAP_TASK, MK_TASK_UNMAP, (unsigned long)start,
		  get_vm_area_size(area), 0, 0);
	free_vm_area(area);
}
EXPORT_SYMBOL(iounmap);
