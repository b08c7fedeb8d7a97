#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# Runs a job with the settings of a strict site. The kernel's command line has switched ftrace off.
# shellcheck source=linux-guest-patches/tests/module/lib.sh
. ./module-lib.sh
group=/sys/fs/cgroup/site

# The test of compaction fills three quarters of the machine, so the limit lies just above that.
grep -qx 0 /proc/sys/kernel/ftrace_enabled && start_auditd &&
	echo +memory >/sys/fs/cgroup/cgroup.subtree_control && mkdir $group &&
	echo 720M >$group/memory.max && echo 0 >$group/cgroup.procs &&
	exec prlimit --memlock=65536 --nofile=256 setpriv --bounding-set -ipc_lock sh tests.sh
echo "the site's settings cannot be made" >&2
exit 1
