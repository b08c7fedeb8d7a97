#!/bin/sh
# The files of `mk bench apps --main-loops` and `mk bench mechanisms`: build.sh OUT
set -e
cp loops.sh water.mdp ../calls/systems.sh ../../fwq-guest/confine.sh "$1"
mpicc -O2 -z now -Wall -Werror -o "$1/stepper" ../calls/stepper.c
mpicc -O2 -Wall -Werror -shared -fPIC -o "$1/pace.so" pace.c
