# SPDX-License-Identifier: GPL-2.0
# Functions of the scripts that run on machines that have only BusyBox.
driver=/sys/kernel/decouple

# check NAME COMMAND...
check() {
	name=$1
	shift
	if ("$@") >/said 2>&1; then
		echo "ok $name"
	else
		tail -n 10 /said
		echo "not ok $name"
	fi
}

# is_refused WORDS OPTIONS...: the module does not start, and the log has these words.
is_refused() {
	words=$1
	shift
	! insmod decouple.ko "$@" && [ ! -e $driver ] && dmesg | grep "decouple: .*$words"
}

log_is_clean() { ! dmesg | grep -E -A 9 -m 1 'BUG|WARNING.*decouple|Oops|stall'; }
