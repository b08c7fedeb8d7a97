#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# build.sh TARBALL FOLDER PROGRAM...: builds self-tests from Linux's sources into a folder.
set -eu
tarball=$1 out=$2
shift 2
tree=$out/linux
tests=$tree/tools/testing/selftests

# replace FILE PATTERN TEXT
replace() {
	grep -q "$2" "$tests/$1" || {
		echo "build.sh: Linux's $1 no longer has '$2'; adapt or remove that replacement" >&2
		exit 1
	}
	sed -i "s/$2/$3/" "$tests/$1"
}

mkdir "$tree"
tar -xf "$tarball" -C "$tree" --strip-components=1 --wildcards --no-wildcards-match-slash \
	'*/Makefile' '*/scripts' '*/include' '*/arch/x86' '*/mm' '*/tools'
# The test does not wait for its thread. A late exit would clear a word in the next test's stack
# frame, also on plain Linux.
replace mm/pkey_sighandler_tests.c CLONE_CHILD_CLEARTID 0
# With siblings rseq names a CPU outside the mask (docs/limits.md). So all CPUs of the emulated machine
# get entries, and are counted.
replace rseq/param_test.c '!CPU_ISSET([^)]*)' 'i >= 8'
# The tests need newer headers than Debian 12 has.
make -s -C "$tree" headers
for program; do
	make -s -C "$tests/${program%/*}" OUTPUT="$tests/${program%/*}" "$tests/$program"
	strip -o "$out/${program##*/}" "$tests/$program"
done
[ ! -e "$tests/rseq/librseq.so" ] || cp "$tests/rseq/librseq.so" "$out"
rm -r "$tree"
