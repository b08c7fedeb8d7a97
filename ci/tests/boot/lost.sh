#!/bin/sh
# A program loses memory on Linux's own core and then decoupled, while another decoupled program computes.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

# The program asks mk for the error on the console.
loses() { "$@" >/dev/hvc0; }

decouple -c 2 sh -c 'while [ ! -e /run/over ]; do :; done' &
check 'a program loses its own page' loses ./lost-memory
check "a program loses a file's page" loses ./lost-memory /usr/share/common-licenses/GPL-2
for number in 1 2 3; do
	check "the decoupled program $number loses its page" loses decouple -c 1 ./lost-memory
done
check 'Linux counts five pages' grep '^HardwareCorrupted: *20 kB$' /proc/meminfo
check 'no program gets that core any more' eval '! decouple -c 1 true'
touch /run/over
wait $!
check 'the other program has computed on' test $? = 0
plan
