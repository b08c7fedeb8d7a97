#!/bin/bash
# One boot of `mk fwq`: a single mpirun makes all passes, and the loads change between them.
# mk writes the file `settings`, and `rankfile`, by which the launcher binds the ranks.
[ -n "$BASH" ] || exec bash "$0"
set -eu
# `passes` has a word LOAD:MODE:QUANTA:ITERATIONS for each pass. `tacet_on` is a command, and empty for Linux.
passes='' ranks='' tacet_on='' decouple='' heap='' has_siblings='' is_confined='' mpi_options=''
# shellcheck source=/dev/null
. ./settings
# shellcheck source=mk/fwq-guest/loads.sh
. ./loads.sh
# shellcheck source=mk/fwq-guest/confine.sh
. ./confine.sh
export OMPI_MCA_rmaps_base_oversubscribe=0

# Starts and stops the load of each pass. This work is no part of a load, so it keeps off the ranks' cores.
conduct() {
	local run=0 pass
	taskset -pc "$spare_cpu" $BASHPID >/dev/null
	for pass in $passes; do
		./control await-file "pass-$run" computes
		echo "progress: ${pass%:*:*}" | sed 's/:\([a-z]\)/, \1/'
		[ -z "$is_confined" ] || taskset -apc "$spare_cpu" "$(pgrep -x mpirun)" >/dev/null
		prepare_load "${pass%%:*}" $run
		./control fine-rounds
		touch "pass-$run/ready"
		./control await-quanta
		release_load "${pass%%:*}" $run
		./control await-file "pass-$run" measured
		./control coarse-rounds
		stop_load "${pass%%:*}"
		run=$((run + 1))
	done
}

tar -xf daemons.tar -C / --keep-directory-symlink
$tacet_on
[ -z "$is_confined" ] || { confine "$spare_cpu" && any_cpu=$spare_cpu; }
if [ -n "$has_siblings" ]; then
	./control follow-tasks "$(grep -m 1 ' __switch_to$' /proc/kallsyms)"
	./control compete
fi

options=() run=0
for pass in $passes; do
	IFS=: read -r _ mode quanta iterations <<<"$pass"
	mkdir "pass-$run"
	options+=(--next --mode "$mode" --samples "$quanta" --iterations "$iterations" --run-id "$run")
	options+=(--meet "pass-$run" --out "pass-$run" --json "results/$run.json")
	run=$((run + 1))
done

# A node's daemons are older than its jobs.
! has_daemons "${passes%%:*}" || start_daemons
{ conduct & wait $! || pkill mpirun; } &
# shellcheck disable=SC2086 # lists of words
mpirun -n "$ranks" --use-hwthread-cpus --rankfile rankfile $mpi_options \
	env $heap LD_PRELOAD="$PWD/rest.so" $decouple mpi-fwq "${options[@]:1}" >results/output
wait $!
[ ! -e /var/log/health-messages ] || cat /var/log/health-messages >>results/operations
