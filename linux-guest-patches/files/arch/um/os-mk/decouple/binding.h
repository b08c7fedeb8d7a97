/* SPDX-License-Identifier: GPL-2.0 */
/* The linker puts each __wrap function around Linux's own (Makefile.arch). */
#ifndef __DECOUPLE_BINDING_H
#define __DECOUPLE_BINDING_H

#include <linux/syscalls.h>

long __real_sys_sched_setaffinity(pid_t tid, unsigned int size, unsigned long __user *mask);
long __wrap_sys_sched_setaffinity(pid_t tid, unsigned int size, unsigned long __user *mask);
long __real_sys_sched_getaffinity(pid_t tid, unsigned int size, unsigned long __user *mask);
long __wrap_sys_sched_getaffinity(pid_t tid, unsigned int size, unsigned long __user *mask);
long __real_sys_sched_setscheduler(pid_t tid, int policy, struct sched_param __user *parameters);
long __wrap_sys_sched_setscheduler(pid_t tid, int policy, struct sched_param __user *parameters);
long __real_sys_sched_setattr(pid_t tid, struct sched_attr __user *attributes, unsigned int flags);
long __wrap_sys_sched_setattr(pid_t tid, struct sched_attr __user *attributes, unsigned int flags);

#endif
