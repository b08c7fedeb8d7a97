#!/bin/bash
# slurm.sh RANKS: the time of srun on a cluster of one node, with Tacet's plug-in and without.
set -e
tar -xf slurm.tar -C / --keep-directory-symlink && ldconfig
# The packages' scripts would make these links.
for name in slurmctld slurmd slurmstepd; do ln -s $name-wlm /usr/sbin/$name; done
# Slurm resolves no name on a machine that has only the address 127.0.0.1.
ip address add 127.0.0.2/8 dev lo
mkdir -p /run/munge /var/{lib,log}/munge /var/spool/slurm{ctld,d} /sys/fs/cgroup/system.slice
head -c 128 /dev/urandom | install -D -m 400 /dev/stdin /etc/munge/munge.key
printf 'CgroupPlugin=cgroup/v2\nIgnoreSystemd=yes\n' >/etc/slurm/cgroup.conf
{
	echo "SlurmctldHost=$HOSTNAME(127.0.0.1)"
	echo "NodeName=$HOSTNAME NodeAddr=127.0.0.1 CPUs=$1"
	sed 's/^MpiDefault=.*/MpiDefault=none/' /usr/local/lib/tacet/slurm.conf
} >/etc/slurm/slurm.conf
munged --force && slurmctld && slurmd
sleep 2
[ "$(sinfo -h -o %t)" = idle ] || { tail /var/log/slurm*.log >&2 && false; }

# again NAME COMMAND...: the first run fills the page cache. Slurm frees a job's CPUs after the end of srun.
again() { ./timed "$@" >/dev/null && sleep 1 && ./timed "$@" && sleep 1; }

again 'srun --decouple true' srun -n "$1" --decouple /bin/true
again 'srun decouple true' srun -n "$1" decouple /bin/true
again 'srun true' srun -n "$1" /bin/true
mv /etc/slurm/plugstack.conf.d/decouple.conf .
again 'srun true, without the plug-in' srun -n "$1" /bin/true
mv decouple.conf /etc/slurm/plugstack.conf.d
scontrol shutdown && pkill -x munged
