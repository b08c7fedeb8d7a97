# SPDX-License-Identifier: GPL-2.0
# Modules that make stray accesses, for the tests of the guard. edu.c is a link to the port's.

obj-m := stray.o edu.o
