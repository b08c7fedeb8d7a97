#!/bin/bash
# The job of a node without the controller. The first node ends it by a line into the pipe, or by its own end.
# After the line `again` mk boots the node once more.
# shellcheck source=ci/tests/site/lib.sh
. ./lib.sh
check 'the root is read-only, and has no compiler' eval '! touch /file && ! command -v cc gcc make dkms'
mkfifo /run/end
touch /run/booted
until read -rt 20 word <>/run/end; do
	ping -c 1 -w 200 node1 >/dev/null || break
done
[ "$word" != again ] || touch results/again
plan
