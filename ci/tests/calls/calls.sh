#!/bin/bash
# The system calls of decoupled threads on nine cores, beside confined Linux: calls.sh ACTIONS SEEDS
# With a third word, the time of calls in boot mode, and their results beside undecoupled ones.
# If that word is `undefended`, only the time, in a Linux with mitigations=off.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
# shellcheck source=mk/emulator/guest/systems.sh
. ./systems.sh
# shellcheck source=ci/tests/calls/delegate.sh
. ./delegate.sh
announce=progress
actions=$1 seeds=$2

figure() { awk -v key="$1 $2" '$1 " " $2 == key { print $3; found = 1 } END { exit !found }' figures; }

# at_most SYSTEM FIGURE PER-MILLE [NANOSECONDS]: of Linux's figure, and beyond it
at_most() {
	local own linux
	own=$(figure "$1" "$2") && linux=$(figure linux "$2") || return
	echo "$2 takes $own ns, and $linux on Linux"
	((own * 1000 <= linux * $3 + ${4:-0} * 1000))
}

# takes_at_most SYSTEM FIGURE NANOSECONDS
takes_at_most() {
	local own
	own=$(figure "$1" "$2") && echo "progress: $2 takes $own ns" | tee /dev/console && ((own <= $3))
}

# each_at_most SYSTEM PAUSE-US NANOSECONDS CALL...
each_at_most() { for call in "${@:4}"; do at_most "$1" "$call-$2" 1000 "$3" || return; done; }

# The core must have answered a third of the polls itself, or the race would prove nothing.
races() {
	local seed calls forwarded
	for seed in $(seq "$seeds"); do
		calls=$("${@:2}" ./race "$1" "$seed" "$actions") || return
		# The context of a thread that makes calls all the time never sleeps, so its peers get no answers.
		if [ $# = 1 ] || [ "$1" = spinner ]; then continue; fi
		forwarded=$(awk '$1 ~ /^(7|232|271|281)$/ { sum += $2 } END { print sum }' /sys/kernel/decouple/core"$core"/syscalls_by_number)
		echo "seed $seed: $forwarded of $calls polls have reached Linux"
		((forwarded > 0 && 3 * forwarded < 2 * calls)) || return
	done
}

# The same races, three times as long, while Linux checks each answer of the core.
checked_races() {
	local checking=/sys/module/decouple/parameters/check_local status=0
	echo 1 >$checking || return
	for actor in itself process thread; do
		for seed in $(seq "$seeds"); do decouple -c "$core" ./race $actor $((100 + seed)) $((3 * actions)) || status=1; done
	done
	echo 0 >$checking && return $status
}

# checks COLUMN: the sum of the checks, or of the differences
checks() { awk -v column="$1" '{ sum += $column } END { print sum }' /sys/kernel/decouple/local_checks; }

# The line names the calls and the remedy. A program with few calls gets none.
tells_costs() {
	local copy=(dd if=/dev/zero of=/dev/null bs=1 count=6000 status=none)
	prints 'lost .* (.*600. write.*): use --when steady' decouple -c "$core" "${copy[@]}" &&
		[ -z "$(decouple -c "$core" dd if=/dev/zero of=/dev/null count=9 status=none 2>&1)" ]
}

has_linuxs_answers() { decouple -c "$core" ./cases >answers && diff answers.linux answers; }

# The thread of core 3 has its context on CPU 2.
keeps_its_time() {
	local per_mille
	read -r per_mille _ < <(decouple -c 3 ./neighbour 2 3000) && echo "$per_mille per mille" && ((per_mille >= 990))
}

lets_daemons_run() {
	local us
	read -r _ us < <(decouple -c 3 ./neighbour 2 300) && echo "a wake takes up to $us us" && ((us > 0 && us < 200))
}

takes_turns() {
	local us
	us=$(decouple --threads all -c 2,4 ./turns 100) && echo "a round takes $us us" && ((us < 500))
}

# results TITLE CORE SECOND-CORE
results() {
	core=$2
	check "$1: bad input, other threads and processes, a tracer and a filter get Linux's answers" has_linuxs_answers
	for actor in itself process thread; do
		check "$1: no call misses an action of $actor" races $actor decouple -c "$core"
	done
	check "$1: no call misses an action of a decoupled thread" races spinner decouple --threads all -c "$2,$3"
	check "$1: a poll finds the data that a read has seen" decouple -c "$core" ./orders peek
	check "$1: clock() does not go back beside the timers of another process" decouple -c "$core" ./orders timers
	check "$1: the races pass in the checking mode" checked_races
	check "$1: Linux has agreed with $(checks 2) answers of the core" test "$(checks 2)" -gt "$actions" -a "$(checks 3)" = 0
	check "$1: processor time is exact with any gap between the calls" decouple -c "$core" ./accounts
}

# decoupled SYSTEM TITLE CORE SECOND-CORE
decoupled() {
	decouple -c "$3" ./single "$1" 1000 >>figures
	check "$2: polls and clock() take at most Linux's time after 1 ms" each_at_most "$1" 1000 0 poll ppoll epoll_wait clock
	check "$2: other calls and faults take at most 2.5 us more after 1 ms" \
		each_at_most "$1" 1000 2500 getppid write fault getrusage sigprocmask
	results "${@:2}"
}

if (($# > 2)); then
	./cases >answers.linux
	decouple -c 1 ./single boot 1000 >figures
	# Each limit is under 200 ns above its figure, so 200 further instructions in the path of a call fail.
	limits=(getppid:1050 write:2650 getrusage:2100 sigprocmask:1600 fault:4650 poll:450)
	[ "$3" != undefended ] || limits=(getppid:1050 write:2350 getrusage:1850 sigprocmask:1450 fault:4450 poll:450)
	for limit in "${limits[@]}"; do
		check "boot mode: ${limit%:*} takes at most ${limit#*:} ns after 1 ms" takes_at_most boot "${limit%:*}-1000" "${limit#*:}"
	done
	[ "$3" = undefended ] || results 'boot mode' 1 2
	plan
	exit
fi

confined_linux
./single linux 1000 100000 >figures
./cases >answers.linux
job 8 ./stepper linux 100 300 none clock >>figures
over_tcp 8 ./stepper linux 800 16 halo >>figures
delegate 2 4 6 8 -- env >steps.linux
for actor in itself process thread spinner; do check "Linux: no call misses an action of $actor" races $actor; done

siblings
decoupled siblings siblings 3 5
# With whole cores any other task on the context's CPU sends the context to sleep, so that layout has no such bound.
decouple -c 3 ./single siblings 100000 >>figures
check "siblings: calls, faults and masks take at most 2.5 us more after 100 ms" \
	each_at_most siblings 100000 2500 getppid write fault sigprocmask
check "siblings: a thread gets its processor time while a daemon has its context's CPU" keeps_its_time
check "siblings: a daemon does not wait for a lingering context" lets_daemons_run
check "siblings: a lingering context is asleep" prints '^right.*the sleep' corectl self-test --cores 3 --only asleep
job 8 decouple ./stepper siblings 100 300 none clock >>figures
# With 50 ns more the ratio is still 1.000.
check "siblings: 8 ranks without a call are as fast as on confined Linux" at_most siblings none 1000 50
check "siblings: 8 ranks that read the clock are as fast as on confined Linux" at_most siblings clock 1000 50
check "siblings: bound ranks that wait for helpers take at most 1.03 times Linux's time" delegates_like_linux 2 4 6 8
check "siblings: so do unbound ranks, with one spare core" delegates_like_linux 0-8 0-8 0-8 0-8
check "siblings: a job that has lost time to its calls is told so" tells_costs
tacet off

whole_cores 8
decoupled cores "whole cores" 2 4
over_tcp 8 decouple ./stepper cores 800 16 halo >>figures
check "whole cores: 8 ranks over TCP with one service core take at most 3.9 times Linux's time" at_most cores halo 3900
for cpu in $(seq 6 2 16); do echo 0 >/sys/devices/system/cpu/cpu"$cpu"/online; done
check "whole cores: a thread that polls leaves the service core to the thread that it waits for" takes_turns
sed 's/^/# /' figures
plan
