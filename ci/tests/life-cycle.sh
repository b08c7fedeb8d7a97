#!/bin/bash
# The life of the Debian packages under systemd, inside the test machine. The current directory has decouple.ko, this
# release's packages, and an earlier release's in `earlier`. The machine has no compiler, so the built module is put where
# DKMS would put it.
install -D decouple.ko "/lib/modules/$(uname -r)/updates/decouple.ko"
depmod
driver=/sys/kernel/decouple
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

files() { find /etc /usr /run/tacet-* /sys/fs/cgroup/tacet* ! -type d 2>/dev/null | grep -v ^/run/tacet-on/root | sort; }
add() { dpkg --force-unsafe-io -i "$@"; }
shows() { cell show job --json | grep -q "$1"; }
ticks() { cut -d ' ' -f 14 "/proc/$(<job)/stat"; }
has_computed() { (($(ticks) > $1)); }
computes() { soon has_computed $(($(ticks) + 10)); }
is_off() { [ ! -e /sys/module/decouple ] && [ "$(nproc)" = 3 ]; }

# A cell with a decoupled program, whose number is in the file `job`.
start_job() {
    cell create job --cores 1 || return
    cell run job -- decouple sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1 &
    echo $! >job
    soon shows '"decoupled_threads":1'
}

upgrade() {
    add earlier/decouple_*.deb earlier/fwq_*.deb && tacet on && start_job && cell pause job &&
        add decouple_*.deb fwq_*.deb && cell resume job && shows '"decoupled_threads":1' && computes
}

off_after_upgrade() { ! tacet off --force && cell delete job --force && tacet off && is_off; }

ranks_run() {
    tacet on && mpirun -n 2 --oversubscribe decouple mpi-fwq --samples 20 --work 10 --out /tmp &&
        [ "$(<$driver/core2/syscalls)" -gt 0 ]
}

unit_takes_over() { systemctl enable --now tacet && systemctl is-active tacet && [ -e $driver ]; }

refused_removal() {
    start_job && cell pause job && ! dpkg --purge decouple && shows '"paused"' && systemctl is-active tacet
}

unit_stops() {
    xargs kill -KILL </sys/fs/cgroup/tacet-cells/manager/cgroup.procs && systemctl stop tacet &&
        [ "$(systemctl is-active tacet)" = inactive ] && is_off && computes && kill "$(<job)"
}

has_documents() {
    dpkg-deb -x decouple_*.deb unpacked && cd unpacked/usr/share && ls doc/decouple/docs/install.md zsh/*/_corectl &&
        zcat man/man1/cell.1.gz | grep 'swap\\-out' && bash -n bash-completion/completions/decouple
}

check_names_no_host() { hostname n4711 && tacet check --json >report && grep '"loaded": {' report && ! grep n4711 report; }

purge() {
    systemctl start tacet && check_names_no_host && dpkg --purge decouple fwq && is_off && files | diff files-before -
}

files >files-before
check 'the packages are upgraded while a cell is paused' upgrade
check "tacet off undoes the earlier release's tacet on" off_after_upgrade
check 'two ranks run decoupled' ranks_run
check 'the unit starts after tacet on' unit_takes_over
check 'the removal is refused beside a cell, and changes nothing' refused_removal
check 'the unit stops beside a paused cell without a manager, and the job goes on' unit_stops
check 'the packages have the manual, the options of verbs, and completions' has_documents
check 'a purge leaves no module and no file' purge
plan
