#!/bin/bash
# The tests on the first node of three, which has Slurm's controller: cluster.sh short|whole
# shellcheck source=ci/tests/site/controller.sh
. ./controller.sh
extent=$1 health=/usr/lib/decouple/slurm-health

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

# The jobs wait for a file, so the queue is still full when the third node returns. The controller would need
# SlurmdTimeout to notice that node's loss, so it is told.
fills_the_queue() {
	on_node 3 'systemctl stop slurmd' && scontrol update NodeName=node3 State=DOWN Reason='Not responding' || return
	for ((job = 0; job < $1; job++)); do
		as_user sbatch -o 'queue-%j' --no-requeue --decouple --wrap 'until [ -e go ]; do sleep 3; done; srun ./probe' || return
	done
}

# The third node loses its power during the probation. Its record says that the boot before has done so, too.
loses_power_on_probation() {
	local record=/srv/tacet/node3/stages.json
	on_node 3 'systemctl restart tacet' && grep probation $record && sed -i 's/"early_stops": 0/"early_stops": 1/' $record &&
		switch_off 3 again
}

# The state IDLE tells that slurmd has registered the node.
is_idle_and_drained() { scontrol show node node3 | grep -q 'State=IDLE+DRAIN '; }
drains_itself() {
	mounts_home 3 && eventually is_idle_and_drained && shows node3 'drained tacet health: the module is off: two boots.*' &&
		[ -z "$(squeue -h -w node3)" ] && [ "$(squeue -h | wc -l)" = "$1" ]
}

resumes() { on_node 3 'tacet trial --forget && systemctl start tacet' && eventually shows node3 'allocated none'; }

# have_completed COUNT
have_completed() {
	touch /home/user/go && eventually is_queue_empty && none_has_failed "$1" &&
		[ "$(cat /home/user/queue-* | grep -c '^decoupled on')" = "$1" ] && grep -q node3 /home/user/queue-*
}

own_drain_stays() {
	on_node 2 'systemctl stop tacet' && eventually shows node2 'drained tacet health: the module is off.*' &&
		scontrol update NodeName=node2 State=DRAIN 'Reason=tacet: a new fan' &&
		on_node 2 "! $health && systemctl start tacet && $health" &&
		shows node2 'drained tacet: a new fan' && scontrol update NodeName=node2 State=RESUME && eventually all_are_idle
}

# drains_with REASON FILE COMMAND: the unit of the second node starts while the file has the command's output.
drains_with() {
	on_node 2 "systemctl stop tacet && { $3; } >/run/bad && { [ -e $2 ] || touch $2; } && mount --bind /run/bad $2 && ! systemctl start tacet" &&
		eventually shows node2 "drained tacet health: the module is off: $1" && on_node 2 "umount $2"
}

bad_input_drains() {
	local module
	module=$(modinfo -n decouple)
	drains_with '.*knows no group "hcp".*' /etc/default/tacet 'sed s/hpc/hcp/ /etc/default/tacet' &&
		drains_with 'the module was built for Linux 0.*' "$module" "sed -E 's/vermagic=[0-9]([^ ]*) SMP/vermagic=0\\1 UP /' $module" &&
		drains_with '.*is damaged.*--forget.*' /var/lib/tacet/stages.json 'echo {vers' &&
		on_node 2 'tacet trial --forget && systemctl reset-failed && systemctl start tacet' && eventually all_are_idle
}

# Nothing tells slurmd of an rmmod. The check gets Slurm's default timeout.
without_controller() {
	systemctl stop slurmctld && eventually on_node 2 'rmmod decouple' &&
		on_node 2 "grep -v MessageTimeout /etc/slurm/slurm.conf >/run/slurm.conf && ! SLURM_CONF=/run/slurm.conf $health" >said &&
		cat said && [ "$(grep -vc '^status' said)" = 1 ] && grep -q 'node2 is sick: the module is off.*scontrol show has failed' said
}

# The controller returns without periodic checks, so only the prolog can drain the node.
waits_again() { [ "$(squeue -h -j "$1" -o %T)" = PENDING ]; }
prolog_saves_the_job() {
	local job
	grep -v HealthCheckInterval /etc/slurm/slurm.conf >/run/slurm.conf && mount --bind /run/slurm.conf /etc/slurm/slurm.conf &&
		systemctl start slurmctld && eventually all_are_idle && job=$(as_user sbatch --parsable -w node2 --decouple --wrap 'srun ./probe') &&
		eventually shows node2 'drained tacet health: the module is off.*' && eventually waits_again "$job" &&
		! squeue -h -j "$job" -o %r | grep -i held && scancel "$job"
}

purge_leaves_nothing() {
	on_node 2 'mount -o remount,rw / && echo {} >/var/lib/tacet/stages.json && dpkg --force-unsafe-io --purge decouple &&
		[ ! -e /var/lib/tacet/stages.json ] && ! srun --help 2>&1 | grep -i -e spank -e decouple'
}

if [ "$extent" = whole ]; then program=mpi-fwq jobs=30; else program=probe jobs=4; fi
batch=(sbatch --wait -o out --open-mode=append)
step 'three nodes boot with the module, and are idle' cluster_is_up
step "the manual's batch script runs MPI-FWQ on all nodes" runs_by mpi-fwq --decouple '' "${batch[@]}" job.sh
step 'sbatch --decouple' runs_by $program '' '' "${batch[@]}" --decouple job.sh
step 'salloc --decouple' runs_by $program '' '' salloc -N 3 --decouple bash job.sh
if [ "$extent" = whole ]; then
	step 'sbatch --decouple=OPTIONS' runs_by $program '' '' "${batch[@]}" --decouple='-t main' job.sh
	step 'salloc --decouple=OPTIONS' runs_by $program '' '' salloc -N 3 --decouple=--now bash job.sh
	step 'srun --decouple' runs_by $program '' --decouple "${batch[@]}" job.sh
	step 'srun --decouple=OPTIONS' runs_by $program '' '-c 1 --decouple="-t all"' "${batch[@]}" job.sh
	step 'srun decouple' runs_by $program '' decouple "${batch[@]}" job.sh
	step 'srun decouple in a job with --decouple' runs_by $program --decouple decouple "${batch[@]}" job.sh
	step 'tacet noise measures all nodes through srun' measures_noise
fi
step "a step has its program's name, and its tasks know the job's" keeps_names
step "$jobs jobs wait while a node is down" fills_the_queue $jobs
step 'that node keeps its record of crashes on the file server' loses_power_on_probation
step 'after a power cut it returns without its module, and drains before it takes a job' drains_itself $jobs
step 'it resumes after its repair' resumes
step 'no job has failed' have_completed $jobs
step "an administrator's drain outlasts a repair" own_drain_stays
[ "$extent" != whole ] || step "an unknown group, another kernel's module and a damaged record each drain a node" bad_input_drains
step 'a sick node says in one line that the controller does not answer' without_controller
step 'the prolog then drains that node, and the job waits' prolog_saves_the_job
step 'a purge removes the record and the line of the plug-in' purge_leaves_nothing
end_cluster
