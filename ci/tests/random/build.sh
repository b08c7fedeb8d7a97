#!/bin/sh
# The files of `mk test random`: build.sh OUT
set -e
guest=../../../linux-guest-patches
cp random.sh ../../../mk/emulator/guest/systems.sh ../../../mk/emulator/guest/confine.sh "$1"
gcc -O2 -Wall -Werror -static -pthread -I$guest/files/include/uapi -o "$1/programs" \
	main.c generate.c play.c descriptors.c signals.c steps.c races.c
gcc -O2 -static -pthread -I$guest/files/include/uapi -o "$1/decouple-fuzz" $guest/tests/decouple-fuzz.c
