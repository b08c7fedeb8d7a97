#!/bin/sh
# Runs each program of the folder `cases`. mk has left out those that do not apply to this machine.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress cases=$PWD/cases

# Cases that map files need a disk, because reclaim cannot drop the pages of a tmpfs.
on_disk() { cd /root && timeout -k 10 400 "$cases/$1"; }
names_reclaim() { on_disk "$1" && prints 'disturbed .* by reclaim' decouple status; }

for program in "$cases"/*; do
	[ -e "$program" ] || continue
	case ${program##*/} in
	mapped-file | mapped-code | file-beyond-memory) check "${program##*/}" names_reclaim "${program##*/}" ;;
	*) check "${program##*/}" on_disk "${program##*/}" ;;
	esac
done
plan
