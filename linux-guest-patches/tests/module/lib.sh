# SPDX-License-Identifier: GPL-2.0
# Functions of life.sh, hardware.sh and speed.sh. Each check appends a line to the file $results.
cpus=/sys/devices/system/cpu
driver=/sys/kernel/decouple
# If the module was loaded with its guard, it always is.
guarded=$(grep -o 'guarded=1' /proc/cmdline)

# check NAME COMMAND...: the command has the console as descriptor 4.
check() {
	name=$1
	shift
	# If the machine stands still, its console tells in which check.
	echo "check: $name"
	if ("$@") >/tmp/said 2>&1; then
		echo "ok $name"
	else
		tail -n 10 /tmp/said
		echo "not ok $name"
	fi 4>&1 >>"$results"
}

# Repeats a shell command until it succeeds, for a minute at most.
soon() {
	for _ in $(seq 300); do
		eval "$1" && return
		sleep 0.2
	done
	echo "did not become true: $1"
	false
}

on() { tacet on --module decouple.ko ${guarded:+--guarded} "$@"; }
online() { [ "$(cat $cpus/online)" = "$1" ]; }
runs_on() { [ "$(cat "$driver/core$1/pid")" != 0 ]; }
# The warning of RETBleed is about the emulated processor.
log_is_clean() { ! dmesg | grep -v 'RETBleed: ' | grep -E -A 9 -m 1 'BUG|WARNING|Oops|stall'; }

# Starts a process that computes on a core. It ends with `kill $spinner`.
spin_on() {
	decouple -c "$1" sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1 &
	spinner=$!
	soon "runs_on $1"
}
