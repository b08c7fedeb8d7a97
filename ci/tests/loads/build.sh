#!/bin/sh
# The files of `mk test loads`: build.sh OUT LIBRARIES
set -e
cp loads.sh "$1"
gcc -O2 -Wall -Werror -shared -fPIC -I../../../decouple/include -o "$1/workers.so" workers.c -L"$2" -ldecouple
