# SPDX-License-Identifier: GPL-2.0
# Modules that tests load. stray.c and edu.c (also for the guest Linux) make stray accesses.
# speeds.c is a model of cpufreq's drivers, and precise.c of a counter. deaf.c imitates a bug of QEMU.
# skylake.c claims a feature of the processor. rival.c takes a function that the module hooks.

obj-m := stray.o edu.o speeds.o deaf.o precise.o rateless.o skylake.o rival.o

ifeq ($(shell grep -w rdmsrq $(srctree)/arch/x86/include/asm/msr.h),)
ccflags-y += -DLACKS_RDMSRQ
endif
