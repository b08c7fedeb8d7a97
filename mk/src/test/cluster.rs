//! Slurm and MPICH on a cluster of Tacet nodes. These tests take many minutes, so `mk test` without
//! a suite leaves them out.

use super::tally::Tally;
use crate::build::Builder;
use crate::cluster::fault::Fault;
use crate::cluster::nodes::{self, Boot, node};
use crate::cluster::slurm::{PACKAGES, settle};
use crate::cluster::torture::{Outcome, Torture, torture};
use crate::machine::qemu::{Machine, System};
use crate::machine::split::Service;
use anyhow::{Result, ensure};
use std::time::Duration;

const NODES: u32 = 2;
/// Compute cores of a node; one more is Linux's.
const SLOTS: u32 = 2;

type Case = fn(&Builder) -> Result<()>;

const CASES: [(&str, Case); 13] = [
    (
        "cluster: in memory that nodes share, a thousand more steps of ranks on both make no calls but polls",
        silent_steps,
    ),
    ("cluster: srun --decouple gives each MPI rank of two jobs a core, until they are cancelled", shared_nodes),
    ("cluster: a job's cores are for nobody else, whether or not it has begun to use them", reserved),
    (
        "cluster: a job with --decouple is a cell, which has its limits, makes room for an urgent job, and ends with it",
        cells,
    ),
    ("cluster: after each random change of jobs Slurm, the cells, their cgroups and the driver agree", changing_jobs),
    ("cluster: MPICH's mpiexec gives each rank on both nodes a core", mpich),
    ("cluster: 20 jobs at once, some of them killed, end as they should and leave no core behind", many_jobs),
    (
        "cluster: a job whose node dies gives the others' cores back, and begins anew when the node is there",
        |builder| lost_node(builder, Fault::Kill),
    ),
    ("cluster: so does one whose node stands still for a while", |builder| lost_node(builder, Fault::Stop)),
    ("cluster: and one whose node is cut off for a while", |builder| lost_node(builder, Fault::Partition)),
    (
        "cluster: mk cluster status tells of a full disk, a missing link, a wrong clock and a slow node, until it is healed",
        told,
    ),
    ("cluster: gossip-mgr has Slurm drain a hot node, and resume it", hot_node),
    ("cluster: a wrong clock, key or version, and another cluster's machine, are told in a line each", strangers),
];

/// Another user's job only sleeps on its cores. The script checks what root, a step of this job,
/// and the next job can do with these cores.
const RESERVED: &str = r#"
cd /tmp
user() { runuser -u nobody -- "$@"; }
soon() { for try in $(seq 120); do [ "$(decouple status | grep -c reserved)" = "$1" ] && return; sleep 1; done; decouple status; squeue; exit 1; }
job=$(user sbatch --parsable -w node1 -o /dev/null -n 2 --wrap 'sleep infinity') || exit 1
soon 2
said=$(decouple --now true 2>&1)
echo "$said" | grep 'reserved by PID [0-9]* (slurm_script)' || { echo "root has a core all the same: $said"; exit 1; }
user srun --jobid "$job" -n 2 --mpi=none decouple --now true || exit 1
user scancel "$job"
soon 0
user decouple --now true && user srun -n 4 --mpi=none decouple --now true
"#;

/// Jobs as cells. A file with a growing number stands for the processor's energy counter.
const CELLS: &str = r#"
cd /tmp
user() { runuser -u nobody -- "$@"; }
soon() { for try in $(seq 120); do eval "$1" >/dev/null && return; sleep 0.5; done; echo "not: $1"; cell list; decouple status; squeue; tail /var/log/slurmd.log; exit 1; }
running() { [ "$(cat /sys/kernel/decouple/core*/state | grep -c running)" = "$1" ]; }
zone=/sys/class/powercap/intel-rapl:0
mount -t tmpfs none /sys/class && mkdir -p $zone && trap 'kill $counter; umount /sys/class' EXIT
echo package-0 >$zone/name; echo 1000000000000 >$zone/max_energy_range_uj; echo 0 >$zone/energy_uj
while sleep 1; do echo $((joules += 100))000000 >$zone/new; mv $zone/new $zone/energy_uj; done >/dev/null 2>&1 &
counter=$!
sed -i 's/decouple.so$/& energy/' /etc/slurm/plugstack.conf.d/decouple.conf

job=$(user sbatch --parsable -w node1 -o /dev/null -n 2 --wrap 'srun --mpi=none --decouple=--now sh -c "while :; do :; done"') || exit 1
soon "cell show slurm-$job --json | grep '\"cores\":\[1,2\].*\"decoupled_threads\":2'"
cell pause "slurm-$job" 2>&1 | grep 'use srun, scontrol or scancel' || exit 1
soon "decouple status | grep 'cell slurm-$job: cores 1-2, [0-9]* J'"
scontrol suspend "$job"
user srun -w node1 -n 2 --mpi=none --decouple=--now -t 2 true || exit 1
cell show "slurm-$job" | grep stopped || exit 1
scontrol resume "$job"
soon 'running 2'
scancel "$job"
soon '[ ! -e /run/tacet-cells/state.json ]'

cat >greedy <<'END'
#!/bin/sh
srun --mpi=none sh -c 'grep -l $$ /sys/kernel/decouple/core*/pid; i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done; sleep 2'
python3 -c 'b"x" * (200 << 20)'
echo "status $?"
END
job=$(user sbatch --wait --parsable --decouple=--now --mem 100M -w node1 -o greedy.out greedy)
grep 'core[12]/pid' greedy.out && grep 'status 137' greedy.out || { cat greedy.out; exit 1; }
soon "scontrol show job $job | grep 'AdminComment=joules@node1.[0-9]*=[1-9][0-9]*,joules@node1'"
sed -i 's/ energy$//' /etc/slurm/plugstack.conf.d/decouple.conf
"#;

/// On each node local rank 0 has the first core, and rank 1 the second.
const MPICH: &str = r#"
said=$(mpiexec.hydra -n 4 decouple --now -v true 2>&1)
[ "$(echo "$said" | grep -o 'onto core [12]' | sort | uniq -c | xargs)" = '2 onto core 1 2 onto core 2' ] || { echo "$said"; exit 1; }
"#;

/// Makes a node look hot to its gossip-mgr, and then cool again, and waits until Slurm shows the
/// resulting state.
const HOT_NODE: &str = r#"
sensor=/run/hot/class/hwmon/hwmon0 config=/etc/gossip-mgr.toml node=$(hostname)
mkdir -p $sensor
echo 99000 >$sensor/temp1_input
sed -i 's/^dry_run = true/dry_run = false\ninterval_s = 1/' $config
printf '[sensors]\nsys = "/run/hot"\n' >>$config
pkill -x gossip-mgr
while pgrep -x gossip-mgr >/dev/null; do sleep 0.1; done
setsid gossip-mgr run --config $config </dev/null >/dev/null 2>>/var/log/gossip-mgr.log &
soon() { for try in $(seq 60); do scontrol show node $node | grep -q "$1" && return; sleep 1; done; scontrol show node $node; tail /var/log/gossip-mgr.*; exit 1; }
soon 'Reason=gossip-mgr: too hot'
soon 'State=IDLE+DRAIN'
echo 40000 >$sensor/temp1_input
soon 'State=IDLE '
"#;

/// Causes the possible troubles of a node one after the other, and mends each.
const STRANGERS: &str = r#"
mkdir -p /run/other
soon() { # TEXT COMMAND: prints it within a minute
    for try in $(seq 60); do "${@:2}" | grep -q "$1" && return; sleep 1; done
    echo "nobody tells '$1':"; "${@:2}"; exit 1
}
sshd_again() { pid=$(cat /run/sshd.pid); rm /run/sshd.pid; kill -HUP $pid; until [ -e /run/sshd.pid ]; do sleep 0.1; done; }

soon '[(,]sync,' ssh node1 exportfs -v
soon '^its clock is 4[0-9]* s ahead' tacet-cluster check $(($(date +%s) - 4000))
chmod 644 /etc/munge/munge.key
soon 'can read /etc/munge/munge.key' tacet-cluster check
chmod 400 /etc/munge/munge.key
# The date of a kernel that was built early in a month has two spaces. The first node's ssh finds this uname, too.
printf '#!/bin/sh\necho "Linux of Jan  1"\n' >/run/other/uname
chmod +x /run/other/uname
ssh node1 'cat >/usr/local/bin/uname; chmod +x /usr/local/bin/uname' </run/other/uname
unequal=$(tacet-cluster check) equal=$(PATH=/run/other:$PATH tacet-cluster check)
ssh node1 rm /usr/local/bin/uname
[[ $unequal = *'not Linux of Jan  1'* && $equal != *'another version'* ]] || { echo "$unequal; $equal"; exit 1; }
printf '#!/bin/sh
echo Linux of yesterday
' >/run/other/uname
soon 'another version than node1, Linux of yesterday' env PATH=/run/other:$PATH tacet-cluster check

key=/etc/ssh/ssh_host_ed25519_key
cp -p $key /run/other/own
ssh-keygen -q -t ed25519 -N '' -f /run/other/new
cat /run/other/new >$key
sshd_again
soon 'node2 has another host key' ssh node1 tacet-cluster check
cat /run/other/own >$key
sshd_again

head -c 32 /dev/urandom >/run/other/key
chmod 600 /run/other/key
cat >/run/other/config <<'END'
node = { listen = "10.1.0.2:7700", seeds = ["10.1.0.1:7600"], key_file = "/run/other/key", state_dir = "/run/other" }
control = { socket = "/run/other/socket" }
END
gossip-mgr run --config /run/other/config </dev/null >/dev/null 2>/run/other/log &
soon "a machine with another cluster's key" ssh node1 tacet-cluster check
kill $!
"#;

/// The reported trouble for each fault.
const TOLD: [(Fault, &str); 4] = [
    (Fault::DiskFull, "the disk is full"),
    (Fault::Partition, "has no link"),
    (Fault::Clock, "s ahead: Slurm refuses its messages"),
    (Fault::Slow, "it is slow"),
];

/// gossip-mgr detects a node's death within seven seconds; in an emulator it takes longer.
const SEEN_DEAD: &str = "for try in $(seq 60); do gossip-mgr members | grep -q 'node2 *dead' && exit; sleep 1; done; gossip-mgr status; exit 1";

/// Slurm keeps a requeued job waiting for two minutes, and then until its scheduler's next pass.
const RUNS_AGAIN: &str =
    "for try in $(seq 100); do squeue -h -t running | grep -q . && exit; sleep 4; done; squeue; exit 1";

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted: Vec<_> = CASES.iter().filter(|(name, _)| filter.is_none_or(|filter| name.contains(filter))).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let (kernel, archive) = builder.tacet_archive()?;
    let packages: Vec<String> = PACKAGES.into_iter().chain(["mpich"]).map(str::to_owned).collect();
    let image = builder.image_with(&packages)?;
    let machine = Machine::new(SLOTS + 1, "768M");
    let system = System::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let (slots, image) = (SLOTS as usize, image.as_path());
    let (machine, shared_memory) = (&machine, Some(nodes::SHARED_MEMORY));
    let boot =
        Boot { nodes: NODES, io_node: false, machine, system, image, slots, manager: true, shared_memory, meter: None };
    nodes::boot(builder, &boot)?;
    for (name, case) in wanted {
        tally.record(name, case(builder));
    }
    nodes::stop(builder).map(drop)
}

/// Waits until jobs have `taken` cores in all.
fn settled(builder: &Builder, taken: u32) -> Result<()> {
    settle(&nodes::nodes(builder)?, taken)
}

/// Submits a job that does not end by itself.
fn submit(builder: &Builder, ranks: u32) -> Result<()> {
    let program = "srun --decouple mpi-fwq --mode step --samples 2000000 --out /tmp";
    node(builder, 1)?.login(&format!("sbatch -o /dev/null -n {ranks} --wrap '{program}'")).map(drop)
}

fn cancel_all(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login("scancel --me")?;
    settled(builder, 0)
}

/// The number of system calls on a node's first compute core during a job of `steps` steps, without `poll` (7),
/// `sched_yield` (24) and `epoll_wait` (232). A rank makes those when it waits for over a millisecond, which depends on
/// the host's load. ftcoll's tests/silence.rs checks that millisecond.
fn calls(builder: &Builder, steps: u32) -> Result<u32> {
    let job = format!(
        "mpirun -n 2 --map-by node -x LD_PRELOAD=libftcoll.so decouple -c 1 mpi-fwq --mode step --samples {steps} --out /tmp >&2 && \
         awk '$1 !~ /^(7|24|232)$/ {{ calls += $2 }} END {{ print calls }}' /sys/kernel/decouple/core1/syscalls_by_number"
    );
    Ok(node(builder, 1)?.login(&job)?.trim().parse()?)
}

fn silent_steps(builder: &Builder) -> Result<()> {
    let [few, many] = [calls(builder, 500)?, calls(builder, 1500)?];
    // Without the shared memory each step would read and write a socket.
    ensure!(many < few + 500, "500 steps: {few} calls; 1500 steps: {many}");
    Ok(())
}

fn shared_nodes(builder: &Builder) -> Result<()> {
    for taken in [2, 4] {
        submit(builder, 2)?;
        settled(builder, taken)?;
    }
    cancel_all(builder)
}

fn reserved(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login(RESERVED)?;
    settled(builder, 0)
}

fn cells(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login(CELLS)?;
    settled(builder, 0)
}

fn changing_jobs(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login(&format!("python3 - 60 <<'END'\n{}END", include_str!("changing_jobs.py")))?;
    settled(builder, 0)
}

fn mpich(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login(MPICH).map(drop)
}

fn many_jobs(builder: &Builder) -> Result<()> {
    let mut outcome = Outcome::default();
    torture(builder, &Torture { jobs: 20, from: 1, at_once: 20, node_dies: 0, seconds: 20, seed: 1 }, &mut outcome)?;
    ensure!(outcome.wrong.is_empty(), "{}", outcome.wrong.join("\n"));
    Ok(())
}

fn lost_node(builder: &Builder, fault: Fault) -> Result<()> {
    submit(builder, NODES * SLOTS)?;
    settled(builder, NODES * SLOTS)?;
    fault.inflict(builder, NODES)?;
    node(builder, 1)?.login(SEEN_DEAD)?;
    settle(&[node(builder, 1)?], 0)?;
    Fault::Heal.inflict(builder, NODES)?;
    node(builder, 1)?.login(RUNS_AGAIN)?;
    settled(builder, NODES * SLOTS)?;
    cancel_all(builder)
}

fn told(builder: &Builder) -> Result<()> {
    let said = || Ok::<_, anyhow::Error>(node(builder, NODES)?.trouble()?.unwrap_or_else(|| "no answer".into()));
    for (fault, line) in TOLD {
        fault.inflict(builder, NODES)?;
        let with_it = said()?;
        ensure!(with_it.contains(line), "`{line}` is missing: {with_it}");
        Fault::Heal.inflict(builder, NODES)?;
        // A network card takes a moment to detect its link.
        let mut after = said()?;
        for _ in 0..30 {
            if after.is_empty() {
                break;
            }
            std::thread::sleep(Duration::from_secs(1));
            after = said()?;
        }
        ensure!(after.is_empty(), "it was healed, and still: {after}");
    }
    Ok(())
}

fn strangers(builder: &Builder) -> Result<()> {
    node(builder, NODES)?.login(STRANGERS).map(drop)
}

fn hot_node(builder: &Builder) -> Result<()> {
    node(builder, NODES)?.login(HOT_NODE).map(drop)
}
