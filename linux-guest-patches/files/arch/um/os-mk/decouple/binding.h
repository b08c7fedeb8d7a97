/* SPDX-License-Identifier: GPL-2.0 */
/* The linker puts each __wrap function of binding.c around Linux's own (Makefile.arch). */
#ifndef __DECOUPLE_BINDING_H
#define __DECOUPLE_BINDING_H

#include <linux/syscalls.h>

typeof(sys_sched_setaffinity) __real_sys_sched_setaffinity, __wrap_sys_sched_setaffinity;
typeof(sys_sched_getaffinity) __real_sys_sched_getaffinity, __wrap_sys_sched_getaffinity;
typeof(sys_sched_setscheduler) __real_sys_sched_setscheduler, __wrap_sys_sched_setscheduler;
typeof(sys_sched_setattr) __real_sys_sched_setattr, __wrap_sys_sched_setattr;

#endif
