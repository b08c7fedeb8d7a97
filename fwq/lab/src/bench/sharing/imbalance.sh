# shellcheck shell=sh
# The functions of the job of `mk bench sharing`. mk appends the calls.
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1

# run RANKS_PER_CORE ARGUMENTS_OF_MPIRUN
run() {
	per_core=$1
	shift
	said=$(mpirun --bind-to none --oversubscribe "$@" "$per_core") || exit 1
	echo "$per_core $said" >>results/runs
}
