/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Functions of a newer Linux, for the files that the module shares with the port.
 */
#ifndef __DECOUPLE_OLDER_H
#define __DECOUPLE_OLDER_H

#include <linux/mm.h>
#include <linux/version.h>

#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 3, 0)
static inline void vm_flags_set(struct vm_area_struct *vma, vm_flags_t flags)
{
	vma->vm_flags |= flags;
}
#endif

#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 5, 0)
#define pin_user_pages_remote(mm, address, count, flags, pages, locked) \
	pin_user_pages_remote(mm, address, count, flags, pages, NULL, locked)
#endif

#endif /* __DECOUPLE_OLDER_H */
