/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __DECOUPLE_WARNINGS_H
#define __DECOUPLE_WARNINGS_H

#include <linux/compiler.h>
#include <linux/once_lite.h>

__printf(1, 2) void decouple_warn(const char *format, ...);
#define decouple_warn_once(...) DO_ONCE_LITE(decouple_warn, __VA_ARGS__)

#endif
