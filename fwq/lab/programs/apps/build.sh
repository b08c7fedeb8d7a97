#!/bin/sh
# The files of `mk bench apps --main-loops` and `mk bench mechanisms`: build.sh OUT
set -e
cp loops.sh water.mdp atom.in scf.in snapshots.c ../../../../mk/emulator/guest/systems.sh ../../../../mk/emulator/guest/confine.sh "$1"
tar -cf "$1/cavity.tar" --sort=name --mtime=@0 --owner=0 --group=0 cavity
for name in set-pace stamp; do gcc -O2 -Wall -Werror -o "$1/$name" $name.c; done
mpicc -O2 -z now -Wall -Werror -o "$1/stepper" ../calls/stepper.c
mpicc -O2 -Wall -Werror -shared -fPIC -o "$1/pace.so" pace.c
