# shellcheck shell=bash
# Functions of the tests on the first node of three, which has Slurm's controller and serves the files.
# shellcheck source=ci/tests/site/lib.sh
. ./lib.sh
shared=(-t nfs4 -o 'actimeo=0,lookupcache=none' node1:/home /home)

# on_node NUMBER COMMAND [SECONDS]
on_node() {
	local answer
	answer=$({ echo "($2) </dev/null 2>&1; echo status \$?; exit" >&0 && timeout "${3:-600}" cat; } <>"/dev/tcp/node$1/7000")
	echo "$answer"
	[[ $answer == *'status 0' ]]
}

# Like `soon`, for a boot or a queue of jobs. Each try starts a program, which takes the nodes' time on the host.
eventually() {
	local end=$((SECONDS + 600))
	until "$@"; do
		((SECONDS < end)) || { tail -n 6 /var/log/slurmctld.log; squeue | head -n 5; sinfo -hN -o '%N %T %E'; return 1; }
		sleep 3
	done
}

as_user() { timeout 600 setpriv --reuid user --regid user --init-groups env -C /home/user HOME=/home/user "$@"; }
# shows NODES PATTERN: each line with a state and a reason matches.
shows() { local lines && lines=$(sinfo -hN -n "$1" -o '%T %E') && ! grep -qvx -e "$2" <<<"$lines"; }
all_are_idle() { shows 'node[1-3]' 'idle none'; }
is_queue_empty() { [ -z "$(squeue -h)" ]; }
# member.sh makes this file when the node has booted. A node that loses its power never closes the connection.
has_booted() { on_node "$1" 'test -e /run/booted' 30 >/dev/null 2>&1; }
mounts_home() { eventually has_booted "$1" && on_node "$1" "mount ${shared[*]}"; }

serve_files() {
	mkdir -p /srv/tacet/node{2,3} && install -d -o user /home/user && modprobe nfsd && mount -t nfsd nfsd /proc/fs/nfsd &&
		echo 0 >/proc/sys/fs/leases-enable && exportfs -o rw,no_root_squash,no_subtree_check,fsid=1 10.1.0.0/24:/home &&
		exportfs -o rw,sync,no_root_squash,no_subtree_check,fsid=2 10.1.0.0/24:/srv && rpc.mountd --no-nfs-version 3 &&
		rpc.nfsd --no-nfs-version 3 --grace-time 10 4
}

# The program `probe` prints its node if it runs on the compute core, and fails otherwise.
cluster_is_up() {
	serve_files && mounts_home 2 && mounts_home 3 && eventually all_are_idle || return
	cat >/home/user/probe <<-'END'
		#!/bin/sh
		read -r tid </sys/kernel/decouple/core1/tid && [ "$tid" = $$ ] && echo "decoupled on $SLURMD_NODENAME in $SLURM_JOB_NAME" && exec "${@:-true}"
	END
	chmod +x /home/user/probe
}

# switch_off NODE [again]: the node ends its job and its power at once, but only after this connection has closed.
switch_off() { on_node "$1" "rm /run/booted; { sleep 2; echo ${2-} >/run/end; } >/dev/null 2>&1 &"; }

# All ended jobs are in the controller's log, and there are at least so many.
none_has_failed() { (($(wc -l </var/log/jobs) >= $1)) && ! grep -v JobState=COMPLETED /var/log/jobs; }

# A node that powers off later than this one must not wait for its files.
end_cluster() {
	for node in 2 3; do { on_node $node 'umount -l /home /var/lib/tacet'; switch_off $node; } >/dev/null 2>&1; done
	plan
}

# Each check builds on the checks before it. After a failure the others would only wait for their time limits.
step() {
	check "$1" notes_success "${@:2}"
	rm /run/passed 2>/dev/null || { end_cluster; exit; }
}
notes_success() { "$@" && touch /run/passed; }
