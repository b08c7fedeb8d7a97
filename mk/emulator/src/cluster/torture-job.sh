#!/bin/sh
# Every second job waits with its fate until the ranks are on their cores. The other jobs meet theirs at
# any moment.
begun() {
    [ $((SLURM_JOB_NAME % 2)) = 1 ] || until grep -q 'onto core' "/home/torture/$SLURM_JOB_NAME" || ! kill -0 $!; do sleep 1; done
    sleep "$1"
}
mpi='--decouple=-v mpi-fwq --mode start --duration-us 20000 --out /tmp --samples'
# Starts processes without MPI, whose start takes long. Only every fifth endless one computes: the
# emulator's host has few processors.
own() { srun --mpi=none decouple -v --now "$@"; }
endless='exec sleep infinity'
[ $((SLURM_JOB_NAME % 5)) != 0 ] || endless='while :; do :; done'
# shellcheck disable=SC2046,SC2086 # lists of options and of PIDs
case $1 in
computes) srun $mpi "$2" --warmup 1 ;;
sleeps) own sleep "$2" ;;
leaves)
    srun --mpi=none sh -c 'setsid decouple --now sleep infinity </dev/null >/dev/null 2>&1 &
        until grep -q sleep /proc/$!/comm; do sleep 1; done'
    ;;
killed | shot)
    if [ "$1" = killed ]; then srun $mpi 50000 & else own sh -c "$endless" & fi
    begun "$2"
    # Leave out the PID -1 of a task that has not begun, because kill takes it for all processes.
    while kill -0 $! && ! kill -9 $(scontrol listpids "$SLURM_JOB_ID.0" "$SLURMD_NODENAME" | awk '$1 > 1 && $4 == 0 { print $1 }'); do
        sleep 1
    done 2>/dev/null
    wait $!
    ;;
cancelled)
    own sh -c "$endless" &
    begun "$2"
    until scancel "$SLURM_JOB_ID"; do sleep 1; done
    wait $!
    ;;
*) own sleep infinity ;;
esac
