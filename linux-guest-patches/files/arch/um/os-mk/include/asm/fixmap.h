/* SPDX-License-Identifier: GPL-2.0 */
/* Only the reader of the firmware's errors asks for a fixed address. It holds a lock meanwhile (acpi.c). */
#ifndef __UM_FIXMAP_H
#define __UM_FIXMAP_H

#include <linux/types.h>

enum fixed_addresses { FIX_APEI_GHES_IRQ, __end_of_fixed_addresses };

extern unsigned long mk_report_page;
void mk_open_report_page(u64 address);

#define __set_fixmap(index, address, prot)	((void)(prot), mk_open_report_page(address))
#define clear_fixmap(index)			do { } while (0)
#define __fix_to_virt(index)			mk_report_page
#define virt_to_fix(address)			FIX_APEI_GHES_IRQ

#endif
