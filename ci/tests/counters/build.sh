#!/bin/sh
# The programs of `mk test counters`: build.sh OUT LIBRARIES. perf and PAPI come from this machine, which is Debian 12
# like the image. An image with these packages would take minutes.
set -e
cp counters.sh /usr/bin/perf /usr/bin/papi_command_line "$1"
gcc -O1 -Wall -Werror -pthread -I../../../decouple/include -o "$1/counted" counted.c -L"$2" -ldecouple -lpapi
ldd "$1/perf" "$1/papi_command_line" | awk '/=> \// && !/lib[cm]\.so/ { print $3 }' | sort -u | xargs cp -t "$1"
