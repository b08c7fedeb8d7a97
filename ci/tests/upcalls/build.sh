#!/bin/sh
# The programs of `mk test upcalls`: build.sh OUT LIBRARIES
set -e
out=$1 libraries=$2
(cd ../../../fwq/lab/programs/upcalls && sh build.sh "$@")
cp upcalls.sh "$out"
# Lazy binding would add to the measured stack and instructions.
compile() { gcc -O2 -z now -Wall -Werror -pthread -I../../../decouple/include -o "$out/$(basename "$1" .c)" "$@" -L"$libraries" -ldecouple -lm; }
for source in rules.c runtime.c million.c dialogue.c ../../../decouple/upcalls/examples/deadlines.c; do
	compile $source
done
mpicc -O2 -Wall -Werror -I../../../decouple/include -o "$out/ranks" ../../../decouple/upcalls/examples/ranks.c -L"$libraries" -ldecouple
compile preloaded.c -shared -fPIC
