// SPDX-License-Identifier: GPL-2.0
/*
 * The level of trust: how well the memory of compute cores is kept from Linux. The administrator
 * asks for a level, and the module does not start with a lower one.
 */
#include <linux/dma-map-ops.h>
#include <linux/iommu.h>
#ifdef HAS_DMA_IOMMU
#include <linux/iommu-dma.h>
#endif
#include <linux/module.h>
#include <linux/pci.h>
#include "core/own.h"
#include "trust.h"

static bool guarded;
module_param(guarded, bool, 0444);
MODULE_PARM_DESC(guarded, "hide the memory of compute cores from Linux, by SVM or VMX (default: no)");

static bool iommu;
module_param(iommu, bool, 0444);
MODULE_PARM_DESC(iommu, "guarded, and refuse to start unless an IOMMU confines all devices (default: no)");

/* True if the device reaches only the pages that its driver maps for it. */
static bool is_translated(struct device *device)
{
#ifdef HAS_DMA_IOMMU
	return use_dma_iommu(device);
#else
	return device_iommu_mapped(device) && get_dma_ops(device);
#endif
}

/* The first PCI device that could write to any address, with a reference; or NULL. */
static struct pci_dev *unconfined_device(void)
{
	struct pci_dev *device = NULL;

	for_each_pci_dev(device) {
		u32 class = device->class >> 8;
		/* Bridges pass on the accesses of other devices, and an IOMMU is not behind itself. */
		bool passes_on = class >> 8 == PCI_BASE_CLASS_BRIDGE || class == 0x0806;

		if (!passes_on && !is_translated(&device->dev))
			break;
	}
	return device;
}

/* Linux can change this at any time, so it is not remembered. */
bool decouple_dma_confined(void)
{
	struct pci_dev *device;

	if (!decouple_is_guarded())
		return false;
	device = unconfined_device();
	pci_dev_put(device);
	return !device;
}

const char *decouple_trust(void)
{
	if (!decouple_is_guarded())
		return "open";
	return decouple_dma_confined() ? "guarded, devices too" : "guarded";
}

/**
 * decouple_trust_init() - reach the level that was asked for
 *
 * Return: 0, or a negative error. Then the log has the reason.
 */
int decouple_trust_init(void)
{
	struct pci_dev *device = iommu ? unconfined_device() : NULL;

	if (device) {
		pr_err("decouple: not started: no IOMMU confines the device %s: boot with intel_iommu=on iommu.passthrough=0\n",
		       pci_name(device));
		pci_dev_put(device);
		return -ENODEV;
	}
	guarded |= iommu;
	return guarded ? decouple_guard_init() : 0;
}
