#!/bin/sh
# Crashes Linux beside a decoupled program: crash.sh COMMAND. mk fails the test if this script ends.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

decouple -c 2 sh -c 'while :; do :; done' &
soon grep -qx $! /sys/kernel/decouple/core2/tid && log_is_clean >/dev/hvc0 || exit
echo 'the last words' >/dev/kmsg
sync
eval "$1"
sleep 1000
