// SPDX-License-Identifier: GPL-2.0
/*
 * PCI's configuration space. Linux maps its memory (ECAM). On a machine without ECAM the root task
 * accesses it, by the chipset's ports.
 */
#include <linux/init.h>
#include <linux/io.h>
#include <linux/pci.h>
#include "os-mk.h"

#define ECAM_BUS_SHIFT	20

/*
 * The class of AMD's IOMMU (PCI Code and ID Assignment 1.11, 1.9). This PCI function belongs to
 * the root task. It is hidden from Linux, which would switch off its interrupt.
 */
#define CLASS_IOMMU	0x0806

static void __iomem *mapped[MK_MAX_ECAMS] __ro_after_init;

/* AMD's processors ask that the data of an access to configuration space pass through EAX. */
static u32 load(void __iomem *at, int size)
{
	u32 value = 0;

	if (size == 1)
		asm volatile("movb (%1), %%al" : "+a" (value) : "r" (at) : "memory");
	else if (size == 2)
		asm volatile("movw (%1), %%ax" : "+a" (value) : "r" (at) : "memory");
	else
		asm volatile("movl (%1), %%eax" : "+a" (value) : "r" (at) : "memory");
	return value;
}

static void store(void __iomem *at, int size, u32 value)
{
	if (size == 1)
		asm volatile("movb %%al, (%1)" : : "a" (value), "r" (at) : "memory");
	else if (size == 2)
		asm volatile("movw %%ax, (%1)" : : "a" (value), "r" (at) : "memory");
	else
		asm volatile("movl %%eax, (%1)" : : "a" (value), "r" (at) : "memory");
}

/* Returns NULL if Linux has no such function. */
static void __iomem *find_function(unsigned int segment, unsigned int bus, unsigned int devfn)
{
	const struct mk_ecam *ecam;
	void __iomem *at;

	mk_for_each_ecam(ecam) {
		u64 offset = (u64)(bus - ecam->first_bus) << ECAM_BUS_SHIFT;

		at = mapped[ecam - mk_boot->ecams];
		if (!at || ecam->segment != segment || offset >= ecam->bytes)
			continue;
		at += offset + (devfn << 12);
		return load(at + PCI_CLASS_REVISION, 4) >> 16 == CLASS_IOMMU ? NULL : at;
	}
	return NULL;
}

int pci_ext_cfg_avail(void)
{
	return !!mk_boot->ecams[0].address;
}

/* Writes *@value, or reads if that is NULL. Returns the value that was read, or a negative number. */
static long access(unsigned int segment, unsigned int bus, unsigned int devfn, unsigned int where,
		   int size, const u32 *value)
{
	void __iomem *function;

	if (bus > 255 || devfn > 255 || size > 4 || where + size > PCI_CFG_SPACE_EXP_SIZE)
		return -EINVAL;
	if (!pci_ext_cfg_avail()) {
		if (segment || where >= PCI_CFG_SPACE_SIZE)
			return -EINVAL;
		return mk_ask_root(MK_ROOT_CONFIGURATION, bus << 16 | devfn << 8 | where,
				   2 * ilog2(size) + !!value, value ? *value : 0, 0);
	}
	function = find_function(segment, bus, devfn);
	if (!function)
		return -ENODEV;
	if (!value)
		return load(function + where, size);
	store(function + where, size, *value);
	return 0;
}

int raw_pci_read(unsigned int segment, unsigned int bus, unsigned int devfn, int where, int size,
		 u32 *value)
{
	long answer = access(segment, bus, devfn, where, size, NULL);

	*value = answer < 0 ? ~0 : answer;
	return answer < 0 ? PCIBIOS_DEVICE_NOT_FOUND : PCIBIOS_SUCCESSFUL;
}

int raw_pci_write(unsigned int segment, unsigned int bus, unsigned int devfn, int where, int size,
		  u32 value)
{
	return access(segment, bus, devfn, where, size, &value) < 0 ? PCIBIOS_DEVICE_NOT_FOUND :
								      PCIBIOS_SUCCESSFUL;
}

static int read_on(struct pci_bus *bus, unsigned int devfn, int where, int size, u32 *value)
{
	return raw_pci_read(pci_domain_nr(bus), bus->number, devfn, where, size, value);
}

static int write_on(struct pci_bus *bus, unsigned int devfn, int where, int size, u32 value)
{
	return raw_pci_write(pci_domain_nr(bus), bus->number, devfn, where, size, value);
}

struct pci_ops mk_pci_ops = {
	.read	= read_on,
	.write	= write_on,
};

/* Before ACPICA starts, because AML accesses configuration space, too. */
static int __init map_all(void)
{
	const struct mk_ecam *ecam;

	mk_for_each_ecam(ecam) {
		void __iomem **place = &mapped[ecam - mk_boot->ecams];

		*place = ecam->address ? ioremap(MK_DEVICE_PHYS + ecam->address, ecam->bytes) : NULL;
		if (ecam->address && !*place)
			pr_warn("PCI: bus %04x:%02x and those behind it are out of reach\n",
				ecam->segment, ecam->first_bus);
	}
	return 0;
}
arch_initcall(map_all);
