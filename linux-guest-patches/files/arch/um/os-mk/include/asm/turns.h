/* SPDX-License-Identifier: GPL-2.0 */
/* Threads that share a core, and sleep only because another one has the turn: for patch 0009. */
#ifndef __UM_MK_TURNS_H
#define __UM_MK_TURNS_H

#include <linux/types.h>

struct task_struct;

bool arch_awaits_turn(struct task_struct *task);
unsigned int arch_nr_awaiting_turn(unsigned int cpu);

#endif
