# The job of `mk bench sharing --parts cells`, on a machine with the compute cores 1 to 4. Each line of `figures` is NAME|UNIT|VALUE.
set -e
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
cd /run/job/results
figure() { echo "$1|$2|$3" >>figures; }
# window NAME COMMAND...: the meter counts the command's instructions. `windows` has the names in order.
window() {
    echo "$1" >>windows
    shift
    rm -f stopped said
    stopwatch --json stopped --output said -- "$@"
    grep -q '"status":0' stopped || { cat said; exit 1; }
}
on_cores() { until [ "$(grep -c -v '^0$' /sys/kernel/decouple/core[1-4]/tid | grep -c ':1')" = "$1" ]; do sleep 0.1; done; }
solve() { cell run solver-b -- mpirun --oversubscribe -n 2 decouple mpi-imbalance SOLVER | sed 's/.*answer //'; }

cell create paused --cores 2
for thread in 1 2; do cell run paused -- decouple sh -c 'while :; do :; done' & done
for turn in 1 2 3 4 5; do
    on_cores 2
    window version cell --version
    window pause cell pause paused
    cell resume paused
done
cell delete paused --force

cell create limited --cores 0 --cpu-share 30%
cell run limited -- timeout 10 sh -c 'while :; do :; done' || [ $? = 124 ]
figure "of the service core, for a busy loop with --cpu-share 30%" % \
    "$(($(sed -n 's/^usage_usec //p' /sys/fs/cgroup/tacet-cells/limited.cell/cpu.stat) / 100000))"
cell delete limited

# Linux is told that the disk is slower than the emulator's, so that the two writers compete for it.
disk=$(cat /sys/block/vda/dev)
echo "$disk ctrl=user model=linear wbps=4000000 wseqiops=1000 wrandiops=1000" >/sys/fs/cgroup/io.cost.model
echo "$disk enable=1 ctrl=user min=100 max=100" >/sys/fs/cgroup/io.cost.qos
for weight in 100 400; do cell create w$weight --cores 0 --io-weight $weight; done
for weight in 100 400; do
    cell run w$weight -- timeout 10 dd if=/dev/zero of=/var/tmp/w$weight bs=256K oflag=direct &
done
sleep 12
for weight in 100 400; do figure "written with --io-weight $weight, onto one disk" KiB "$(du -k /var/tmp/w$weight | cut -f 1)"; done
for weight in 100 400; do cell delete w$weight --force && rm /var/tmp/w$weight; done
echo "$disk enable=0" >/sys/fs/cgroup/io.cost.qos

# Each line is the time and the cell of each core's thread.
python3 - >timeline <<'END' &
import time
def cell(core):
    try:
        with open(f"/sys/kernel/decouple/core{core}/pid") as pid, open(f"/proc/{int(pid.read())}/cgroup") as cgroup:
            return cgroup.read().strip().rsplit("/", 1)[1].removesuffix(".cell")
    except OSError:
        return "-"
begin = time.monotonic()
while True:
    print(f"{time.monotonic() - begin:.2f}", *map(cell, range(1, 5)), flush=True)
    time.sleep(0.2)
END
recorder=$!

cell create solver-a --cores 1 --memory 200M
cell create solver-b --cores 2 --memory 300M
cell create analysis --cores 1 --memory 100M --processes 20 --cpu-share 30%
cell run solver-a -- mpirun -n 1 decouple mpi-fwq --mode start --samples 1000000 --out /tmp &
on_cores 1
solve >answers

# The analysis computes, and beside that takes all the memory, processes and disk that it can get.
cell run analysis -- decouple sh -c 'while :; do :; done' &
cell run analysis -- sh -c 'while :; do
    python3 -c "b\"x\" * (300 << 20)"
    dd if=/dev/zero of=/var/tmp/fill bs=1M count=8 conv=fsync
    sh -c "for child in \$(seq 40); do sleep 1 & done"
done' 2>/dev/null &
solve >answer &
solver=$!
on_cores 4

window urgent sh -ec 'cell pause solver-b; cell create urgent --cores 2; cell run urgent -- decouple true'
figure "from the pause until an urgent program has run" s "$(sed -E 's/.*"seconds":([0-9]+\..).*/\1/' stopped)"
cell run urgent -- mpirun --oversubscribe -n 2 decouple mpi-imbalance SOLVER
cell delete urgent
cell resume solver-b
wait $solver
cat answer >>answers
figure "programs of the analysis that its limit of memory has killed" '' \
    "$(sed -n 's/^oom_kill //p' /sys/fs/cgroup/tacet-cells/analysis.cell/memory.events)"
cell show solver-a --json | grep -q '"decoupled_threads":1'
kill $recorder
for name in solver-a solver-b analysis; do cell delete $name --force; done

# At its peak the program needs 4 cores.
cell create frames --cores 1
printf '[broker]\ndry_run = false\ninterval_ms = 500\ncells = ["frames"]\n' >/tmp/broker.toml
gossip-mgr run --config /tmp/broker.toml 2>/tmp/broker.log &
until gossip-mgr status >/dev/null 2>&1; do sleep 0.2; done
cell run frames -- gossip-frames 120 2 4 3.2 >frames
