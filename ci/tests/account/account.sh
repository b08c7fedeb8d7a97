#!/bin/bash
# decouple --account on a machine with five compute cores: account.sh SYSTEM short|whole
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
system=$1 extent=$2 cpus_per_core=2
# shellcheck source=fwq/lab/programs/lab.sh
. ./lab.sh
echo 1 >/sys/module/decouple/parameters/all_users
mkdir -m 777 /tmp/work && cp heat-* traps /tmp/work && chmod 755 /tmp/work/* && job=$PWD && cd /tmp/work || exit
nobody=(setpriv --reuid 65534 --regid 65534 --clear-groups env HOME=/tmp/work)

# accounted COMMAND...: a user runs the command. Its output is in `out`, and the account's lines are in `said`.
accounted() {
	rm -rf account
	"${nobody[@]}" "$@" </dev/null >out 2>said
	local status=$?
	cat out said
	return $status
}

# part CAUSE KEY: a figure of the only rank's file. The cause is in the file's notation.
part() { grep -o '"parts":\[[^]]*' account/*/rank-0.json | grep -o "\"cause\":$1,[^}]*" | sed "s/.*\"$2\":\([0-9]*\).*/\1/"; }
pause='{"call":34}' getpgid='{"call":121}' getsid='{"call":124}'

is_near() { echo "$1 for $2" && ((10 * $1 >= 9 * $2 && 10 * $1 <= 11 * $2)); }

# names RANK: the page has the delay that this rank has planted, as the first cause of its step.
names() {
	local step cause work whole times late named
	IFS=: read -r _ _ step cause work whole < <(grep "^planted:$1:" out) || return
	times=$(grep "before MPI_Allreduce no. $step</td><td>[^<]*</td><td>$1</td><td>${cause//\'/.*}" report/report.html | grep -oE '[0-9.]+ (µs|ms)' |
		awk '{ printf "%d ", $1 * ($2 == "ms" ? 1e6 : 1e3) }')
	cat out told
	read -r late named _ <<<"$times"
	is_near "${late:-0}" "$whole" && is_near "${named:-0}" "$work"
}

tells_steps() { rm -rf report told && "$@" && grep -q 'late by rank' said && fwq report account --out report >told; }

# finds_plants LIBRARY COMMAND...
finds_plants() {
	check "$1: a user's job with five delays runs, and tells its slowest steps" tells_steps "${@:2}" 56 plant
	local rank causes=('a write' 'a burst of page faults' "another thread's munmap" 'a signal' 'longer work')
	for rank in "${!causes[@]}"; do
		check "$1: ${causes[rank]} has its rank, step and cause, and its time within a tenth" names "$rank"
	done
}

has_tracks() { [ "$(grep -c '"name":"process_name"' report/trace.json)" = 5 ]; }

loop_ns() { launch 2 1 decouple "${@:2}" ./heat-mpi "$1" 2>/dev/null </dev/null | sed -n 's/^loop://p'; }

costs_little() {
	local without with
	without=$(loop_ns "$1") with=$(loop_ns "$1" --account costs)
	echo "$with ns with the account, and $without without"
	test -s costs/*/rank-1.json && ((without && with - without <= without / 1000))
}

adds_up() {
	accounted decouple --now --account account ./traps time 1000 1000 && read -r calls faults <out &&
		[ "$(part "$getpgid" count)" = 1000 ] && is_near "$(part "$getpgid" ns)" "$calls" || return
	# The program's start and end have faults, too.
	local all
	all=$(part '"page-fault"' ns)
	accounted decouple --now --account account ./traps time 0 0 && is_near $((all - $(part '"page-fault"' ns))) "$faults"
}

# The watcher is stopped, so the log overflows.
keeps_missed_time() {
	# shellcheck disable=SC2016 # for the job's shell
	accounted decouple --account account sh -c 'until w=$(pgrep -nx decouple-watch); do sleep 0.01; done
		kill -STOP $w; ./traps time 70000 0; kill -CONT $w' && read -r calls _ <out || return
	[ "$(part '"unrecorded"' ns)" -gt 0 ] && is_near $(($(part "$getpgid" ns) + $(part '"unrecorded"' ns))) "$calls"
}

hides_from_user() {
	accounted decouple --now --account account ./traps hide && [ "$(part "$getpgid" count)/$(part "$getsid" count)" = 11/ ] &&
		rm -r account && decouple --now --account account ./traps hide && [ "$(part "$getsid" count)" = 5 ]
}

start_pausing() {
	rm -rf account out
	decouple --now --account account ./traps pause >out 2>said &
	soon grep -q pauses out
}

has_seven_calls() { [ "$(part "$getpgid" count)" = 7 ]; }

has_the_pause() { [ "$(part "$pause" count)" = 1 ] && (($(part "$pause" ns) >= 200000000)); }

survives_kill() {
	start_pausing && sleep 0.21 && kill -9 $! || return
	wait
	grep '1 rank spent' said && has_seven_calls && has_the_pause && grep '"has_ended":true' account/*/rank-0.json
}

survives_kill_of_watcher() {
	start_pausing && soon 'grep -qE "age_ns.:[0-9]{10}" account/*/rank-0.json' && kill -9 "$(pgrep -nx decouple-watch)" $! || return
	wait
	has_seven_calls && has_the_pause && prints 'had not ended' fwq report account --out killed
}

# A user's logs may have a 32nd of the memory, at 1.5 MiB each. Another user still gets a log.
limits_logs() {
	local room=$(($(sed -n 's/^MemTotal: *\([0-9]*\).*/\1/p' /proc/meminfo) / 32 / 1536)) held status
	rm -f out
	"${nobody[@]}" ./traps logs $((room + 9)) >out &
	soon test -s out && held=$(<out) && echo "$held of $room" && ((held <= room && held >= room - 1)) &&
		accounted decouple --now --account account ./traps time 1 1 && test -s out && grep 'no account: .*too many jobs' said &&
		decouple --now --account roots ./traps time 1 1 && test -s roots/*/rank-0.json
	status=$?
	kill $!
	wait
	((!status)) && accounted decouple --now --account account ./traps time 1 1 && test -s account/*/rank-0.json
}

survives_full_disk() {
	mkdir full && mount -t tmpfs -o size=4k none full && head -c 4096 /dev/zero >full/all || return
	accounted decouple --now --account full ./traps time 1 1 && test -s out && grep 'it has no account: .*No space left' said &&
		[ -z "$(ls full/job-*)" ]
}

# Under the module the sibling is the CPU before the compute core.
tells_sibling() {
	local core=2 sibling=3 ns
	[ "$system" = boot-mode ] || core=3 sibling=2
	# shellcheck disable=SC2016 # for the job's shell
	accounted bash -c 'decouple -c $0 --now --account account ./traps compute 60000000 &
		until grep -qx running /sys/kernel/decouple/core$0/state && grep -q traps /sys/kernel/decouple/core$0/comm; do sleep 0.002; done
		sleep 0.01; taskset -c $1 ./traps compute 20000000; wait' "$core" "$sibling" || return
	ns=$(part '"sibling"' ns)
	echo "$ns" && ((ns >= 20000000 && ns <= 25000000))
}

finds_plants 'Open MPI 4' accounted mpirun -n 5 --oversubscribe --bind-to none decouple --account account ./heat-mpi
check 'fwq report joins the ranks, with a track for each' has_tracks
check 'the account costs a job at most 0.1 %' costs_little "$([ "$extent" = whole ] && echo 400 || echo 60)"
check "the calls and the faults add up to the program's own measurement" adds_up
check 'a full log keeps the sum of the times' keeps_missed_time
check "a user does not get the events of a thread that only root may trace" hides_from_user
check 'a killed job leaves its account, with its unfinished call' survives_kill
check 'a job that is killed with its watcher leaves the account so far' survives_kill_of_watcher
check "a user's logs have a limit, which costs only the account" limits_logs
check 'a full disk costs the account, and not the job' survives_full_disk
[ "$system" = whole-cores ] || check 'a busy sibling has its time' tells_sibling
if [ "$extent" = whole ]; then
	# shellcheck source=mk/emulator/guest/site.sh
	. "$job/site.sh"
	mount_software
	finds_plants 'Open MPI 5' with openmpi accounted mpiexec -n 5 --oversubscribe --bind-to none decouple --account account ./heat-openmpi
	finds_plants MPICH with mpich accounted mpiexec -n 5 decouple --account account ./heat-mpich
fi
plan
