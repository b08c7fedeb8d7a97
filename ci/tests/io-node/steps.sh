#!/bin/bash -l
# steps.sh FUNCTION [ARGUMENT...]: one step of `mk test io-node`, on the node that mk has chosen.
set -e
cd /opt
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

has_paused() { [ -e /tmp/status ] || [ "$(find /home -name 'halfway.*' | wc -l)" = "$1" ]; }
has_paused_soon() { soon has_paused "$1" || soon has_paused "$1"; }

begin_job() { # RANKS ROUNDS
	(
		set +e
		timeout 1500 mpirun -n "$1" decouple /opt/writer /scratch/squares "$2"
		echo $? >/tmp/status
	) </dev/null >/tmp/job.log 2>&1 &
	has_paused_soon "$1" || cat /tmp/job.log
	[ ! -e /tmp/status ] || cat /tmp/job.log
	has_paused "$1" && [ ! -e /tmp/status ]
}

# The ranks go on, until the missing I/O node stops them.
resume_job() {
	touch /home/go
	soon 'pgrep -x -r D writer'
}

end_job() {
	until [ -s /tmp/status ]; do sleep 1; done
	cat /tmp/job.log
	grep -x 0 /tmp/status
}

take_lock() {
	flock /scratch/lock sh -c 'touch /tmp/locked; until [ -e /tmp/release ]; do sleep 1; done' </dev/null >/dev/null 2>&1 &
	soon test -e /tmp/locked
}
is_locked() { [ "$(flock -n -E 42 /scratch/lock true || echo $?)" = 42 ]; }
release_lock() { touch /tmp/release; }

has_squares() { # WORDS
	perl -e 'print pack "Q", $_ * $_ for 0 .. $ARGV[0] - 1' "$1" | cmp - /scratch/squares
}

numbers_of() { seq "$1" $(($1 + 9999)); }

write_hdf5() {
	numbers_of "${OMPI_COMM_WORLD_RANK:?}" >/tmp/numbers
	decouple --now h5import /tmp/numbers -d 10000 -t TEXTIN -s 32 -o "/scratch/$OMPI_COMM_WORLD_RANK.h5"
}

has_hdf5() { # RANKS
	for rank in $(seq 0 $(($1 - 1))); do
		h5dump -y -o /tmp/dump "/scratch/$rank.h5"
		numbers_of "$rank" | cmp - <(grep -o '[0-9]\+' /tmp/dump)
	done
}

"$@"
