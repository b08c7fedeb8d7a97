# SPDX-License-Identifier: GPL-2.0
# Modules that tests load. stray.c and edu.c (a link to the port's) make stray accesses.

obj-m := stray.o edu.o
