# SPDX-License-Identifier: GPL-2.0

obj-y := account.o aside.o barrier.o binding.o bound.o call.o choose.o company.o deputy.o keep.o
obj-y += loan.o monitor.o roles.o run.o seat.o turns.o xpmem.o xpmem-memory.o
# From the folder common
obj-y += access.o answers.o borrow.o cell.o channel.o checking.o core.o costs.o epoll.o ioctl.o
obj-y += job.o mapping.o peers.o poll.o priority.o survey.o sysfs.o team.o team-members.o
obj-y += free-address.o log.o peers-survey.o tally.o team-move.o window.o

# define_trace.h includes trace.h again, and must find it.
CFLAGS_account.o := -I$(src)
