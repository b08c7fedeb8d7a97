#!/bin/sh
# The programs of `mk test calls` and `mk bench calls`: build.sh OUT
set -e
cp calls.sh bench.sh systems.sh ../../fwq-guest/confine.sh "$1"
# Lazy binding would add to the measured times.
for name in single race cases orders turns neighbour; do gcc -O2 -z now -Wall -Werror -pthread -o "$1/$name" $name.c; done
mpicc -O2 -z now -Wall -Werror -o "$1/stepper" stepper.c
