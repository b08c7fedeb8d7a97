// SPDX-License-Identifier: GPL-2.0
/*
 * The PCI host bridges. AML tells their buses, windows and nodes, and the pins of their devices.
 * Linux keeps the addresses that the firmware assigned.
 */
#include <linux/acpi.h>
#include <linux/export.h>
#include <linux/init.h>
#include <linux/pci.h>
#include <linux/pci-acpi.h>
#include <linux/slab.h>
#include "os-mk.h"

/* Lower addresses and ports belong to devices that are older than PCI. */
#define FIRST_ADDRESS	(MK_DEVICE_PHYS + SZ_1M)
#define FIRST_PORT	0x1000

/* Each bus behind a host bridge has this as its `sysdata`. That is NULL if AML does not describe it. */
struct root {
	struct acpi_pci_root_info info;
	int node;
};

static struct irq_domain *messages __ro_after_init;

int mk_pci_node(const struct pci_bus *bus)
{
	const struct root *root = bus->sysdata;

	return root ? root->node : NUMA_NO_NODE;
}
EXPORT_SYMBOL(mk_pci_node);

int acpi_pci_bus_find_domain_nr(struct pci_bus *bus)
{
	const struct root *root = bus->sysdata;

	return root->info.root->segment;
}

int pcibios_root_bridge_prepare(struct pci_host_bridge *bridge)
{
	const struct root *root = bridge->sysdata;

	dev_set_msi_domain(&bridge->dev, messages);
	if (root)
		ACPI_COMPANION_SET(&bridge->dev, root->info.bridge);
	return 0;
}

void pcibios_add_bus(struct pci_bus *bus)
{
	acpi_pci_add_bus(bus);
}

void pcibios_remove_bus(struct pci_bus *bus)
{
	acpi_pci_remove_bus(bus);
}

/* A driver is about to probe @dev, or has switched off its MSIs. */
int pcibios_alloc_irq(struct pci_dev *dev)
{
	/* So far this is the firmware's number, which Linux may use for another device. */
	if (!dev->irq_managed)
		dev->irq = 0;
	if (!acpi_disabled)
		acpi_pci_irq_enable(dev);
	return 0;
}

resource_size_t pcibios_align_resource(void *data, const struct resource *res,
				       resource_size_t size, resource_size_t align)
{
	resource_size_t first = res->flags & IORESOURCE_IO ? FIRST_PORT : FIRST_ADDRESS;

	return max(res->start, ALIGN(first, align));
}

static void free_root(struct acpi_pci_root_info *info)
{
	kfree(container_of(info, struct root, info));
}

static struct acpi_pci_root_ops root_ops = {
	.pci_ops	= &mk_pci_ops,
	.release_info	= free_root,
};

static void take_over(struct pci_bus *bus)
{
	struct pci_bus *child;

	pci_bus_claim_resources(bus);
	list_for_each_entry(child, &bus->children, node)
		pcie_bus_configure_settings(child);
}

struct pci_bus *pci_acpi_scan_root(struct acpi_pci_root *described)
{
	struct root *root = kzalloc(sizeof(*root), GFP_KERNEL);
	struct pci_bus *bus;

	if (!root)
		return NULL;
	root->node = acpi_get_node(described->device->handle);
	bus = acpi_pci_root_create(described, &root_ops, &root->info, root);
	if (bus)
		take_over(bus);
	return bus;
}

/*
 * Functions of Intel's server processors and chipsets with other registers at the offsets of the
 * BARs. Linux must not write to them.
 */
static void has_no_bars(struct pci_dev *dev)
{
	dev->non_compliant_bars = 1;
}
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0x2fc0, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0x6f60, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0x6fa0, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0x6fc0, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0xa1ec, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0xa1ed, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0xa26c, has_no_bars);
DECLARE_PCI_FIXUP_EARLY(PCI_VENDOR_ID_INTEL, 0xa26d, has_no_bars);

/* The window of a host bridge that AML does not describe. The other bridges' windows lie inside. */
static struct resource anywhere =
	DEFINE_RES_MEM_NAMED(FIRST_ADDRESS, MK_DEVICE_PHYS - SZ_1M, "Devices");

static int __init add_other_root(unsigned int segment, unsigned int number)
{
	struct pci_host_bridge *bridge = pci_alloc_host_bridge(0);
	int err;

	if (!bridge)
		return -ENOMEM;
	pci_add_resource_offset(&bridge->windows, &anywhere, MK_DEVICE_PHYS);
	pci_add_resource(&bridge->windows, &ioport_resource);

	/*
	 * Only _OSC gives control of these functions. If the firmware handles hot-plug itself, a
	 * port's registers may report an empty slot, and Linux would remove the device in it.
	 */
	bridge->native_pcie_hotplug = 0;
	bridge->native_shpc_hotplug = 0;
	bridge->native_aer = 0;
	bridge->native_pme = 0;
	bridge->native_dpc = 0;

	bridge->domain_nr = segment;
	bridge->busnr = number;
	bridge->ops = &mk_pci_ops;
	err = pci_scan_root_bus_bridge(bridge);
	if (err) {
		pci_free_host_bridge(bridge);
		return err;
	}
	pr_info("PCI: AML does not describe bus %04x:%02x: its devices have no node and no pins\n",
		segment, number);
	take_over(bridge->bus);
	pci_bus_add_devices(bridge->bus);
	return 0;
}

static bool __init is_other_root(unsigned int segment, unsigned int number)
{
	struct pci_bus *root;
	unsigned int devfn;
	u32 id;

	list_for_each_entry(root, &pci_root_buses, node)
		if (pci_domain_nr(root) == segment &&
		    in_range(number, root->busn_res.start, resource_size(&root->busn_res)))
			return false;
	for (devfn = 0; devfn < 256; devfn += PCI_DEVFN(1, 0))
		if (!raw_pci_read(segment, number, devfn, PCI_VENDOR_ID, 4, &id) && id &&
		    !PCI_POSSIBLE_ERROR(id))
			return true;
	return false;
}

/* After ACPI's scan. Without ACPI, or where its AML has failed, a bus with devices is a root bus. */
static int __init add_other_roots(void)
{
	const struct mk_ecam *ecam;
	unsigned int number;
	int err = 0;

	pci_lock_rescan_remove();
	mk_for_each_ecam(ecam)
		for (number = ecam->first_bus; number < ecam->first_bus + ecam->bytes / SZ_1M; number++)
			if (!err && is_other_root(ecam->segment, number))
				err = add_other_root(ecam->segment, number);
	pci_unlock_rescan_remove();
	/* Disks and cards are named in the order of their addresses, whatever order AML has. */
	pci_sort_breadthfirst();
	return err;
}
subsys_initcall_sync(add_other_roots);

static void __init reserve(const char *name, u64 address, u64 bytes)
{
	struct resource *resource = kmalloc(sizeof(*resource), GFP_KERNEL | __GFP_NOFAIL);

	*resource = DEFINE_RES_MEM_NAMED(MK_DEVICE_PHYS + address, bytes, name);
	if (insert_resource(&iomem_resource, resource))
		kfree(resource);
}

/* AML may leave these registers inside a bridge's window. */
static void __init reserve_known(void)
{
	const struct mk_window *window = mk_boot->windows;
	const struct mk_ecam *ecam;

	for (; window + 1 < mk_boot->windows + MK_MAX_WINDOWS && window[1].bytes; window++)
		reserve("RAM, APIC or IOMMU", window->address + window->bytes,
			window[1].address - window->address - window->bytes);
	mk_for_each_ecam(ecam)
		if (ecam->address)
			reserve("PCI ECAM", ecam->address, ecam->bytes);
}

/* After the board's own devices have reserved their addresses. Only AML tells which ones are free. */
static int __init assign_addresses(void)
{
	struct pci_bus *root;

	reserve_known();
	list_for_each_entry(root, &pci_root_buses, node)
		if (root->sysdata)
			pci_assign_unassigned_root_bus_resources(root);
	return 0;
}
fs_initcall_sync(assign_addresses);

static int __init mk_pci_init(void)
{
	messages = mk_msi_domain();
	return request_resource(&iomem_resource, &anywhere);
}
arch_initcall(mk_pci_init);
