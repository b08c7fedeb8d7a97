# SPDX-License-Identifier: GPL-2.0
# For the emulated machines of mk. No package installs this module.

obj-m := stale.o

ifneq ($(wildcard $(srctree)/arch/x86/include/asm/cpuid/api.h),)
ccflags-y += -DHAS_CPUID_API
endif
