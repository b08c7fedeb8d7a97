#!/bin/bash
# Turns this machine's disk into the image of a cluster's nodes. Tacet's settings are those of docs/cluster.md.
# image.sh this|earlier: the packages beside this script are of this release, or of the last release.
# shellcheck source=ci/tests/site/lib.sh
. ./lib.sh
units=/etc/systemd/system
sh without-tacet.sh
rm /etc/slurm/plugstack.conf.d/decouple.conf

# Under setarch the running kernel seems to be a Linux 2.6, so a package that asked for it would index the wrong modules.
install_by_chroot() {
	mount --rbind / /mnt && setarch --uname-2.6 chroot /mnt dpkg --force-unsafe-io -i "$PWD"/{decouple_,decouple-module-,fwq_}*.deb &&
		umount -l /mnt && modinfo -n decouple && [ ! -e /sys/module/decouple ] && [ ! -e /var/lib/tacet ] &&
		[ "$(systemctl is-enabled tacet)" = disabled ]
}

# The emulated nodes have one core each, and are slow.
configure_slurm() {
	printf '%s\n' ClusterName=site SlurmctldHost=node1 SlurmUser=root MpiDefault=none ReturnToService=2 \
		ProctrackType=proctrack/cgroup TaskPlugin=task/cgroup,task/affinity SelectType=select/cons_tres SelectTypeParameters=CR_Core \
		MessageTimeout=100 BatchStartTimeout=600 UnkillableStepTimeout=600 SlurmdTimeout=1800 \
		StateSaveLocation=/var/lib/slurm/slurmctld SlurmdSpoolDir=/var/lib/slurm/slurmd \
		SlurmctldLogFile=/var/log/slurmctld.log SlurmdLogFile=/var/log/slurmd.log JobCompType=jobcomp/filetxt JobCompLoc=/var/log/jobs \
		'NodeName=node[1-3] CPUs=1' 'PartitionName=all Nodes=ALL Default=YES' >/etc/slurm/slurm.conf
	echo ConstrainCores=yes >/etc/slurm/cgroup.conf
	# Debian's Slurm loads PMIx by a link of libpmix-dev, which the image lacks.
	for folder in /usr/lib/x86_64-linux-gnu{,/pmix2/lib}; do ln -sf libpmix.so.2 "$folder/libpmix.so"; done
	drop_in slurmctld.service '[Unit]' ConditionHost=node1
}

drop_in() { mkdir -p "$units/$1.d" && printf '%s\n' "${@:2}" >"$units/$1.d/test.conf"; }

follow_the_manual() {
	from_manual HealthCheckProgram >>/etc/slurm/slurm.conf &&
		from_manual 'TACET_OPTIONS.*IMAGE' | sed 's,[$]IMAGE,/,g; s/--siblings/& --accept-smt-risk/' | bash -e
}

# The host has compiled the last release's module.
install_earlier() {
	dpkg --force-unsafe-io -i ./{decouple_,fwq_}*.deb && install -D decouple.ko "/lib/modules/$(uname -r)/updates/decouple.ko" && depmod &&
		echo 'TACET_OPTIONS="--siblings --accept-smt-risk"' >/etc/default/tacet && mkdir -p /var/lib/tacet &&
		echo optional /usr/lib/decouple/spank-decouple.so >/etc/slurm/plugstack.conf.d/decouple.conf && systemctl enable tacet
}

# The first node serves /home and the records. Each node runs the commands that come to its port 7000, which only the
# other nodes can reach.
configure_nodes() {
	printf '%s\n' '127.0.0.1 localhost' '10.1.0.1 node1' '10.1.0.2 node2' '10.1.0.3 node3' >/etc/hosts
	printf '%s\n' '/dev/vda / ext4 ro' 'tmpfs /tmp tmpfs mode=1777' 'tmpfs /srv tmpfs mode=755' 'tmpfs /home tmpfs mode=755' >/etc/fstab
	cat >/usr/local/sbin/node-begins <<-'END'
		#!/bin/sh -e
		echo 1 >/sys/devices/system/cpu/cpu1/online
		mkdir /run/written /run/work
		mount -t overlay -o lowerdir=/var,upperdir=/run/written,workdir=/run/work overlay /var
		ip address add "10.1.0.$(hostname | tr -d a-z)/24" dev eth1
		ip link set eth1 up
	END
	# The initramfs mounts the root writable, and systemd's own remount would race with the early units' writes.
	printf '%s\n' '#!/bin/sh -e' 'mount -o remount,ro /dev/vda /' 'exec /usr/lib/systemd/systemd' >/usr/local/sbin/read-only-init
	chmod +x /usr/local/sbin/{node-begins,read-only-init}
	printf '%s\n' '[Unit]' DefaultDependencies=no 'Before=local-fs-pre.target sysinit.target network-online.target' Wants=local-fs-pre.target \
		'[Service]' Type=oneshot RemainAfterExit=yes ExecStart=/usr/local/sbin/node-begins '[Install]' WantedBy=sysinit.target >$units/node.service
	printf '%s\n' '[Socket]' ListenStream=7000 Accept=yes '[Install]' WantedBy=sockets.target >$units/orders.socket
	printf '%s\n' '[Service]' ExecStart=-/bin/bash StandardInput=socket KillMode=process >$units/orders@.service
	groupadd hpc && useradd -M -u 1000 -G hpc user || return
	from_manual 'Where=/var/lib/tacet' | sed 's/=server:/=node1:/; s/^Options=.*/&,retry=10/' >$units/var-lib-tacet.mount
	drop_in var-lib-tacet.mount '[Unit]' 'ConditionHost=!node1' '[Mount]' TimeoutSec=infinity
	systemctl enable node.service orders.socket && systemctl mask chrony.service getty.target timers.target e2scrub_reap.service
}

check 'the image gets Slurm and a network' eval 'configure_slurm && configure_nodes'
if [ "$1" = earlier ]; then
	check 'the packages of 0.4.0 go into the image' install_earlier
else
	check 'the packages install by chroot, and neither start anything nor ask the running kernel' install_by_chroot
	check "the manual's settings go into the image" follow_the_manual
fi
plan
