#!/bin/sh
# A first session with the packages: session.sh WORK SAMPLES. mk draws results/recording.
# shellcheck source=mk/tests/tap.sh
. ./tap.sh
sh without-tacet.sh
# Open MPI would look for its launcher by a system call between the quanta (docs/measuring.md).
export OMPI_MCA_mpi_yield_when_idle=0 OMPI_MCA_mpi_event_tick_rate=0

# The command runs in this shell, because a later one ends its background job.
enter() {
	echo "progress: $1" >/dev/console
	begin=$(date +%s)
	eval "$1" >out 2>&1 || { cat out && not_ok "$1" && exit 1; }
	{ printf '\f%s %s\n' $(($(date +%s) - begin)) "$1" && cat out; } >>results/recording
	ok "$1"
}

measure="mpirun -n 2 decouple mpi-fwq --mode step --work $1 --samples $2"
enter 'dpkg -i decouple*.deb fwq*.deb'
enter 'tacet report'
enter 'tacet on'
enter "$measure"
enter 'tacet-storm --cpu 0 --ready stormy >/dev/null & until [ -e stormy ]; do sleep 1; done'
enter "$measure"
enter 'tacet off && tacet on --guarded'
enter "$measure"
enter 'kill $! && wait    # the storm ends'
enter "$measure"
enter 'decouple status'
enter 'tacet off && nproc'
enter 'modprobe kvm_amd && ls /dev/kvm'
plan
