// SPDX-License-Identifier: GPL-2.0
/*
 * Hardware errors that the microkernel has recorded. EDAC counts memory errors, and Linux
 * stops using memory pages that are lost.
 */
#include <linux/bitfield.h>
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/platform_device.h>
#include <linux/smp.h>
#include <asm/mk.h>
#include "edac_mc.h"
#include "os-mk.h"

/* IA32_MCi_STATUS (SDM volume 3, 16.3.2.2) */
#define HAS_ADDRESS	BIT_ULL(58)
#define UNCORRECTED	BIT_ULL(61)
#define COUNT		GENMASK_ULL(52, 38)
/* Error codes of memory controllers (16.9.1), for any channel */
#define IS_MEMORY(status)	(((status) & 0xef80) == 0x80)
/* The error code of a cache that could not write a line back (16.9.3.1) */
#define IS_WRITE_BACK(status)	(((status) & 0xefff) == 0x17a)

static void tell(struct mem_ctl_info *mci, unsigned int core, u64 status, u64 address)
{
	bool lost = status & UNCORRECTED;
	char where[48];

	snprintf(where, sizeof(where), "core %u, status %#llx", core, status);
	if (IS_MEMORY(status) || lost)
		edac_mc_handle_error(lost ? HW_EVENT_ERR_DEFERRED : HW_EVENT_ERR_CORRECTED,
				     mci, FIELD_GET(COUNT, status) ?: 1,
				     PHYS_PFN(address), offset_in_page(address), 0,
				     0, -1, -1, lost ? "lost" : "corrected", where);
	else
		pr_warn_ratelimited("hardware corrected an error: %s\n", where);
	if (lost && (IS_MEMORY(status) || IS_WRITE_BACK(status)) &&
	    status & HAS_ADDRESS && pfn_valid(mk_pfn_at(address)))
		memory_failure_queue(mk_pfn_at(address), 0);
}

struct error {
	u64 status, address;
};

static void take(void *into)
{
	struct error *error = into;

	if (mk_invoke_out(MK_LINUX_CAP_CPU + smp_processor_id(), MK_CPU_ERROR,
			  0, 0, &error->status, &error->address))
		error->status = 0;
}

/*
 * Takes one recorded error from each service core, once a second. Compute cores are not
 * disturbed: every core of a socket sees the socket's memory errors.
 */
static void check(struct mem_ctl_info *mci)
{
	struct error error;
	unsigned int cpu;

	for_each_cpu_and(cpu, &mk_service_cpus, cpu_online_mask)
		if (!smp_call_function_single(cpu, take, &error, true) &&
		    error.status)
			tell(mci, cpu, error.status, error.address);
}

static int __init mk_errors_init(void)
{
	struct edac_mc_layer layer = { .type = EDAC_MC_LAYER_ALL_MEM, .size = 1 };
	struct platform_device *device;
	struct mem_ctl_info *mci;
	int err;

	device = platform_device_register_simple("mk-errors", -1, NULL, 0);
	if (IS_ERR(device))
		return PTR_ERR(device);
	mci = edac_mc_alloc(0, 1, &layer, 0);
	if (!mci) {
		err = -ENOMEM;
		goto out_device;
	}

	mci->pdev = &device->dev;
	mci->mod_name = "mk-errors";
	mci->ctl_name = "Tacet microkernel";
	mci->dev_name = dev_name(&device->dev);
	mci->edac_check = check;
	mci->dimms[0]->nr_pages = get_num_physpages();
	mci->dimms[0]->grain = 64;
	edac_op_state = EDAC_OPSTATE_POLL;
	err = edac_mc_add_mc(mci);
	if (!err)
		return 0;

	edac_mc_free(mci);
out_device:
	platform_device_unregister(device);
	return err;
}
device_initcall(mk_errors_init);
