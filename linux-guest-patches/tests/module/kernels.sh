#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# A short trial of one kernel. The module itself compares its probes with the kernel's BTF.
# shellcheck source=linux-guest-patches/tests/module/busybox.sh
. ./busybox.sh

has_all_functions() { ls /sys/kernel/btf/vmlinux && ! dmesg | grep 'no kprobe on'; }

check 'the module starts' insmod decouple.ko
check 'each function is there, with the expected arguments' has_all_functions
check 'a thread runs on a compute core, and loses its pages there' ./flush-test
check 'the log has no complaint' log_is_clean
echo status 0
