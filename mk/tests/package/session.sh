#!/bin/sh
# A first session with the packages: session.sh install, and in the next boot session.sh use WORK SAMPLES.
# mk draws results/recording.
# shellcheck source=mk/tests/tap.sh
. ./tap.sh
# Open MPI would look for its launcher by a system call between the quanta (docs/meter.md).
export OMPI_MCA_mpi_yield_when_idle=0 OMPI_MCA_mpi_event_tick_rate=0

# The command runs in this shell, because a later one ends its background job.
enter() {
	echo "progress: $1" >/dev/console
	begin=$(date +%s)
	eval "$1" >out 2>&1 || { cat out && not_ok "$1" && exit 1; }
	{ printf '\f%s %s\n' $(($(date +%s) - begin)) "$1" && cat out; } >>results/recording
	ok "$1"
}

if [ "$1" = install ]; then
	sh without-tacet.sh
	enter 'dpkg -i decouple*.deb fwq*.deb'
	# The module must load without a restart. The next boot cannot show that.
	check 'tacet on works right after the installation' eval 'tacet on && tacet off'
	plan
	exit
fi

measure="mpirun -n 2 decouple mpi-fwq --mode step --work $2 --samples $3"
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
