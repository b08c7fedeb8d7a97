/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_MK_ACENV_H
#define __UM_MK_ACENV_H

#include <linux/types.h>

/* The lock that AML shares with the firmware's own code (acpi.c). */
bool mk_take_firmware_lock(u32 *lock);
bool mk_drop_firmware_lock(u32 *lock);

#define ACPI_ACQUIRE_GLOBAL_LOCK(facs, has_it)	((has_it) = mk_take_firmware_lock(&(facs)->global_lock))
#define ACPI_RELEASE_GLOBAL_LOCK(facs, waits)	((waits) = mk_drop_firmware_lock(&(facs)->global_lock))

#endif
