// SPDX-License-Identifier: GPL-2.0
/*
 * Devices that programs drive (VFIO). The root task controls the IOMMU, and Linux tells it
 * which memory such a device may access. All other devices may access all of Linux's memory.
 */
#include <linux/init.h>
#include <linux/iommu.h>
#include <linux/maple_tree.h>
#include <linux/moduleparam.h>
#include <linux/pci.h>
#include <linux/sizes.h>
#include <linux/slab.h>
#include <asm/mk.h>
#include "os-mk.h"

/*
 * Numbers of the root task's domains: 0 is all of Linux's memory, 1 stays empty (`blocked`), and
 * FIRST to DOMAINS are for programs.
 */
#define DOMAINS		32
#define FIRST		2
/* The addresses that devices write to for an interrupt (SDM volume 3, 11.11) */
#define MSI_START	0xfee00000
#define MSI_BYTES	SZ_1M
/* The addresses that AMD's IOMMUs reserve for other messages (48882, revision 3.10, 2.1.2) */
#define HT_START	0xfd00000000
#define HT_BYTES	(3ULL << 32)
/* Page frame numbers have so many bits. */
#define PFN_MASK	GENMASK_ULL(51, 0)

struct mk_domain {
	struct iommu_domain domain;
	unsigned int number;
	/* For each mapped address: frame number minus page number, modulo PFN_MASK + 1 */
	struct maple_tree ahead;
};

static struct mk_domain *to_mk(struct iommu_domain *domain)
{
	return container_of(domain, struct mk_domain, domain);
}

/* Width of the addresses that programs can choose, in bits. 0: there is no IOMMU. */
static unsigned int bits;
#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "mk."
module_param_named(dma_bits, bits, uint, 0);

static DECLARE_BITMAP(numbers, DOMAINS + 1);
static struct iommu_device unit;

static int tell_root(u64 label, u64 w0, u64 w1, u64 w2, u64 w3)
{
	return mk_errno(mk_ask_root(label, w0, w1, w2, w3));
}

/*
 * Each PCI segment has its own busses and IOMMUs, but the root task has one table for all
 * segments. So a device can be lent only if no other segment has a device of the same number.
 */
static bool is_unique(struct pci_dev *pdev, u16 id)
{
	unsigned int i;

	for (i = 0; i < MK_MAX_ECAMS && mk_boot->ecams[i].bytes; i++) {
		int segment = mk_boot->ecams[i].segment;
		struct pci_dev *other = NULL;

		if (segment != pci_domain_nr(pdev->bus))
			other = pci_get_domain_bus_and_slot(segment,
						PCI_BUS_NUM(id), id & 0xff);
		if (other) {
			pci_err(pdev, "cannot be a program's: %s has the same number in another segment\n",
				pci_name(other));
			pci_dev_put(other);
			return false;
		}
	}
	return true;
}

static int lend(struct pci_dev *pdev, u16 alias, void *domain)
{
	unsigned int number = *(unsigned int *)domain;

	if (number && !is_unique(pdev, alias))
		return -EBUSY;
	return tell_root(MK_ROOT_DMA_LEND, alias, number, 0, 0);
}

static int mk_iommu_attach(struct iommu_domain *domain, struct device *dev)
{
	return pci_for_each_dma_alias(to_pci_dev(dev), lend, &to_mk(domain)->number);
}

static int mk_iommu_map(struct iommu_domain *domain, unsigned long iova,
			phys_addr_t paddr, size_t pgsize, size_t pgcount,
			int prot, gfp_t gfp, size_t *mapped)
{
	struct mk_domain *own = to_mk(domain);
	size_t size = pgsize * pgcount;
	void *ahead = xa_mk_value((PHYS_PFN(paddr) - PHYS_PFN(iova)) & PFN_MASK);
	int err;

	if (!(prot & IOMMU_READ))
		return -EINVAL;
	err = mtree_store_range(&own->ahead, iova, iova + size - 1, ahead, gfp);
	if (err)
		return err;
	err = tell_root(MK_ROOT_DMA_MAP, own->number, iova, paddr,
			size | (prot & IOMMU_WRITE ? MK_DMA_WRITE : 0));
	if (err) {
		tell_root(MK_ROOT_DMA_UNMAP, own->number, iova, 0, size);
		mtree_store_range(&own->ahead, iova, iova + size - 1, NULL, gfp);
		return err;
	}
	*mapped = size;
	return 0;
}

static size_t mk_iommu_unmap(struct iommu_domain *domain, unsigned long iova,
			     size_t pgsize, size_t pgcount,
			     struct iommu_iotlb_gather *gather)
{
	struct mk_domain *own = to_mk(domain);
	size_t size = pgsize * pgcount;

	if (tell_root(MK_ROOT_DMA_UNMAP, own->number, iova, 0, size))
		return 0;
	mtree_store_range(&own->ahead, iova, iova + size - 1, NULL,
			  GFP_KERNEL | __GFP_NOFAIL);
	return size;
}

static phys_addr_t mk_iommu_find(struct iommu_domain *domain, dma_addr_t iova)
{
	void *ahead = mtree_load(&to_mk(domain)->ahead, iova);

	if (!ahead)
		return 0;
	return PFN_PHYS((PHYS_PFN(iova) + xa_to_value(ahead)) & PFN_MASK) |
	       offset_in_page(iova);
}

static void mk_iommu_free(struct iommu_domain *domain)
{
	struct mk_domain *own = to_mk(domain);

	/* If that fails, devices may still access the memory: do not use the number again. */
	if (!tell_root(MK_ROOT_DMA_END, own->number, 0, 0, 0))
		clear_bit(own->number, numbers);
	mtree_destroy(&own->ahead);
	kfree(own);
}

static struct iommu_domain *mk_iommu_alloc(struct device *dev)
{
	struct mk_domain *own = kzalloc(sizeof(*own), GFP_KERNEL);

	if (!own)
		return NULL;
	do {
		own->number = find_next_zero_bit(numbers, DOMAINS + 1, FIRST);
		if (own->number > DOMAINS) {
			kfree(own);
			return NULL;
		}
	} while (test_and_set_bit(own->number, numbers));

	mt_init(&own->ahead);
	own->domain.pgsize_bitmap = SZ_4K | SZ_2M | SZ_1G;
	own->domain.geometry.aperture_end = (1ULL << bits) - 1;
	own->domain.geometry.force_aperture = true;
	return &own->domain;
}

static struct iommu_device *mk_iommu_probe(struct device *dev)
{
	return dev_is_pci(dev) ? &unit : ERR_PTR(-ENODEV);
}

static int mk_iommu_usual(struct device *dev)
{
	return IOMMU_DOMAIN_IDENTITY;
}

static void reserve(struct list_head *list, u64 start, u64 size,
		    enum iommu_resv_type type)
{
	struct iommu_resv_region *region;

	region = iommu_alloc_resv_region(start, size, 0, type, GFP_KERNEL);
	if (region)
		list_add_tail(&region->list, list);
}

static void mk_iommu_reserved(struct device *dev, struct list_head *list)
{
	reserve(list, MSI_START, MSI_BYTES, IOMMU_RESV_MSI);
	reserve(list, HT_START, HT_BYTES, IOMMU_RESV_RESERVED);
}

/* DMA through the IOMMUs is coherent with the cores' caches. */
static bool mk_iommu_capable(struct device *dev, enum iommu_cap cap)
{
	return cap == IOMMU_CAP_CACHE_COHERENCY;
}

static const struct iommu_domain_ops fixed_ops = {
	.attach_dev	= mk_iommu_attach,
};

static struct mk_domain usual = {
	.domain	= { .type = IOMMU_DOMAIN_IDENTITY, .ops = &fixed_ops },
};

static struct mk_domain blocked = {
	.domain	= { .type = IOMMU_DOMAIN_BLOCKED, .ops = &fixed_ops },
	.number	= 1,
};

static const struct iommu_ops mk_iommu_ops = {
	.capable		= mk_iommu_capable,
	.identity_domain	= &usual.domain,
	.release_domain		= &usual.domain,
	.blocked_domain		= &blocked.domain,
	.domain_alloc_paging	= mk_iommu_alloc,
	.probe_device		= mk_iommu_probe,
	.device_group		= pci_device_group,
	.def_domain_type	= mk_iommu_usual,
	.get_resv_regions	= mk_iommu_reserved,
	.default_domain_ops	= &(const struct iommu_domain_ops) {
		.attach_dev	= mk_iommu_attach,
		.map_pages	= mk_iommu_map,
		.unmap_pages	= mk_iommu_unmap,
		.iova_to_phys	= mk_iommu_find,
		.free		= mk_iommu_free,
	},
};

/*
 * Requests ACS, which isolates devices behind the same port from each other. This must be done
 * before the devices are found.
 */
static int __init mk_iommu_early(void)
{
	if (bits)
		pci_request_acs();
	return 0;
}
arch_initcall(mk_iommu_early);

static int __init mk_iommu_init(void)
{
	int err;

	if (!bits)
		return 0;
	err = iommu_device_sysfs_add(&unit, NULL, NULL, "mk");
	if (!err)
		err = iommu_device_register(&unit, &mk_iommu_ops, NULL);
	return err;
}
/* After the devices are found (pci.c), and before their drivers start. */
subsys_initcall_sync(mk_iommu_init);
