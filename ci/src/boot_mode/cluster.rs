//! Slurm and MPICH on a cluster of Tacet nodes.

use crate::harness::output::all_pass;
use crate::harness::script::{self, with_library};
use crate::harness::shortcuts::Shortcuts;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::cluster::fault::Fault;
use mk_emulator::cluster::nodes::{self, Boot, node};
use mk_emulator::cluster::slurm::{PACKAGES, settle};
use mk_emulator::cluster::torture::{Outcome, Torture, torture};
use mk_emulator::qemu::{Machine, Payload};
use std::time::Duration;

const NODES: u32 = 2;
/// Compute cores of a node; one more is Linux's.
const SLOTS: u32 = 2;

type Case = fn(&Builder) -> Result<()>;

const CASES: [(&str, Case); 15] = [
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
    ("cluster: the kernels' logs are clean before the faults", |builder| have_clean_logs(builder, NODES)),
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
    // The other node has stood still, of which Linux rightly complains.
    ("cluster: the first node's log is clean after the faults", |builder| have_clean_logs(builder, 1)),
];

/// The reported trouble for each fault.
const TOLD: [(Fault, &str); 4] = [
    (Fault::DiskFull, "the disk is full"),
    (Fault::Partition, "has no link"),
    (Fault::Clock, "s ahead: Slurm refuses its messages"),
    (Fault::Slow, "it is slow"),
];

/// gossip-mgr detects a node's death within seven seconds; in an emulator it takes longer.
const SEEN_DEAD: &str = "soon prints 'node2 *dead' gossip-mgr members";

/// Slurm keeps a requeued job waiting for two minutes, and then until its scheduler's next pass.
const RUNS_AGAIN: &str =
    "for try in $(seq 100); do squeue -h -t running | grep -q . && exit; sleep 4; done; squeue; exit 1";

/// Runs the wanted tests in one cluster.
pub fn run(builder: &Builder, shortcuts: Shortcuts, wants: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let wanted: Vec<_> = CASES.iter().filter(|(name, _)| wants(name)).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let (kernel, archive) = builder.tacet_archive()?;
    let packages: Vec<String> = PACKAGES.into_iter().chain(["mpich"]).map(str::to_owned).collect();
    let image = builder.image_with(&packages)?;
    let machine = shortcuts.machine(&Machine::new(SLOTS + 1, "768M"));
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let (slots, image) = (SLOTS as usize, image.as_path());
    let (machine, shared_memory) = (&machine, Some(nodes::SHARED_MEMORY));
    let boot = Boot {
        nodes: NODES,
        io_node: false,
        machine,
        system,
        words: &shortcuts.words(""),
        image,
        slots,
        set_up: &[],
        manager: true,
        shared_memory,
        meter: None,
    };
    nodes::boot(builder, &boot)?;
    for (name, case) in wanted {
        tally.record(name, case(builder));
    }
    nodes::stop(builder).map(drop)
}

/// Runs a script of ci/tests on a node.
fn passes(builder: &Builder, number: u32, path: &str) -> Result<()> {
    let script = String::from_utf8(script::file(builder, path)?.1)?;
    all_pass(&node(builder, number)?.login(&with_library(&script))?)
}

/// Checks the kernels' logs of the first `count` nodes.
pub fn have_clean_logs(builder: &Builder, count: u32) -> Result<()> {
    (1..=count).try_for_each(|number| node(builder, number)?.login(&with_library("log_is_clean")).map(drop))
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
    passes(builder, 1, "cluster/reserved.sh")?;
    settled(builder, 0)
}

fn cells(builder: &Builder) -> Result<()> {
    passes(builder, 1, "cluster/cells.sh")?;
    settled(builder, 0)
}

fn changing_jobs(builder: &Builder) -> Result<()> {
    node(builder, 1)?.login(&format!("python3 - 60 <<'END'\n{}END", include_str!("changing_jobs.py")))?;
    settled(builder, 0)
}

fn mpich(builder: &Builder) -> Result<()> {
    passes(builder, 1, "cluster/mpich.sh")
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
    node(builder, 1)?.login(&with_library(SEEN_DEAD))?;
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
    passes(builder, NODES, "cluster/strangers.sh")
}

fn hot_node(builder: &Builder) -> Result<()> {
    passes(builder, NODES, "cluster/hot-node.sh")
}
