/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The pages of decoupled processes: flushes, reclaim and zeroing.
 */
#ifndef __DECOUPLE_MEMORY_H
#define __DECOUPLE_MEMORY_H

#include "decouple.h"

/* flush.c */
struct mmu_notifier *decouple_watch(struct mm_struct *mm);
u32 decouple_pcid(struct mmu_notifier *notifier);
void decouple_flush_exit(void);

/* blind.c */
void decouple_blind_windows(void);

/* broadcast.c */
void decouple_broadcast_init(void);
void decouple_broadcast(u32 pcid, unsigned long start, unsigned long end);

/* wipe.c */
void decouple_wipe_init(void);

/* merge.c */
void decouple_merge_later(struct decouple_seat *seat, struct vm_area_struct *vma,
			  unsigned long address);
void decouple_merge_now(struct decouple_seat *seat);

/* keep.c */
void decouple_keep_pages(void);
void decouple_put_off_scans(struct decouple_seat *seat);
void decouple_compaction_begins(void *data);
void decouple_compaction_ends(void *data);

#endif /* __DECOUPLE_MEMORY_H */
