# shellcheck shell=bash
# The functions that the benches share in parallel time. The job has set `cpus_per_core`. The first core has no rank.
cpus_per_core=${cpus_per_core:?}
# Each rank has a core, whatever Open MPI counts.
export OMPI_MCA_mpi_yield_when_idle=0
[ "$cpus_per_core" = 2 ] || export WITHOUT_SMT=yes

# launch RANKS THREADS COMMAND...: each thread has a core. With 0 ranks the command runs without mpirun.
launch() {
	local rank
	local -x OMP_NUM_THREADS=$2
	[ "$2" = 1 ] || local -x OMP_PROC_BIND=true
	if [ "$1" = 0 ]; then
		taskset -c "$(seq -s , "$cpus_per_core" "$cpus_per_core" $(($2 * cpus_per_core)))" "${@:3}"
		return
	fi
	for ((rank = 0; rank < $1; rank++)); do echo "rank $rank=localhost slot=$((rank * $2 + 1))-$((rank * $2 + $2))"; done >rankfile
	mpirun -n "$1" --rankfile rankfile "${@:3}"
}

# switch_off [PARAMETER]: the module has all its shortcuts but this one.
switch_off() {
	[ -z "${switched_off-}" ] || echo 1 >"/sys/module/decouple/parameters/$switched_off" || exit
	switched_off=${1-}
	[ -z "$switched_off" ] || echo 0 >"/sys/module/decouple/parameters/$switched_off" || exit
}
