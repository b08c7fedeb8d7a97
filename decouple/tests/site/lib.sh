# shellcheck shell=bash
# Functions of the scripts that run on a machine like a site's.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress around=ending_its_jobs
driver=/sys/kernel/decouple
cpus=/sys/devices/system/cpu
export HOME=/root OMP_NUM_THREADS=1 OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
# The machine boots with one CPU, because QEMU can fail when Linux patches its code before stale.ko is loaded.
for file in "$cpus"/cpu[1-9]*/online; do echo 1 >"$file"; done
# The image's aids. Its copy of the topology is not made either, because the module is loaded after the boot.
sed -i '/oversubscribe/d' /etc/openmpi/openmpi-mca-params.conf
rm -f /usr/lib/systemd/system-environment-generators/50-tacet
# With packages, mk has removed the image's own programs. The suite `package` has DKMS build the module.
if [ -n "$(compgen -G '*.deb')" ]; then
	dpkg --force-unsafe-io -i decouple_*.deb fwq_*.deb gossip-mgr_*.deb || exit
	echo optional /usr/lib/decouple/spank-decouple.so >/etc/slurm/plugstack.conf.d/decouple.conf
fi

# The disk "software" has the packages from conda-forge.
site=/opt/site
mount_software() { mkdir -p $site && mount -o ro "/dev/$(grep -l software /sys/block/vd*/serial | cut -d / -f 4)" $site; }

# with PACKAGE COMMAND...
with() { PATH=$site/$1/bin:$PATH LD_LIBRARY_PATH=$site/$1/lib I_MPI_FABRICS=shm "${@:2}"; }

# LLVM's OpenMP must replace gcc's. Beside a preloaded run-time, gcc's would bind the first thread to one CPU.
with_llvm() { mkdir -p llvm && ln -sf /usr/lib/x86_64-linux-gnu/libomp.so.5 llvm/libgomp.so.1 && LD_LIBRARY_PATH=llvm "$@"; }

ending_its_jobs() { trap 'jobs -p | xargs -r kill; wait' EXIT && "$@"; }

# One machine's processor is a Skylake. The whole cores of layouts.sh include all of its second socket.
on() {
	local cores=()
	[[ $* == *--siblings* || $(<$cpus/present) != 0-7 ]] || cores=(--cores 2-7)
	tacet on --module decouple.ko --accept-cpu-flaws "${cores[@]}" ${GUARD:+"$GUARD"} "$@"
}
groupadd -f tacet
online() { [ "$(<$cpus/online)" = "$1" ]; }
has_thread() { [ "$(<"$driver/core$1/tid")" != 0 ]; }
has_all_probes() { ! dmesg | grep 'cannot hook or call'; }

# Waits until Linux has all CPUs that it has between jobs.
settled() { grep -q siblings $driver/layout || soon online "$(<$cpus/present)"; }

# Runs a command with a time limit. Its output is in /run/out and /run/err.
run() {
	local status=0
	timeout -k 10 600 "$@" </dev/null >/run/out 2>/run/err || status=$?
	cat /run/out /run/err
	return $status
}

# runs_on PATTERN COMMAND...: the cores that the threads of `where` print, by rank and core, match the pattern.
runs_on() {
	local pattern=$1
	shift
	run "$@" && [[ $(grep -E '^[0-9]+ [0-9L]' /run/out | sort -n | cut -d ' ' -f 2 | xargs) =~ ^($pattern)$ ]]
}

# The same on a machine without other jobs, and without a word of decouple. A slow host can make any sibling look busy.
gets() { settled && runs_on "$@" && ! grep -v -e 'work on its SMT siblings' -e 'on the way to Linux and back' /run/err | grep decouple:; }

says() { run "${@:2}" && grep -qe "$1" /run/err; }

is_refused() {
	run "${@:2}"
	# A launcher that waits for ever meets the time limit.
	[[ ! $? =~ ^(0|124|137)$ ]] && grep -qe "$1" /run/err
}

# spin CORE: a process computes there until the check ends.
spin() {
	decouple -c "$1" sh -c 'while :; do :; done' &
	soon has_thread "$1"
}

# Of the time that the line of a CPU in /proc/stat gains, at least half is user time.
looks_busy() {
	{ grep "^cpu$1 " /proc/stat && sleep 2 && grep "^cpu$1 " /proc/stat; } |
		awk '{ print; user = $2 - user; idle = $5 - idle } END { exit !(NR == 2 && user >= 100 && idle < user) }'
}

# limited FILE VALUE COMMAND...: runs the command in a cgroup with this setting.
limited() {
	local group=/sys/fs/cgroup/limited-$BASHPID
	echo +cpu +cpuset +memory >/sys/fs/cgroup/cgroup.subtree_control && mkdir "$group" && echo "$2" >"$group/$1" &&
		echo 0 >"$group/cgroup.procs" && "${@:3}"
}

# Slurm resolves no name on a machine that has only 127.0.0.1.
prepare_slurm() { ip address add 127.0.0.2/8 dev lo; }
is_state() { [[ $(sinfo -ho %T) =~ ^($1)$ ]]; }

# start_slurm TASK-PLUGINS
start_slurm() {
	local kept=CpuSpecList=0,1
	! grep -q siblings $driver/layout || kept=''
	systemctl stop slurmd slurmctld
	settled
	printf '%s\n' ClusterName=site "SlurmctldHost=$(hostname)" SlurmUser=root MpiDefault=none ReturnToService=2 \
		ProctrackType=proctrack/cgroup "TaskPlugin=$1" SelectType=select/cons_tres SelectTypeParameters=CR_Core_Memory \
		DefMemPerCPU=200 MessageTimeout=100 "StateSaveLocation=$(mktemp -d)" SlurmdSpoolDir=/var/lib/slurm/slurmd \
		"$(slurmd -C | head -n 1) $kept" 'PartitionName=all Nodes=ALL Default=YES' >/etc/slurm/slurm.conf
	printf '%s\n' ConstrainCores=yes ConstrainRAMSpace=yes >/etc/slurm/cgroup.conf
	systemctl start munge slurmctld slurmd && soon is_state idle
}
