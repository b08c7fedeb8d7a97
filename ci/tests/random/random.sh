#!/bin/bash
# The job of `mk test random`: random.sh PROGRAMS CALLS SEED PATTERN-OF-THE-TESTS
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
# shellcheck source=mk/emulator/guest/systems.sh
. ./systems.sh
set -o pipefail
announce=progress
count=$1 calls=$2 seed=$3 ONLY=$4
checking=/sys/module/decouple/parameters/check_local

# mk prints the report, which has the counts and each failed program. The console has them if the machine ends early.
reported() { "$@" 2>&1 | sed -u "s/^/$layout: /" | tee -a results/report /dev/console; }

checks_agree() {
	awk '{ printf "%s: %d checked, %d different\n", $1, $2, $3; all += $2; wrong += $3 } END { exit wrong || !all }' \
		/sys/kernel/decouple/local_checks
}

# The first half of the programs gets the core's answers. In the second half Linux checks each of them. The module of an
# earlier release has no such mode.
programs() {
	local status=0
	reported ./programs $((count / 2)) "$first" || status=1
	[ ! -e $checking ] || echo 1 >$checking
	reported ./programs $((count - count / 2)) $((first + count / 2)) || status=1
	[ ! -e $checking ] || reported checks_agree || status=1
	return $status
}

# in_layout TITLE NUMBER: each layout gets other seeds.
in_layout() {
	layout=$1 first=$((seed * 1000000 + $2 * 500000))
	check "$layout: random programs do the same on Linux and decoupled" programs
	check "$layout: a user's random calls to the driver reach no other user and no free page" \
		reported ./decouple-fuzz "$calls" "$first"
	tacet off >/dev/null
}

: >results/report
# In boot mode the driver is there from the start. The suite `driver` has its fuzzer.
if [ -e /dev/decouple ]; then
	layout='boot mode' first=$((seed * 1000000 + 250000))
	echo 1 >/sys/kernel/page_tables/check || exit
	check "$layout: random programs do the same on Linux and decoupled" programs
	plan
	exit
fi
echo off >/sys/devices/system/cpu/smt/control
siblings && in_layout siblings 0 || exit
whole_cores 3 && in_layout "whole cores" 1 || exit
plan
