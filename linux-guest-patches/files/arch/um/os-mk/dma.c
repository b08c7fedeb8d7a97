// SPDX-License-Identifier: GPL-2.0
/* DMA between devices. asm/dma-direct.h has the addresses of Linux's memory. */

#include <linux/dma-map-ops.h>
#include <linux/io.h>
#include <linux/moduleparam.h>
#include "os-mk.h"

bool mk_dma_confined __ro_after_init;
#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "mk."
module_param_named(dma_confined, mk_dma_confined, bool, 0);

typedef dma_addr_t map_resource(struct device *dev, phys_addr_t phys, size_t size,
				enum dma_data_direction direction, unsigned long attributes);
map_resource __real_dma_direct_map_resource, __wrap_dma_direct_map_resource;

/* A device knows another one's registers by their machine address. */
dma_addr_t __wrap_dma_direct_map_resource(struct device *dev, phys_addr_t phys, size_t size,
					  enum dma_data_direction direction, unsigned long attributes)
{
	if (mk_dma_confined) {
		dev_warn_once(dev, "DMA to another device needs tacet.iommu=off\n");
		return DMA_MAPPING_ERROR;
	}
	return __real_dma_direct_map_resource(dev, phys & ~MK_DEVICE_PHYS, size, direction, attributes);
}
