#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# The module on a processor with INVLPGB. The folder has decouple.ko and flush-test. With the
# argument "linux-too" Linux itself uses the instruction.
. ./busybox.sh

# flushes TITLE WAY OPTION...: runs flush-test under a module with these options.
flushes() {
	title=$1 way=$2
	shift 2
	check "$title: the module starts" insmod decouple.ko "$@"
	./flush-test "$way" >flushed
	sed "s/ok [0-9]* -/ok $title:/" flushed
	check "$title: flush-test has reached its end" grep '^1\.\.' flushed
	check "$title: the module ends" rmmod decouple
}

flushes open silent
check 'the log tells the way' eval 'dmesg | grep "decouple: .* by INVLPGB"'
flushes 'switched off' interrupts broadcast=0
if [ "${1-}" = linux-too ]; then
	check 'the guard is refused' is_refused 'boot with tlbi=ipi' guarded=1
else
	flushes guarded silent guarded=1
fi
check 'the log has no complaint' log_is_clean
plan
echo status 0
