#!/bin/bash
# The commands of the guides, on a node of four cores with SMT that has nothing of Tacet's: node.sh guides|silence
# shellcheck source=ci/tests/guides/lib.sh
. ./lib.sh
fwq='mpi-fwq --mode step --work 12 --out .'

install_packages() {
	sh without-tacet.sh
	rm /etc/slurm/plugstack.conf.d/decouple.conf
	useradd -m alice
	transcript install
	root 'dpkg -i decouple_*.deb decouple-module-*.deb fwq_*.deb'
	user 'decouple --version'
}

# The trial's figures are left out, because they would show the emulator's coarse rounds.
try_machine() {
	transcript check
	user 'tacet check'
	transcript trial
	lines='/^load /,/^figures /p' root 'tacet trial --siblings --yes --stress 1'
}

measure_noise() {
	./control true-pauses
	transcript noise
	lines='/^Causes on Linux/,/^remedy 2/{/^remedy 2/!p}' root 'tacet noise --ranks 1000 --step 1ms --rounds 2 --duration 2s --out before'
	./control coarse-rounds
}

has_three_ranks() { [ "$(cat /sys/kernel/decouple/core*/state | grep -c running)" = 3 ]; }

run_first_job() {
	local command="mpirun -n 3 decouple $fwq --samples 6000"
	transcript on
	root 'tacet on --siblings'
	root 'usermod -aG tacet alice'
	user 'tacet health'
	transcript first-job
	./control fine-rounds
	user "mpirun -n 3 $fwq --samples 2000"
	user "mpirun -n 3 decouple $fwq --samples 2000"
	./control coarse-rounds
	transcript status
	echo "\$ $command >/dev/null &" >>"$recording"
	as_alice bash -c "$command" </dev/null >/dev/null 2>&1 &
	check 'three ranks run in the background' soon has_three_ranks
	sleep 0.5
	user 'decouple status'
	has '^ +[1357] +running .* mpi-fwq +alice'
	wait $!
}

run_slow_jobs() {
	# In coarse rounds each forwarded call would wait for the end of a round.
	./control fine-rounds
	transcript slow-calls
	user 'decouple dd if=/dev/zero of=/dev/null bs=512 count=100000 status=none'
	transcript slow-calls-remedy
	user 'decouple --when steady dd if=/dev/zero of=/dev/null bs=512 count=100000 status=none'
	./control coarse-rounds
	transcript slow-threads
	user 'decouple fwq --threads 2 --work 12 --samples 4000 --out . >/dev/null'
	transcript slow-threads-remedy
	user 'decouple -t all fwq --threads 2 --work 12 --samples 4000 --out . >/dev/null'
	transcript slow-siblings
	user "timeout 2 sha1sum /dev/zero & mpirun -n 4 decouple $fwq --samples 5000 >/dev/null; wait"
}

# This machine has no systemd, and its siblings have adjacent numbers, for which the manual asks for task/none.
start_slurm() {
	local host
	host=$(hostname)
	tar -xf slurm.tar -C / --keep-directory-symlink && ldconfig
	# The packages' scripts would make these links.
	for name in slurmctld slurmd slurmstepd; do ln -s $name-wlm /usr/sbin/$name; done
	# Slurm resolves no name on a machine that has only 127.0.0.1.
	ip address add 127.0.0.2/8 dev lo
	printf '%s\n' ClusterName=site "SlurmctldHost=$host(127.0.0.1)" SlurmUser=root MpiDefault=none ProctrackType=proctrack/linuxproc \
		TaskPlugin=task/none SelectType=select/cons_tres StateSaveLocation=/run SlurmdSpoolDir=/run/slurmd \
		SlurmdLogFile=/run/slurmd.log SlurmctldLogFile=/run/slurmctld.log \
		"$(slurmd -C | head -n 1) NodeAddr=127.0.0.1" 'PartitionName=all Nodes=ALL Default=YES' >/etc/slurm/slurm.conf
	printf '%s\n' CgroupPlugin=cgroup/v2 IgnoreSystemd=yes >/etc/slurm/cgroup.conf
	mkdir -p /sys/fs/cgroup/system.slice /run/munge /etc/munge /var/{lib,log}/munge
	# Debian's Slurm loads PMIx by a link of libpmix-dev, which the image lacks.
	for folder in /usr/lib/x86_64-linux-gnu{,/pmix2/lib}; do ln -sf libpmix.so.2 "$folder/libpmix.so"; done
	mungekey && munged --force && slurmctld && slurmd || return
	for _ in {1..20}; do sleep 0.5 && prints idle sinfo && return; done
	tail -n 7 /run/slurm*.log
	return 1
}

# has_cores RANKS LAUNCHER...
has_cores() {
	"${@:2}" mpi-fwq --work 12 --samples 100 --out /home/alice 2>&1 </dev/null | tee "$job/said"
	[ "$(grep -c 'on compute core' "$job/said")" = "$1" ] && ! grep -q warning "$job/said"
}

run_batch_job() {
	check 'Slurm starts' start_slurm
	cat >/home/alice/job.sh <<-END
		#!/bin/bash
		#SBATCH --job-name=fwq
		#SBATCH --nodes=1
		#SBATCH --ntasks-per-node=3
		#SBATCH --exclusive
		#SBATCH --time=00:05:00
		#SBATCH --output=fwq.out
		srun --mpi=pmix decouple $fwq --samples 1000
	END
	transcript batch
	user 'cat job.sh'
	record '$' 'sbatch --wait job.sh' as_alice timeout 30
	user 'cat fwq.out'
	check 'decouple before srun gives each rank a core' has_cores 3 as_alice timeout 30 decouple srun -n 3 --mpi=pmix
	scontrol shutdown
	ip address delete 127.0.0.2/8 dev lo
}

guides() {
	install_packages
	measure_noise
	try_machine
	# From here on a busy sibling halves the speed of a CPU.
	./control compete
	run_first_job
	run_slow_jobs
	run_batch_job
	transcript off
	root 'tacet off'
	root 'nproc'
	has '^8$'
}

# measure RUN [decouple]: mk reads in the emulator's log whether the quanta of this run have lost an instruction.
measure() {
	# Open MPI would look for its launcher by a system call between the quanta.
	OMPI_MCA_mpi_event_tick_rate=0 mpirun -n 2 "${@:2}" mpi-fwq --mode step --work 13 --samples 2000 --run-id "$1" --out "$job"
}

silence() {
	local storm
	check 'two ranks run on Linux' measure 0
	check 'they run on whole cores' eval 'tacet on && measure 1 decouple'
	tacet-storm --cpu 0 --before-job --ready stormy >/dev/null &
	storm=$!
	./control await-file . stormy
	check 'they run under the storm' measure 2 decouple
	check 'they run under the storm and the guard' eval 'tacet off && tacet on --guarded && measure 3 decouple'
	kill $storm
	wait $storm
	check 'they run under the guard' measure 4 decouple
	check 'tacet check and decouple status name the guard' eval 'prints guarded tacet check && prints ^guarded decouple status'
	check 'KVM loads after the guard' eval 'tacet off && modprobe kvm_amd && ls /dev/kvm'
}

"$1"
plan
