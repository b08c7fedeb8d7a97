#!/bin/bash
# The job of `mk test open-cpus`: open-cpus.sh MILLISECONDS SEED
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
# shellcheck source=ci/tests/calls/delegate.sh
. ./delegate.sh
announce=progress cpus=/sys/devices/system/cpu

switches_smt() {
	echo off >$cpus/smt/control && grep -x 0,2,4,6 $cpus/online && grep -x 2 $cpus/cpu2/topology/thread_siblings_list &&
		runs_on_core 2 && echo on >$cpus/smt/control && grep -x 0-7 $cpus/online
}

# beside MASK COMMAND...: a daemon computes in a cpuset of these CPUs while the command runs.
beside() {
	mkdir -p /sys/fs/cgroup/beside && echo "$1" >/sys/fs/cgroup/beside/cpuset.cpus || return
	(echo 0 >/sys/fs/cgroup/beside/cgroup.procs && exec ./scenes daemon) &
	"${@:2}"
	local status=$?
	kill $! && return $status
}

# The rank computes for 0.6 s, and sleeps for as long.
shared_job() { prints "$1" decouple -c 2 ./scenes half-awake && prints "core 2: other tasks have shared it.*: scenes" decouple status; }
is_silent() { ! "$@" 2>&1 | grep .; }

echo '+cpu +cpuset' >/sys/fs/cgroup/cgroup.subtree_control || exit
check "the sibling of a service core is one, too" grep -x 0-1 /sys/kernel/decouple/service_cores
check "other programs keep off a rank's sibling" ./scenes sibling
check "a program leaves that sibling as soon as its affinity has another CPU" ./scenes widened
check "a helper runs on the CPU of its sleeping rank, and the rank does not wait for it" ./scenes helper
delegate 2 4 6 -- env >steps.linux
check "ranks that wait for helpers take at most 1.03 times their undecoupled time" delegates_like_linux 2 4 6
check "a long call leaves the CPU to which a rank comes" ./scenes long-call
check "the core of a real-time task is refused, with that task's name" ./scenes real-time
check "a program that binds itself to an occupied CPU runs there, and is counted" ./scenes binding
check "it takes turns with a process that has left that CPU" ./scenes bound-later
check "so does one that never preempts at a wake" ./scenes batch-later
check "so do processes that have left it for different cpusets" ./scenes two-cpusets
check "and two helpers, of which one borrows the CPU" ./scenes two-helpers
check "a helper that wakes goes before a busy process of its CPU" ./scenes helper-first
check "a process that wakes often does not starve a busy one" ./scenes restless
check "a real-time task there stops those that have left, and does not starve them" ./scenes real-time-later
check "it runs before the thread that has woken it" ./scenes real-time-first
check "a job hears who has had its sibling while it was awake" beside 3 shared_job 'core 2 for [45].\.. % .*(scenes [56]..\.. ms)'
check "a job hears who has shared its CPU" beside 2 shared_job 'core 2 for [2-4].\.. % .*(scenes [4-6]..\.. ms)'
check "a job hears nothing of a daemon that has another CPU" beside 0-3 is_silent decouple -c 2 ./scenes half-awake
check "a job hears how long its helpers have waited for a CPU" prints 'waited 1\.[12] s for a CPU' decouple -c 2 ./scenes queue
check "busy daemons of all classes delay no call by 50 us" ./scenes classes
check "the deputies leave a daemon half of its core, and their time is steal" ./scenes budget
check "the cgroup of a rank pays for the interrupts that its deputy takes" ./scenes pays
check "a rank pays for its remote calls" ./scenes pays-calls
check "the move of a throttled rank does not wait for its quota" ./scenes throttled
check "an occupied core counts no ticks and no switches" ./scenes counters
check "random ranks, daemons, masks, cpusets, quotas and hotplug keep the rule" ./mix "$1" "$2"
check "SMT can be switched off and on" switches_smt
check "Linux has found no fault" log_is_clean
plan
