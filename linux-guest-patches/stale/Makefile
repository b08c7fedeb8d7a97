# SPDX-License-Identifier: GPL-2.0
# For the emulated machines of mk. No package installs this module.

obj-m := stale.o
