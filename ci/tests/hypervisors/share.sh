#!/bin/sh
# Offers folders of this machine to an emulated one, only for reading: share.sh VIRTIOFSD WORK FOLDER...
# The script runs in a mount namespace of its own.
set -e
virtiofsd=$1 work=$2
shift 2
# virtiofsd notes its process there.
mount -n -t tmpfs none /run
for folder; do
	mkdir -p "$work/root$folder"
	mount -n --rbind -o ro "$folder" "$work/root$folder"
done
# Without this index each question to apt takes the emulator half a minute.
apt-cache -qq -o Dir::Cache::pkgcache="$work/root/apt.bin" gencaches
echo 'Dir::Cache::pkgcache "/apt.bin";' >"$work/root/apt.conf"
echo 'Dir::Etc::main "/apt.conf";' >"$work/root/apt-start.conf"
exec "$virtiofsd" --socket-path="$work/socket" --rlimit-nofile=0 \
	-o source="$work/root",cache=always,sandbox=chroot,log_level=err
