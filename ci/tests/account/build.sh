#!/bin/sh
# The files of `mk test account`: build.sh OUT
set -e
cp account.sh ../../../fwq/lab/programs/lab.sh "$1"
# Lazy binding would add to the measured times.
mpicc -O2 -z now -Wall -Werror -pthread -o "$1/heat-mpi" heat.c
gcc -O2 -z now -Wall -Werror -I../../../linux-guest-patches/files/include/uapi -o "$1/traps" traps.c
