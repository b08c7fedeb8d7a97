#!/bin/sh
# Makes software.ext4 in the current directory: packages from conda-forge, for a machine that mounts it on /opt/site.
set -e
for package in openmpi=5 mpich=4 impi_rt apptainer openjdk=17 'gromacs=2024.*=nompi_h*' mkl pigz; do
	name=${package%%=*}
	micromamba create -qy --override-channels -c conda-forge -p "$PWD/site/$name" --relocate-prefix "/opt/site/$name" "$package"
done
# Installed, Debian's package would start a service.
(cd site && apt-get -qq -o APT::Sandbox::User=root download prometheus-node-exporter && dpkg-deb -x ./*.deb exporter)
/sbin/mke2fs -q -t ext4 -d site software.ext4 5G
# build-mpi.sh needs these. Intel MPI runs programs that are built with MPICH.
mv site/mpich site/openmpi .
rm -rf site
