#!/bin/busybox sh
# shellcheck shell=sh
# The first process of a machine with only BusyBox. The kernel hands the tests' argument on from its command line.
/bin/busybox --install -s /bin
mount -t devtmpfs none /dev
mount -t proc none /proc
mount -t sysfs none /sys
echo 'the results follow'
[ ! -e deaf.ko ] || insmod deaf.ko
insmod stale.ko && sh tests.sh "$@"
echo 'the run has ended'
poweroff -f
