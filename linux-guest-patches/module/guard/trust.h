/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The guard and the level of trust, for the other folders. guard.h is for the guard's own files.
 */
#ifndef __DECOUPLE_TRUST_H
#define __DECOUPLE_TRUST_H

#include "decouple.h"

/* trust.c */
int decouple_trust_init(void);

/* guard.c */
int decouple_guard_init(void);
int decouple_guard_launch(void);
void decouple_guard_withdraw(void);
bool decouple_is_guarded(void);
bool decouple_guard_broadcast(u32 pcid, u64 address, u32 pages);

#endif /* __DECOUPLE_TRUST_H */
