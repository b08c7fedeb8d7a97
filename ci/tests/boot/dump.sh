#!/bin/sh
# The boot after crash.sh: dump.sh FUNCTION
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

cd /var/crash/* || exit
check "the dump has Linux's log" grep 'the last words' dmesg.*
check "gdb finds $1" prints "$1" gdb -batch -ex 'thread apply all backtrace' vmlinux vmcore.*
plan
