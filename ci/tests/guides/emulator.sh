#!/bin/bash
# The commands of docs/emulator.md, on the machine of `mk shell`: emulator.sh TRANSCRIPT
# shellcheck source=ci/tests/guides/lib.sh
. ./lib.sh

transcript "$1"
root 'corectl list'
root 'mpirun -n 2 decouple mpi-fwq --mode step --samples 200 --work 12 --out /tmp'
check 'a program that asks MPI for threads starts' eval 'chmod +x hybrid && mpirun -n 2 decouple ./hybrid'
plan
