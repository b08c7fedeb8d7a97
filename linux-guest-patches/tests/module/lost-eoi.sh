#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# The machine has loaded deaf.ko, and then the workaround for QEMU.
# shellcheck source=linux-guest-patches/tests/module/busybox.sh
. ./busybox.sh

is_logged() { dmesg | grep 'QEMU has lost an EOI on CPU 1'; }

check 'the timer of the CPU works again' taskset -c 0 timeout 60 taskset -c 1 sleep 0.1
check 'the log names the CPU' is_logged
check 'the log has no complaint' log_is_clean
plan
echo status 0
