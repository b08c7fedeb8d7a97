#!/bin/sh
# Starts a rank on the cores that it has when it is decoupled: place.sh CORES:CORES:... COMMAND, with one list for each
# local rank. mpirun's own binding would need a list of the isolated cores.
lists=$1: rank=${OMPI_COMM_WORLD_LOCAL_RANK:-0}
shift
while [ "$rank" -gt 0 ]; do lists=${lists#*:} rank=$((rank - 1)); done
# Vendor Linux moves no thread between isolated cores, so OpenMP must bind its threads. `decouple` sets the same policy.
export OMP_PROC_BIND="${OMP_PROC_BIND:-true}" OMP_WAIT_POLICY="${OMP_WAIT_POLICY:-active}"
exec taskset -c "${lists%%:*}" "$@"
