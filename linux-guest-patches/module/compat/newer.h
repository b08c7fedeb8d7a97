/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Functions that Linux 7.3 has moved, or no longer has for modules.
 */
#ifndef __DECOUPLE_NEWER_H
#define __DECOUPLE_NEWER_H

#include <asm/processor.h>
#ifdef HAS_CPUID_API
#include <asm/cpuid/api.h>
#endif

/* Linux still exports this function, but declares it in a private header. */
struct sock;
struct sock *unix_peer_get(struct sock *socket);

#if defined(CONFIG_X86_DEBUG_FPU) && !defined(LACKS_X86_TASK_FPU)
/* With this option Linux has a function in the place of its macro, and does not export it. */
#define x86_task_fpu(task)	((struct fpu *)((task) + 1))
#endif

#endif /* __DECOUPLE_NEWER_H */
