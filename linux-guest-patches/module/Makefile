# SPDX-License-Identifier: GPL-2.0
# The driver as a module for a distribution's kernel:
#
#   make -C /lib/modules/VERSION/build M=$PWD modules
#
# cell.c, core.c, ioctl.c, sysfs.c and decouple.h are links to the port's.

obj-m := decouple.o
decouple-y := main.o core.o ioctl.o sysfs.o seat.o thread.o run.o answer.o account.o flush.o keep.o \
	      cell.o channel.o hidden.o launch.o pool.o power.o resident.o enter.o

ccflags-y := -I$(src)/include
# Before Linux 6.6 this notifier was called invalidate_range.
ifeq ($(shell grep arch_invalidate_secondary_tlbs $(srctree)/include/linux/mmu_notifier.h),)
ccflags-y += -Darch_invalidate_secondary_tlbs=invalidate_range
endif

# This code runs on compute cores, without Linux's per-CPU data: no stack protector,
# no tracing.
CFLAGS_resident.o := -fno-stack-protector
CFLAGS_REMOVE_resident.o := $(CC_FLAGS_FTRACE)
