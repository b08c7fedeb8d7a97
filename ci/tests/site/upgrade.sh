#!/bin/bash
# The upgrade of three nodes from the last release, as docs/cluster.md describes it. The third and the second node boot the new image.
# The first node has the controller, so it installs the packages beside this script, as a node with a disk does.
# shellcheck source=ci/tests/site/controller.sh
. ./controller.sh

# The two releases may show the same number, so they are told apart by a parameter of the module.
new_module='test ! -e /sys/module/decouple/parameters/abi'
is_earlier() { on_node "$1" "test -e /dev/decouple && ! $new_module"; }
is_upgraded() { on_node "$1" "$new_module && tacet health"; }

# The program `hold` keeps its compute core until the node's file is there.
begins_with_earlier() {
	cluster_is_up && is_earlier 1 && is_earlier 2 && is_earlier 3 || return
	cat >/home/user/hold <<-'END'
		#!/bin/sh
		until [ -e "go-$SLURMD_NODENAME" ]; do sleep 5; done
		exec ./probe
	END
	chmod +x /home/user/hold
}

# probes COUNT NODE: the probes of the node's job have found their compute core so many times.
probes() { [ "$(grep -sc '^decoupled on' "/home/user/held-node$2")" = "$1" ]; }
start_jobs() {
	rm -f /home/user/{go,held}-*
	for node in 1 2 3; do as_user sbatch -w node$node -o held-node$node --no-requeue --wrap 'srun --decouple ./probe ./hold' || return; done
	for node in 1 2 3; do eventually probes 1 $node || return; done
}

# The order of the stops is that of a shutdown.
by_image() { on_node "$1" 'systemctl stop slurmd tacet' && switch_off "$1" again && mounts_home "$1"; }

by_packages() {
	mount -o remount,rw / && dpkg --force-unsafe-io -i ./{decouple_,decouple-module-,fwq_}*.deb && [ -e /dev/decouple ] && ! $new_module &&
		systemctl restart tacet
}

# upgrades NODE WAY: the node's own job ends first. The jobs of the two other nodes keep their cores all the time.
upgrades() {
	start_jobs && scontrol update "NodeName=node$1" State=DRAIN Reason=upgrade && touch "/home/user/go-node$1" &&
		eventually shows "node$1" 'drained upgrade' && $2 "$1" && is_upgraded "$1" && eventually shows "node$1" 'drained upgrade' &&
		scontrol update "NodeName=node$1" State=RESUME && eventually shows "node$1" 'idle none' &&
		[ "$(squeue -h -t RUNNING | wc -l)" = 2 ] && touch /home/user/go-node{1,2,3} && eventually all_are_idle &&
		probes 2 1 && probes 2 2 && probes 2 3
}

spans_all_nodes() { as_user srun -N 3 --decouple ./probe >said 2>&1; cat said && [ "$(grep -c '^decoupled on' said)" = 3 ]; }

gets_the_health_check() {
	from_manual HealthCheckProgram >>/etc/slurm/slurm.conf && systemctl restart slurmctld && systemctl stop tacet &&
		systemctl restart slurmd && eventually shows node1 'drained tacet health: the module is off.*'
}

step 'three nodes boot with the last release, and are idle' begins_with_earlier
step 'the third node boots the new image while jobs run on the others' upgrades 3 by_image
step 'a job spans nodes of both releases' spans_all_nodes
step 'the second node boots the new image while jobs run on the others' upgrades 2 by_image
step 'the first node installs the packages while jobs run on the others' upgrades 1 by_packages
step 'a job spans the upgraded nodes' spans_all_nodes
step 'no job has failed' eventually none_has_failed 11
step 'the node that has installed the packages drains itself with the health check of the manual' gets_the_health_check
end_cluster
