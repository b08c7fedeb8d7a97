#!/bin/sh
# The smallest job with decoupled MPI ranks.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

check 'a program runs decoupled' runs_on_core 1
check 'two ranks measure' \
	mpirun -n 2 decouple mpi-fwq --mode step --samples 20 --work 10 --warmup 5 --out results --json results/fwq.json
plan
