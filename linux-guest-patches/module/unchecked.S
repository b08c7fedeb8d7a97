/* SPDX-License-Identifier: GPL-2.0 */
/*
 * For enter.S and guard/enter.S. objtool cannot follow code that changes stacks, and Linux never
 * unwinds through that code.
 */
#include <linux/linkage.h>
#include <linux/objtool.h>

#define END_UNCHECKED(name)	SYM_FUNC_END(name); STACK_FRAME_NON_STANDARD name
