// SPDX-License-Identifier: GPL-2.0
/*
 * DKMS installs this module for a kernel against which the real one does not compile. A failed
 * build would stop the installation of that kernel's package.
 */
#include <linux/module.h>

#define OBSTACLE "the module does not compile for this kernel: see make.log below /var/lib/dkms/decouple, and boot another kernel or update Tacet"

static int __init refuse(void)
{
	pr_err("decouple: not started: " OBSTACLE "\n");
	return -ENODEV;
}
module_init(refuse);

MODULE_INFO(obstacle, OBSTACLE);
MODULE_DESCRIPTION("Tells that this kernel has no compute cores");
MODULE_LICENSE("GPL");
