#!/bin/sh
# The checks of `mk test make`, inside the test machine. The current directory has the archive and decouple.ko.
# The machine has no compiler, so the built module is put where DKMS would put it.
set -e
mkdir /root/unpacked
tar -xzf tacet-*.tar.gz -C /root/unpacked --strip-components=1
install -D decouple.ko "/lib/modules/$(uname -r)/updates/decouple.ko"
depmod
installer=/root/unpacked/install
driver=/sys/kernel/decouple

# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

files() { find /opt /usr/local /usr/src /etc/systemd ! -type d | sort; }
calls() { cat $driver/core2/syscalls; }

ranks_run() {
    before=$(calls) &&
        mpirun -n 2 --oversubscribe /opt/tacet/bin/decouple /opt/tacet/bin/mpi-fwq --samples 20 --work 10 --out /tmp &&
        [ "$(calls)" -gt "$before" ]
}

old_glibc_suffices() { grep -rahoE 'GLIBC_2\.[0-9]+' /root/unpacked | sort -V | tail -n 1 | grep -x GLIBC_2.34; }

# The system's libgcc_s would take the place of a newer one that the user's program loads later.
preloads_no_libgcc() { [ "$(grep -ac libgcc_s /root/unpacked/lib/libdecouple-preload.so)" = 0 ]; }

# ldconfig creates a link for each SONAME that is no file's name.
has_all_links() {
    before=$(ls /root/unpacked/lib) && ldconfig -n /root/unpacked/lib && [ "$(ls /root/unpacked/lib)" = "$before" ]
}

bad_prefixes() {
    mkdir -p /tmp/prefix/share && mount -t tmpfs -o ro none /tmp/prefix/share &&
        PREFIX=/tmp/prefix $installer 2>&1 | grep 'cannot write to /tmp/prefix/share' && [ ! -e /tmp/prefix/bin ] &&
        PREFIX=relative $installer 2>&1 | grep 'absolute path' &&
        $installer --remove 2>&1 | grep 'nothing is installed'
}

installs() {
    PREFIX=/opt/tacet $installer 2>&1 | grep 'not built: install dkms' && ls /usr/src/decouple-*/dkms.conf
}

unit_starts() {
    echo 'TACET_OPTIONS="--cores 2"' >/etc/default/tacet &&
        systemctl enable --now /opt/tacet/lib/systemd/system/tacet.service && [ "$(cat $driver/cores)" = 2 ] &&
        rm /etc/default/tacet && systemctl restart tacet && [ "$(cat $driver/cores)" = 1-2 ]
}

removal() {
    PREFIX=/opt/tacet $installer --remove && [ ! -e $driver ] && files | diff files-before -
}

files >files-before
check 'no program needs more than glibc 2.34' old_glibc_suffices
check 'the preload library brings no libgcc_s into a program' preloads_no_libgcc
check 'ldconfig adds no link that the removal would leave' has_all_links
check 'a read-only or relative prefix is refused before anything is written' bad_prefixes
check 'the installer offers the sources to DKMS, and says that DKMS is missing' installs
check 'the unit switches compute cores on, with the options of /etc/default/tacet' unit_starts
check 'two ranks run decoupled from another prefix' ranks_run
check 'the removal stops the unit and leaves no file' removal
plan
