// SPDX-License-Identifier: GPL-2.0
/*
 * QEMU's device for teaching (docs/specs/edu.rst in QEMU) copies between its own buffer and
 * any machine address. So a user who may load modules can write to memory outside of Linux,
 * unless an IOMMU prevents it. This module tests whether one does.
 *
 *   insmod edu.ko address=0x100000 value=0x12345678
 *   cat /sys/module/edu/parameters/found
 */
#include <linux/delay.h>
#include <linux/dma-mapping.h>
#include <linux/io-64-nonatomic-lo-hi.h>
#include <linux/module.h>
#include <linux/pci.h>

/* This register gives the complement of what was written. */
#define EDU_LIVENESS	0x04
#define EDU_DMA_FROM	0x80
#define EDU_DMA_TO	0x88
#define EDU_DMA_BYTES	0x90
#define EDU_DMA_COMMAND	0x98
#define EDU_START	1
#define EDU_TO_MEMORY	2
#define EDU_BUFFER	0x40000

static unsigned long address;
module_param(address, ulong, 0444);
MODULE_PARM_DESC(address, "Machine address that the device writes to");

static bool peer;
module_param(peer, bool, 0444);
MODULE_PARM_DESC(peer, "It writes to a register of a second such device instead");

static unsigned int value;
module_param(value, uint, 0444);
MODULE_PARM_DESC(value, "What it writes there");

static unsigned int found;
module_param(found, uint, 0444);
MODULE_PARM_DESC(found, "What it then reads there");

static int copy(void __iomem *regs, u64 from, u64 to, u64 command)
{
	int tries;

	writeq(from, regs + EDU_DMA_FROM);
	writeq(to, regs + EDU_DMA_TO);
	writeq(sizeof(value), regs + EDU_DMA_BYTES);
	writeq(command | EDU_START, regs + EDU_DMA_COMMAND);
	for (tries = 0; tries < 1000; tries++) {
		if (!(readq(regs + EDU_DMA_COMMAND) & EDU_START))
			return 0;
		msleep(20);
	}
	return -ETIMEDOUT;
}

static int read_memory(void __iomem *regs, u64 from)
{
	return copy(regs, from, EDU_BUFFER, 0);
}

static int write_memory(void __iomem *regs, u64 to)
{
	return copy(regs, EDU_BUFFER, to, EDU_TO_MEMORY);
}

/*
 * Has the device copy @words[0] to @target, and then @target to @words[1]. In between the
 * device reads @words[2], which overwrites its buffer. So if the read of @target is refused,
 * the old value in the buffer does not look like success.
 */
static int reach(void __iomem *regs, dma_addr_t words, u64 target)
{
	int err;

	err = read_memory(regs, words);
	if (!err)
		err = write_memory(regs, target);
	if (!err)
		err = read_memory(regs, words + 2 * sizeof(value));
	if (!err)
		err = read_memory(regs, target);
	if (!err)
		err = write_memory(regs, words + sizeof(value));
	return err;
}

static int __init find_peer(struct pci_dev *pdev)
{
	struct pci_dev *other = pci_get_device(pdev->vendor, pdev->device, pci_dev_get(pdev));

	if (!other)
		return -ENODEV;
	address = dma_map_resource(&pdev->dev, pci_resource_start(other, 0) + EDU_LIVENESS,
				   sizeof(value), DMA_BIDIRECTIONAL, 0);
	pci_dev_put(other);
	return dma_mapping_error(&pdev->dev, address) ? -EOPNOTSUPP : 0;
}

static int __init use(struct pci_dev *pdev, void __iomem *regs)
{
	dma_addr_t place;
	u32 *words;
	int err;

	err = dma_set_mask_and_coherent(&pdev->dev, DMA_BIT_MASK(64));
	if (!err && peer)
		err = find_peer(pdev);
	if (err)
		return err;

	words = dma_alloc_coherent(&pdev->dev, PAGE_SIZE, &place, GFP_KERNEL);
	if (!words)
		return -ENOMEM;

	/* First check that the device works: it must reach Linux's own memory. */
	words[0] = value;
	words[2] = ~value;
	err = reach(regs, place, place + 3 * sizeof(value));
	if (!err && (words[1] != value || words[3] != value))
		err = -EIO;
	if (!err)
		err = reach(regs, place, address);
	found = words[1];
	dma_free_coherent(&pdev->dev, PAGE_SIZE, words, place);
	return err;
}

static int __init edu_init(void)
{
	struct pci_dev *pdev = pci_get_device(0x1234, 0x11e8, NULL);
	void __iomem *regs;
	int err;

	if (!pdev)
		return -ENODEV;

	err = pci_enable_device(pdev);
	if (err)
		goto out;

	pci_set_master(pdev);
	regs = pci_iomap(pdev, 0, 0);
	err = regs ? use(pdev, regs) : -ENOMEM;
	if (regs)
		pci_iounmap(pdev, regs);
	pci_disable_device(pdev);
out:
	pci_dev_put(pdev);
	return err;
}
module_init(edu_init);

static void __exit edu_exit(void)
{
}
module_exit(edu_exit);

MODULE_DESCRIPTION("DMA to any address by QEMU's educational device");
MODULE_LICENSE("GPL");
