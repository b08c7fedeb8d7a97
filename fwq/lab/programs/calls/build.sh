#!/bin/sh
# The programs of `mk bench calls`: build.sh OUT
set -e
cp bench.sh ../../../../mk/emulator/guest/systems.sh ../../../../mk/emulator/guest/confine.sh "$1"
# Lazy binding would add to the measured times.
gcc -O2 -z now -Wall -Werror -pthread -o "$1/single" single.c
mpicc -O2 -z now -Wall -Werror -o "$1/stepper" stepper.c
