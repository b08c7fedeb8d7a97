#!/bin/bash
# One boot of `mk fwq`: MPI-FWQ makes the passes, and the loads change between them.
# mk writes the file `settings`.
set -eu
# `passes` has a word LOAD:MODE:QUANTA:ITERATIONS for each pass.
passes='' ranks='' decouple='' preload='' heap='' names_tasks='' is_confined='' mpi_settings='' max_calls='' mpi='' first_cpu='' cpus_per_core=''
# shellcheck source=/dev/null
. ./settings
# shellcheck source=fwq/lab/programs/noise/loads.sh
. ./loads.sh
# shellcheck source=mk/emulator/guest/site.sh
. ./site.sh
launchers='mpiexec.*|prterun|hydra_.*'
# Each rank has a core, whatever Open MPI counts.
export OMPI_MCA_mpi_yield_when_idle=0

# Starts and stops the load of each pass. This work is no part of a load, so it keeps off the ranks' cores.
conduct() {
	local run=0 pass
	taskset -pc "$spare_cpu" $BASHPID >/dev/null
	for pass in $passes; do
		./control await-file "pass-$run" computes
		echo "progress: ${pass%:*:*}" | sed 's/:\([a-z]\)/, \1/'
		[ -z "$is_confined" ] || pgrep -x "$launchers" | xargs -n 1 taskset -apc "$spare_cpu" >/dev/null
		prepare_load "${pass%%:*}" $run
		./control fine-rounds
		touch "pass-$run/ready"
		./control await-quanta
		# The lead-in has 0.1 s of work, and its barriers.
		sleep 0.12
		release_load "${pass%%:*}" $run
		./control await-file "pass-$run" measured
		./control coarse-rounds
		stop_load "${pass%%:*}"
		run=$((run + 1))
	done
}

tar -xf daemons.tar -C / --keep-directory-symlink
[ -z "$is_confined" ] || any_cpu=$spare_cpu
[ -z "$names_tasks" ] || ./control follow-tasks "$(grep -m 1 ' __switch_to$' /proc/kallsyms)"
./control compete

# Each launcher has other options for a binding, so the ranks bind themselves.
bind="exec taskset -c \$(($first_cpu + $cpus_per_core * \${OMPI_COMM_WORLD_RANK:-\$PMI_RANK})) \"\$@\""

# Each StepSync pass begins a job. After a pass all ranks send to rank 0, which then polls more queues, so later barriers are longer.
jobs=('') run=0
for pass in $passes; do
	IFS=: read -r _ mode quanta iterations <<<"$pass"
	mkdir "pass-$run"
	[ "$mode" != step ] || [ $run = 0 ] || jobs+=('')
	jobs[-1]+=" --next --mode $mode --samples $quanta --iterations $iterations --run-id $run"
	jobs[-1]+=" --meet pass-$run --out pass-$run --json results/$run.json"
	run=$((run + 1))
done

# A node's daemons are older than its jobs.
! has_daemons "${passes%%:*}" || start_daemons
{ conduct & wait $! || { pkill -x "$launchers" || kill $$; }; } &
[ -z "$mpi" ] || mount_software
for options in "${jobs[@]}"; do
	# shellcheck disable=SC2086 # lists of words
	${mpi:+with $mpi} mpiexec -n "$ranks" sh -c "$bind" sh env $mpi_settings $heap MAX_CALLS="$max_calls" \
		LD_PRELOAD="$PWD/rank.so $preload" $decouple mpi-fwq ${options# --next} >>results/output
done
wait $!
[ ! -e /var/log/health-messages ] || cat /var/log/health-messages >>results/operations
