#!/bin/sh
# site-software.sh PACKAGE...: makes software.ext4 in the current directory, for a machine that mounts it on /opt/site. The packages
# are conda-forge's, but for `exporter`.
set -e
mkdir site
for package; do
	name=${package%%=*}
	if [ "$name" = exporter ]; then
		# Installed, Debian's package would start a service.
		(cd site && apt-get -qq -o APT::Sandbox::User=root download prometheus-node-exporter && dpkg-deb -x ./*.deb exporter)
	else
		micromamba create -qy --override-channels -c conda-forge -p "$PWD/site/$name" --relocate-prefix "/opt/site/$name" "$package"
	fi
done
/sbin/mke2fs -q -t ext4 -d site software.ext4 5G
# Programs are built against these. Intel MPI runs programs that are built with MPICH.
for name in mpich openmpi; do [ ! -e "site/$name" ] || mv "site/$name" .; done
rm -rf site
