/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The symbols of start.S.
 */
#ifndef __DECOUPLE_START_H
#define __DECOUPLE_START_H

/* The page in which a core starts. Linux reserves the first MiB, and uses few of its pages. */
#define LAUNCH_PAGE	0x8000

#ifndef __ASSEMBLY__
extern const char microkernel[], microkernel_end[];
extern const char launch_page[], launch_page_end[];
extern const char launch_cr4[], launch_cr3[], launch_boot[], launch_entry[];
#endif

#endif /* __DECOUPLE_START_H */
