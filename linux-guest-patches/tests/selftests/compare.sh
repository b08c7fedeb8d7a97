#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# Runs the self-tests of the file `chosen` without the module, and decoupled in both layouts.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress
traps=/sys/kernel/tracing/events/decouple/decouple_trap

# Runs a command, and prints its results without addresses, PIDs and sizes. mrelease_test doubles its
# size until it wins a race.
results_of() {
	timeout -k 10 300 "$@" </dev/null >output 2>&1
	echo "status $?"
	grep -aE '^(not )?ok |^\[FAIL\]' output | sed -E 's/0x[0-9a-f]+|[0-9]{4,}|[0-9]+MB/N/g'
}

# plain NUMBER THREADS COMMAND...: some results are wrong in an emulator, and are compared all the same.
plain() {
	kept=plain.$1
	shift 2
	results_of "$@" >"$kept"
	grep -qx 'status 0' "$kept" || { grep -qx 'status 1' "$kept" && grep -qE '^(ok |\[OK\])' output; } ||
		! tail output "$kept"
}

# agrees PROGRAM FILE: each result is the one of the plain run, or `differences` names it.
agrees() {
	diff "$2" decoupled >changes && return
	known=$(awk -F '\t' -v name="${1#./}" -v layout="$title" \
		'$1 == name || $1 == layout ": " name { print $2 }' differences)
	tail -n 5 output
	cat changes
	[ -n "$known" ] && [ "$(wc -l <decoupled)" -ge "$(wc -l <"$2")" ] &&
		! sed -n 's/^> //p' changes | grep -vE "$known"
}

# The driver's tracepoint counts the threads that have trapped on a compute core.
decoupled() {
	kept=plain.$1 wanted=$2
	shift 2
	echo hist:keys=common_pid:clear >>$traps/trigger || return
	# --threads needs a program that loads libraries.
	all=$(! ldd "$1" >/dev/null 2>&1 || echo --threads=all)
	results_of env LD_PRELOAD="$PWD/children.so" decouple --now ${all:+"$all"} --policy prefer "$@" >decoupled
	threads=$(awk '/Entries:/ { print $2 }' $traps/hist)
	echo "$threads threads have run on compute cores, and $wanted must"
	agrees "$1" "$kept" && [ "$threads" -ge "$wanted" ]
}

# each TITLE FUNCTION
each() {
	number=0
	while read -r threads program arguments <&3; do
		number=$((number + 1))
		# shellcheck disable=SC2086 # several words
		check "$1: $program${arguments:+ $arguments}" "$2" $number "$threads" "./${program##*/}" $arguments 3<&-
	done 3<chosen
}

# in_layout TITLE PARAMETER...
in_layout() {
	title=$1
	shift
	insmod decouple.ko accept_cpu_flaws=1 "$@" && echo hist:keys=common_pid >$traps/trigger || exit
	each "$title" decoupled
	echo '!hist:keys=common_pid' >$traps/trigger
	check "$title: no thread is left behind" soon 'rmmod decouple'
}

each plain plain
in_layout 'whole cores' keep_ms=600000
in_layout siblings siblings=1 accept_smt_risk=1
plan
