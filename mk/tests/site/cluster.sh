#!/bin/bash
# The tests on the first node of three, which has Slurm's controller: cluster.sh short|whole
# shellcheck source=mk/tests/site/lib.sh
. ./lib.sh
extent=$1
shared=(-t nfs4 -o 'actimeo=0,lookupcache=none' node1:/home /home)

# on_node NUMBER COMMAND
on_node() {
	local answer
	answer=$({ echo "($2) </dev/null 2>&1; echo status \$?; exit" >&0 && timeout 600 cat; } <>"/dev/tcp/node$1/7000")
	echo "$answer"
	[[ $answer == *'status 0' ]]
}

# Like `soon`, for a boot or a queue of jobs. Each try starts a program, which takes the nodes' time on the host.
eventually() {
	local end=$((SECONDS + 900))
	until "$@"; do
		((SECONDS < end)) || { sinfo -N -o '%N %T %E' && squeue && tail -n 8 /var/log/slurmctld.log; return 1; }
		sleep 3
	done
}

as_user() { timeout 900 setpriv --reuid user --regid user --init-groups env -C /home/user HOME=/home/user "$@"; }
# shows NODES PATTERN: each line with a state and a reason matches.
shows() { local lines && lines=$(sinfo -hN -n "$1" -o '%T %E') && ! grep -qvx -e "$2" <<<"$lines"; }
all_are_idle() { shows 'node[1-3]' 'idle none'; }
is_queue_empty() { [ -z "$(squeue -h)" ]; }
# member.sh makes this pipe when the node has booted.
has_booted() { on_node "$1" 'test -p /run/end' >/dev/null 2>&1; }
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

# script_with OPTION WORDS: the manual's script with this option for sbatch, and these words between srun and the program.
script_with() {
	from_manual '#SBATCH --decouple' | sed -E "s/^#SBATCH --decouple/#SBATCH $1/; s/--nodes=.*/--nodes=3/; s/-per-node=.*/-per-node=1/
		s/^srun --mpi=pmix /&$2 /; s/mpi-fwq/& --samples 10 --work 10/" >/home/user/job.sh
	[ "$program" = mpi-fwq ] || sed -i 's/--mpi=pmix//; s,mpi-fwq.*,./probe,' /home/user/job.sh
}

# runs_by PROGRAM 'IN THE SCRIPT' 'AFTER SRUN' COMMAND...
runs_by() {
	local program=$1 out=/home/user/out
	install -o user /dev/null $out && script_with "$2" "$3" && as_user "${@:4}" >>$out 2>&1
	local status=$?
	cat $out && ((status == 0)) && [ "$(grep -cE '^(decoupled on node|rank . on compute core 1:)' $out)" = 3 ]
}

keeps_names() {
	as_user sbatch --wait -o names -J outer --decouple --wrap 'srun ./probe squeue -hs -o %j' && cat /home/user/names &&
		grep -x 'decoupled on node. in outer' /home/user/names && grep -x probe /home/user/names
}

measures_noise() {
	as_user tacet noise --launcher 'srun --mpi=pmix -N 3' --rounds 2 --duration 20ms --out noise &&
		python3 -c 'import json, sys; report = json.load(sys.stdin); sys.exit(len(report["nodes"]) != 3 or not report["other"])' </home/user/noise/report.json
}

# The node ends its job and its power at once, but only after this connection has closed.
switch_off() { on_node "$1" '{ sleep 2; echo >/run/end; } >/dev/null 2>&1 &'; }

# The third node is to lose its power during the probation. Its record says that the boot before has done so, too. The
# controller would need SlurmdTimeout to notice the loss, so it is told.
is_on_probation() {
	local record=/srv/tacet/node3/stages.json
	on_node 3 'systemctl stop slurmd && systemctl restart tacet' && grep probation $record &&
		sed -i 's/"early_stops": 0/"early_stops": 1/' $record && scontrol update NodeName=node3 State=DOWN Reason='Not responding'
}

# The jobs wait for a file, so the queue is still full when the node returns.
submit() {
	for ((job = 0; job < $1; job++)); do
		as_user sbatch -o 'queue-%j' --no-requeue --decouple --wrap 'until [ -e go ]; do sleep 3; done; srun ./probe' || return
	done
}

# The state IDLE tells that slurmd has registered the node.
drains_itself() {
	submit "$1" && switch_off 3 && eventually prints 'State=IDLE+DRAIN ' scontrol show node node3 >/dev/null &&
		shows node3 'drained tacet health: the module is off: two boots.*' && [ -z "$(squeue -h -w node3)" ] && mounts_home 3
}

resumes() { on_node 3 'tacet trial --forget && systemctl start tacet' && eventually shows node3 'allocated none'; }

# have_completed COUNT
have_completed() {
	touch /home/user/go && eventually is_queue_empty && ! grep -v JobState=COMPLETED /var/log/jobs &&
		[ "$(cat /home/user/queue-* | grep -c '^decoupled on')" = "$1" ] && grep -q node3 /home/user/queue-*
}

own_drain_stays() {
	on_node 2 'systemctl stop tacet' && eventually shows node2 'drained tacet health: the module is off.*' &&
		scontrol update NodeName=node2 State=DRAIN 'Reason=tacet: a new fan' &&
		on_node 2 '! /usr/lib/decouple/slurm-health && systemctl start tacet && /usr/lib/decouple/slurm-health' &&
		shows node2 'drained tacet: a new fan' && scontrol update NodeName=node2 State=RESUME && eventually all_are_idle
}

# Nothing tells Slurm of an rmmod, so the job reaches the node, unless the periodic check comes first.
prolog_saves_the_job() {
	local job
	on_node 2 'rmmod decouple' && job=$(as_user sbatch --parsable -w node2 --decouple --wrap 'srun ./probe') &&
		eventually shows node2 'drained tacet health: the module is off.*' && [ "$(squeue -h -j "$job" -o %T)" = PENDING ] &&
		! squeue -h -j "$job" -o %r | grep -i held && scancel "$job"
}

purge_leaves_nothing() {
	on_node 2 'mount -o remount,rw / && echo {} >/var/lib/tacet/stages.json && dpkg --force-unsafe-io --purge decouple &&
		[ ! -e /var/lib/tacet/stages.json ] && ! srun --help 2>&1 | grep -i -e spank -e decouple'
}

if [ "$extent" = whole ]; then program=mpi-fwq jobs=30; else program=probe jobs=4; fi
batch=(sbatch --wait -o out --open-mode=append)
check 'three nodes boot with the module, and are idle' cluster_is_up
check "the manual's batch script runs MPI-FWQ on all nodes" runs_by mpi-fwq --decouple '' "${batch[@]}" job.sh
check 'sbatch --decouple' runs_by $program '' '' "${batch[@]}" --decouple job.sh
check 'salloc --decouple' runs_by $program '' '' salloc -N 3 --decouple bash job.sh
if [ "$extent" = whole ]; then
	check 'sbatch --decouple=OPTIONS' runs_by $program '' '' "${batch[@]}" --decouple='-t main' job.sh
	check 'srun --decouple' runs_by $program '' --decouple "${batch[@]}" job.sh
	check 'srun --decouple=OPTIONS' runs_by $program '' '-c 1 --decouple="-t all"' "${batch[@]}" job.sh
	check 'srun decouple' runs_by $program '' decouple "${batch[@]}" job.sh
	check 'srun decouple in a job with --decouple' runs_by $program --decouple decouple "${batch[@]}" job.sh
	check 'tacet noise measures all nodes through srun' measures_noise
fi
check "a step has its program's name, and its tasks know the job's" keeps_names
check 'a node keeps its record of crashes on the file server' is_on_probation
check "after a power cut it returns without its module beside $jobs jobs, and drains before it takes one" drains_itself $jobs
check 'it resumes after its repair' resumes
check 'no job has failed' have_completed $jobs
check "an administrator's drain outlasts a repair" own_drain_stays
check 'the prolog drains a node that has lost its module, and the job waits' prolog_saves_the_job
check 'a purge removes the record and the line of the plug-in' purge_leaves_nothing
# A node that powers off later than this one must not wait for its files.
for node in 2 3; do { on_node $node 'umount -l /home /var/lib/tacet'; switch_off $node; } >/dev/null 2>&1; done
plan
