/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * For a program whose steps `mk bench apps --meter` shall time: FWQ_STEP() at the end of each, in one thread of each process. Elsewhere it does
 * nothing, and nothing needs to be linked.
 */
#ifndef FWQ_H
#define FWQ_H

#ifdef __cplusplus
extern "C"
#endif
void fwq_step(void) __attribute__((weak));

#define FWQ_STEP() do { if (fwq_step) fwq_step(); } while (0)

#endif
