#!/bin/busybox sh
# shellcheck shell=sh
# The first process of the test with AMX's tiles. Linux's log is the only way out.
/bin/busybox --install -s /bin
mount -t devtmpfs none /dev
mount -t proc none /proc
mount -t sysfs none /sys
exec </dev/null >/dev/kmsg 2>&1
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
tap_console=/dev/null

{
	for mode in undecoupled decoupled shared moved; do
		check $mode /in-mode $mode /tiles required
	done
	check "the kernel's log is clean" log_is_clean
	plan
} | while read -r line; do echo "<1>result: $line" >/dev/kmsg; done
poweroff -f
