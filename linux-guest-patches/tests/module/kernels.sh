#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# A short trial of one kernel. The module itself compares its probes with the kernel's BTF.
# shellcheck source=linux-guest-patches/tests/module/busybox.sh
. ./busybox.sh

# The kernel with KASAN is built without BTF, so its arguments are not checked.
has_all_functions() { { uname -r | grep -e -debug || ls /sys/kernel/btf/vmlinux; } && ! dmesg | grep 'cannot hook or call'; }

# try_layout NAME OPTIONS...: each layout probes functions of its own.
try_layout() {
	layout=$1
	shift
	check "$layout: the module starts" insmod decouple.ko "$@"
	check "$layout: each function is there, with the expected arguments" has_all_functions
	check "$layout: a thread runs on a compute core, and loses its pages there" ./flush-test
	check "$layout: the module leaves" timeout 60 sh -c 'until rmmod decouple; do sleep 1; done'
}

try_layout 'whole cores' cores=1-2
try_layout siblings siblings=1 accept_smt_risk=1
check 'the log has no complaint' log_is_clean
plan
echo status 0
