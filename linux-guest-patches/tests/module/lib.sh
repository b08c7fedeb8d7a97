# SPDX-License-Identifier: GPL-2.0
# Functions of the scripts that test the module on Debian.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
cpus=/sys/devices/system/cpu
driver=/sys/kernel/decouple
# If the module was loaded with its guard, it always is.
guarded=$(grep -o 'guarded=1' /proc/cmdline)

on() { tacet on --module decouple.ko --accept-cpu-flaws ${guarded:+--guarded} "$@"; }
online() { [ "$(cat $cpus/online)" = "$1" ]; }
runs_on() { [ "$(cat "$driver/core$1/pid")" != 0 ]; }

# Starts a process that computes on a core. It ends with `kill $spinner`.
spin_on() {
	decouple -c "$1" sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1 &
	spinner=$!
	# A core names its process before Linux has left the CPU.
	soon "grep -qx running $driver/core$1/state"
}

start_auditd() {
	tar -xf audit.tar -C / --keep-directory-symlink && auditd &&
		soon "auditctl -s | grep -q '^pid [1-9]'"
}
