# shellcheck shell=bash
# Jobs as cells. A file with a growing number stands for the processor's energy counter.

user() { runuser -u nobody -- "$@"; }
are_running() { [ "$(cat /sys/kernel/decouple/core*/state | grep -c running)" = "$1" ]; }

zone=/sys/class/powercap/intel-rapl:0
mount -t tmpfs none /sys/class && mkdir -p $zone || exit
echo package-0 >$zone/name
echo 1000000000000 >$zone/max_energy_range_uj
echo 0 >$zone/energy_uj
while sleep 1; do echo $((joules += 100))000000 >$zone/new && mv $zone/new $zone/energy_uj; done >/dev/null 2>&1 &
counter=$!
trap 'kill $counter; umount /sys/class' EXIT
sed -i 's/decouple.so$/& energy/' /etc/slurm/plugstack.conf.d/decouple.conf

endless='srun --mpi=none --decouple=--now sh -c "while :; do :; done"'
job=$(user sbatch --parsable -w node1 -o /dev/null -n 2 --wrap "$endless") || exit
check 'the job is a cell' soon prints '"cores":\[1,2\].*"decoupled_threads":2' cell show "slurm-$job" --json
check 'only Slurm changes the cell' prints 'use srun, scontrol or scancel' cell pause "slurm-$job"
check 'the status has the energy' soon prints "cell slurm-$job: cores 1-2, [0-9]* J" decouple status
scontrol suspend "$job"
check 'an urgent job gets the cores' user srun -w node1 -n 2 --mpi=none --decouple=--now -t 2 true
check 'the suspended cell is stopped' prints stopped cell show "slurm-$job"
scontrol resume "$job"
check 'the resumed job has its cores again' soon are_running 2
scancel "$job"
check 'the cell ends with the job' soon test ! -e /run/tacet-cells/state.json

cat >greedy <<'END'
#!/bin/sh
srun --mpi=none sh -c 'for file in /sys/kernel/decouple/core*/pid; do read pid <$file; [ "$pid" != $$ ] || echo $file; done; i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done; sleep 2'
python3 -c 'b"x" * (200 << 20)'
echo "status $?"
END
job=$(user sbatch --wait --parsable --decouple=--now --mem 100M -w node1 -o greedy.out greedy)
check "the option of sbatch decouples the job's steps" prints 'core[12]/pid' cat greedy.out
check 'the limit of memory holds' prints 'status 137' cat greedy.out
check 'Slurm records the energy' \
	soon prints 'AdminComment=joules@node1.[0-9]*=[1-9][0-9]*,joules@node1' scontrol show job "$job"
sed -i 's/ energy$//' /etc/slurm/plugstack.conf.d/decouple.conf
plan
