#!/bin/bash
# The job of `mk test open-cpus`: open-cpus.sh MILLISECONDS SEED
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress cpus=/sys/devices/system/cpu

switches_smt() {
	echo off >$cpus/smt/control && grep -x 0,2,4,6 $cpus/online && grep -x 2 $cpus/cpu2/topology/thread_siblings_list &&
		runs_on_core 2 && echo on >$cpus/smt/control && grep -x 0-7 $cpus/online
}

echo '+cpu +cpuset' >/sys/fs/cgroup/cgroup.subtree_control || exit
check "the sibling of a service core is one, too" grep -x 0-1 /sys/kernel/decouple/service_cores
check "other programs keep off a rank's sibling" ./scenes sibling
check "a helper runs on the CPU of its sleeping rank, and the rank does not wait for it" ./scenes helper
check "a long call leaves the CPU to which a rank comes" ./scenes long-call
check "the core of a real-time task is refused, with that task's name" ./scenes real-time
check "a program that binds itself to an occupied CPU runs there, and is counted" ./scenes binding
check "busy daemons of all classes delay no call by 50 us" ./scenes classes
check "the deputies leave a daemon half of its core, and their time is steal" ./scenes budget
check "the move of a throttled rank does not wait for its quota" ./scenes throttled
check "an occupied core counts no ticks and no switches" ./scenes counters
check "random ranks, daemons, masks, cpusets, quotas and hotplug keep the rule" ./mix "$1" "$2"
check "SMT can be switched off and on" switches_smt
check "Linux has found no fault" log_is_clean
plan
