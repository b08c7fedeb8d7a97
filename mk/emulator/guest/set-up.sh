#!/bin/bash
# Sets a system up after its boot, for every verb of mk: set-up.sh SYSTEM SPARE_CPU RANKS_CPUS [OPTIONS OF tacet on]
set -e
system=$1 spare_cpu=$2 ranks_cpus=$3
shift 3
# shellcheck source=mk/emulator/guest/confine.sh
. ./confine.sh

# Isolates the ranks' CPUs as well as Linux can without a reboot. A rank must enter the cgroup by itself.
isolate() {
	local ranks=/sys/fs/cgroup/ranks
	echo +cpuset >/sys/fs/cgroup/cgroup.subtree_control
	mkdir $ranks
	echo "$ranks_cpus" >$ranks/cpuset.cpus
	echo isolated >$ranks/cpuset.cpus.partition
	# Linux accepts an invalid partition, and tells only a reader. Managed interrupts refuse to move.
	grep -qx isolated $ranks/cpuset.cpus.partition || { cat $ranks/cpuset.cpus.partition && false; }
	for irq in /proc/irq/*/smp_affinity_list; do echo "$spare_cpu" >"$irq" || :; done 2>/dev/null
	taskset -c "$spare_cpu" sed -n 's/^Cpus_allowed:.//p' /proc/self/status >/sys/devices/virtual/workqueue/cpumask
}

case $system in
stock | idle-siblings | boot-mode-linux | boot-mode) ;;
confined | tuned)
	confine "$spare_cpu"
	# Linux then moves no page that a rank has locked (fwq/mpi/lock.c).
	sysctl -q vm.compact_unevictable_allowed=0
	;;
partition) isolate ;;
siblings) tacet on --module decouple.ko --siblings --accept-smt-risk "$@" ;;
whole-cores) tacet on --module decouple.ko "$@" ;;
*) echo "set-up.sh: there is no system $system" && false ;;
esac
