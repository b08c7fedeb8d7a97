#!/bin/bash
# The Debian packages under Secure Boot: secure-boot.sh install|use VERSION. mk confirms DKMS's key between the two boots.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
version=$2 driver=/sys/kernel/decouple
announce=progress
mount -t securityfs none /sys/kernel/security
mount -t efivarfs none /sys/firmware/efi/efivars

# DKMS makes its key for signatures when it builds the first module, whichever that is.
files() {
	find /boot /etc /opt /srv /usr /var -xdev | grep -v -e ^/var/lib/dpkg -e ^/var/cache -e ^/var/log -e ^/var/lib/dkms/mok | sort
}

is_secure() { prints enabled mokutil --sb-state && grep -F '[integrity]' /sys/kernel/security/lockdown; }

have_version() {
	for name in decouple recouple corectl cell fwq gossip-mgr; do $name --version | grep -w "$version" || return; done
}

# The image's dpkg installs no manual pages.
have_pages() { for name in decouple gossip-mgr fwq; do dpkg-deb -c "$name"_*.deb | grep man/man1/ || return; done; }

take_newer_mpi() {
	prints libopenmpi40 dpkg-deb -f gossip-mgr_*.deb Depends && ! dpkg-deb -f fwq_*.deb Depends | grep -v libopenmpi40 | grep mpi
}

asks_for_enrolment() {
	! tacet on 2>refusal && cat refusal && cat password password | sh -c "$(grep -o 'mokutil .*' refusal)" &&
		prints DKMS mokutil --list-new
}

sees_no_obstacle() { tacet check | tee said && grep '^verdict: .*can run here' said && ! grep mokutil said; }
switches_on() { tacet on && tacet status; }

ranks_run() {
	mpirun -n 2 decouple mpi-fwq --mode step --samples 100 --work 13 --out /tmp && grep -vx 0 $driver/core*/syscalls
}

has_library() {
	ls /usr/include/decouple.h && ldconfig -p | grep libdecouple.so.0 &&
		readlink /usr/lib/x86_64-linux-gnu/libdecouple.so.0 | grep -F "$version"
}

computes_beside_firmware() {
	tacet off && tacet on --guarded || return
	decouple -c 2 sh -c 'until [ -e called ]; do :; done' &
	soon grep -vx 0 $driver/core2/pid && mokutil --sb-state && touch called && wait $!
}

switches_off() { tacet off && [ "$(nproc)" = 3 ]; }

manager_starts() {
	printf '[advice]\ninterval_s = 5\n' >/etc/gossip-mgr.toml
	gossip-mgr run &
	trap 'kill $!; wait $!; rm /etc/gossip-mgr.toml' EXIT
	soon gossip-mgr status
}

leave_nothing() {
	tacet on && dpkg --purge tacet decouple decouple-dkms fwq gossip-mgr && [ ! -e /sys/module/decouple ] &&
		files | diff /root/before -
}

if [ "$1" = install ]; then
	sh without-tacet.sh
	# If mk has compiled the module, DKMS only signs and installs it.
	[ ! -e decouple.ko ] || echo "MAKE[0]='cp $PWD/decouple.ko .'" >/etc/dkms/decouple.conf
	files >/root/before
	check 'Secure Boot is on' is_secure
	check 'all packages are installed' dpkg -i ./*.deb
	check 'every command says its version' have_version
	check 'the packages have manual pages' have_pages
	check "the packages also take Debian 13's Open MPI" take_newer_mpi
	check "tacet check says how to enrol DKMS's key" prints '^signed: .*mokutil --import' tacet check
	check 'tacet on is refused, and names a command that asks for the enrolment' asks_for_enrolment
else
	check 'tacet check sees the driver, its key and no obstacle' sees_no_obstacle
	check 'tacet on loads the module that DKMS signed for this kernel' switches_on
	check 'two ranks run decoupled' ranks_run
	check 'the library has its header, its SONAME and the number of the release' has_library
	check 'a thread computes under the guard while Linux calls the firmware' computes_beside_firmware
	check 'tacet off gives the cores back' switches_off
	check 'the node manager starts with a configuration' manager_starts
	check 'mk knows its sources and that it is installed' prints '^ok .*tree' env HOME=/tmp tacet lab doctor
	check 'removed packages leave no file and no loaded module' leave_nothing
fi
plan
