#!/bin/sh
# Builds programs with the MPI libraries that mk has fetched: build-mpi.sh SOFTWARE DIRECTORY
set -e
out=$2
cd "$(dirname "$0")"
# The libraries' own mpicc works only at the place that it has in the machine.
for name in openmpi mpich; do
	gcc -O1 -fopenmp -DWITH_MPI "-I$1/$name/include" -o "$out/where-$name" where.c "-L$1/$name/lib" -lmpi
	gcc -O1 "-I$1/$name/include" -o "$out/ring-$name" ring.c "-L$1/$name/lib" -lmpi
	gcc -O2 -z now -pthread "-I$1/$name/include" -o "$out/heat-$name" ../account/heat.c "-L$1/$name/lib" -lmpi
done
mpicc -O1 -fopenmp -DWITH_MPI -o "$out/where-mpi" where.c
mpicc -O1 -o "$out/ring-mpi" ring.c
gcc -O1 -fopenmp -o "$out/where-plain" where.c
cp ../../../mk/emulator/guest/site.sh commands.sh mpi.sh "$out"
