#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# build.sh TARBALL FOLDER PROGRAM...: builds self-tests from Linux's sources into a folder.
set -eu
tarball=$1 out=$2
shift 2
tree=$out/linux
tests=$tree/tools/testing/selftests

mkdir "$tree"
tar -xf "$tarball" -C "$tree" --strip-components=1 --wildcards --no-wildcards-match-slash \
	'*/Makefile' '*/scripts' '*/include' '*/arch/x86' '*/mm' '*/tools'
# The tests need newer headers than Debian 12 has.
make -s -C "$tree" headers
for program; do
	make -s -C "$tests/${program%/*}" OUTPUT="$tests/${program%/*}" "$tests/$program"
	strip -o "$out/${program##*/}" "$tests/$program"
done
[ ! -e "$tests/rseq/librseq.so" ] || cp "$tests/rseq/librseq.so" "$out"
rm -r "$tree"
