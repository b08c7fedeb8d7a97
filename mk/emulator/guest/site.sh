# shellcheck shell=bash
# The disk "software" has packages from conda-forge (mk/build/src/site_software.rs).
site=/opt/site
export PRTE_ALLOW_RUN_AS_ROOT=1 PRTE_ALLOW_RUN_AS_ROOT_CONFIRM=1
mount_software() { mkdir -p $site && mount -o ro "/dev/$(grep -l software /sys/block/vd*/serial | cut -d / -f 4)" $site; }

# with PACKAGE COMMAND...: only the paths that the package's activation sets, so each library has its own defaults.
with() {
	[ "$1" != impi_rt ] || local -x I_MPI_ROOT=$site/$1 FI_PROVIDER_PATH=$site/$1/lib
	PATH=$site/$1/bin:$PATH LD_LIBRARY_PATH=$site/$1/lib "${@:2}"
}
