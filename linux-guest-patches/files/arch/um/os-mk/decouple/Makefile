# SPDX-License-Identifier: GPL-2.0

obj-y := core.o seat.o turns.o cpus.o run.o account.o barrier.o local.o local-page.o mask.o ioctl.o sysfs.o unmap.o window.o
obj-y += cell.o channel.o keep.o mapping.o place.o sample.o xpmem.o xpmem-memory.o
obj-y += answers.o borrow.o checking.o job.o monitor.o offer.o peers.o poll.o
obj-y += access.o priority.o

# define_trace.h includes trace.h again, and must find it.
CFLAGS_account.o := -I$(src)
