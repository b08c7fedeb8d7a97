#!/bin/sh
# The programs that measure upcalls: build.sh OUT LIBRARIES
set -e
# Lazy binding would add to the measured stack and instructions.
for name in costs server rights; do
	gcc -O2 -z now -Wall -Werror -pthread -I../../../../decouple/include -o "$1/$name" $name.c -L"$2" -ldecouple -lm
done
