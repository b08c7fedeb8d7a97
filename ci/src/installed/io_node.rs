//! Four compute nodes write through an I/O node, under the module and the meter.

use crate::harness::script;
use crate::harness::shortcuts::Shortcuts;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use fs_err as fs;
use fwq::meter::{Meter, Window};
use mk_build::split::{Service, Split};
use mk_build::{Builder, Load};
use mk_emulator::cluster::fault::Fault;
use mk_emulator::cluster::nodes::{self, Boot, node};
use mk_emulator::cluster::role::address;
use mk_emulator::kernels::Kernels;
use mk_emulator::place::Place;
use mk_emulator::qemu::Machine;
use mk_emulator::system::System;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const RANKS: u32 = 4;
const IO_NODE: u32 = RANKS + 1;
const ROUNDS: u32 = 20;
/// The size of a block of writer.c.
const WORDS: u32 = 5001;

type Case = fn(&Builder) -> Result<()>;

/// Each case builds on those before it.
const CASES: [(&str, Case); 10] = [
    ("each node writes a file of HDF5, and the I/O node has its numbers", |builder| {
        step(builder, 1, &format!("mpirun -n {RANKS} bash /opt/steps.sh write_hdf5"))?;
        step(builder, IO_NODE, &format!("has_hdf5 {RANKS}")).map(drop)
    }),
    ("ssh lets nobody in who lacks the key of mk's cache", |builder| {
        let plain = node(builder, 1)?.ssh();
        let mut command = Command::new("ssh");
        command.args(["-o", "PubkeyAuthentication=no", "-o", "BatchMode=yes"]).args(plain.get_args()).arg("true");
        let said = command.output()?;
        ensure!(String::from_utf8_lossy(&said.stderr).contains("Permission denied (publickey)"), "{said:?}");
        Ok(())
    }),
    ("each rank reads what the others have written by MPI-IO", |builder| {
        step(builder, 1, &format!("mpirun -n {RANKS} /opt/reader /scratch/stripes")).map(drop)
    }),
    ("NFS is not exported again", |builder| {
        let command = format!("/usr/local/sbin/tacet-io serve {} 2>&1 | grep 'is NFS'", address(1));
        node(builder, 2)?.tell(&command).map(drop)
    }),
    ("a lock of one node keeps another out", |builder| {
        step(builder, 2, "take_lock")?;
        step(builder, 3, "is_locked").map(drop)
    }),
    ("a job waits for an I/O node that has lost its power, and the status tells so", |builder| {
        step(builder, 1, &format!("begin_job {RANKS} {ROUNDS}"))?;
        Fault::Kill.inflict(builder, IO_NODE)?;
        step(builder, 1, "resume_job")?;
        tells(builder, 2, &format!("the I/O node {} does not answer", address(IO_NODE)))
    }),
    ("a mount from that node is refused", |builder| {
        let command = format!("/usr/local/sbin/tacet-io mount {} 2>&1 | grep 'does not answer'", address(IO_NODE));
        node(builder, 1)?.tell(&command).map(drop)
    }),
    ("after the restart the job ends, and the I/O node has each byte of MPI-IO", |builder| {
        Fault::Heal.inflict(builder, IO_NODE)?;
        step(builder, 1, "end_job")?;
        // The restart has taken the tests' files from the I/O node's own disk.
        node(builder, 1)?.tell("cp /opt/steps.sh /opt/tap.sh /scratch")?;
        node(builder, IO_NODE)?.tell("cp /scratch/*.sh /opt")?;
        step(builder, IO_NODE, &format!("has_squares {}", RANKS * ROUNDS * WORDS)).map(drop)
    }),
    ("the lock has outlasted the restart", |builder| {
        step(builder, 3, "is_locked")?;
        step(builder, 2, "release_lock")?;
        step(builder, 3, "soon flock -n /scratch/lock true").map(drop)
    }),
    ("the kernels' logs are clean", |builder| crate::boot_mode::cluster::have_clean_logs(builder, IO_NODE)),
];

fn step(builder: &Builder, number: u32, words: &str) -> Result<String> {
    node(builder, number)?.tell(&format!("/opt/steps.sh {words}"))
}

fn tells(builder: &Builder, number: u32, words: &str) -> Result<()> {
    let trouble = node(builder, number)?.trouble()?.unwrap_or_default();
    ensure!(trouble.contains(words), "node {number} tells: {trouble}");
    Ok(())
}

/// Packs the tests' files for /opt.
fn pack(builder: &Builder, archive: &Path) -> Result<()> {
    let (sources, folder) = (builder.tree().root().join("ci/tests/io-node"), tempfile::tempdir()?);
    for source in ["ci/tests/io-node/writer.c", "ci/tests/io-node/reader.c"] {
        let (name, program) = builder.compile_mpi(source)?;
        fs::write(folder.path().join(&name), program)?;
        fs::set_permissions(folder.path().join(name), PermissionsExt::from_mode(0o755))?;
    }
    fs::copy(sources.join("steps.sh"), folder.path().join("steps.sh"))?;
    fs::write(folder.path().join("tap.sh"), script::LIBRARY)?;
    let mut packed = tar::Builder::new(fs::File::create(archive)?);
    packed.append_dir_all("opt", folder.path())?;
    Ok(packed.finish()?)
}

fn install(builder: &Builder, archive: &Path) -> Result<()> {
    nodes::nodes(builder)?.iter().try_for_each(|node| {
        node.tell_with("tar -x -C / --keep-directory-symlink", fs::File::open(archive)?.into_parts().0.into()).map(drop)
    })
}

/// Each round is a window of the meter.
fn is_silent(counts: &Path, number: u32) -> Result<()> {
    let meter = Meter::read(&counts.join(format!("node{number}.csv")))?;
    let (own, others): (Vec<&Window>, Vec<_>) =
        meter.windows.iter().partition(|window| window.vcpu == window.vcpu_begin);
    ensure!(own.len() == ROUNDS as usize, "node {number}: the meter saw {} rounds", own.len());
    let hit = own.iter().filter(|window| window.counts.total() != own[0].counts.user).count();
    ensure!(hit == 0, "node {number}: {hit} rounds lost instructions");
    ensure!(others.iter().any(|window| window.counts.kernel > 0), "node {number}: Linux never ran during a round");
    Ok(())
}

pub fn run(builder: &Builder, tally: &mut Tally) -> Result<()> {
    // Always take the shortcuts, because five machines share the host.
    let shortcuts = Shortcuts::On;
    let (system, split) = (System::WholeCores, Split { cores: 2, service: Service::first(1) });
    let (built, meter, folder) = (Kernels::build(builder, &[system])?, builder.meter()?, tempfile::tempdir()?);
    let archives = [folder.path().join("tests.tar"), builder.load(Load::Hdf5)?];
    pack(builder, &archives[0])?;
    let place = Place::new(system, split);
    let arguments = shortcuts.words(&place.kernel_arguments());
    let boot = Boot {
        nodes: RANKS,
        io_node: true,
        machine: &shortcuts.machine(&Machine::new(split.cores, "512M")),
        system: built.payload(&place, &arguments)?,
        words: "",
        image: &built.image(&[])?,
        slots: 1,
        set_up: &built.job(&place, "")?,
        manager: false,
        shared_memory: None,
        meter: Some((&meter.plugin, folder.path())),
    };
    nodes::boot(builder, &boot)?;
    let installed = archives.iter().try_for_each(|archive| install(builder, archive));
    for (name, case) in CASES.iter().filter(|_| installed.is_ok()) {
        tally.record(&format!("io-node: {name}"), case(builder));
    }
    nodes::stop(builder)?;
    installed?;
    let silence = (1..=RANKS).try_for_each(|number| is_silent(folder.path(), number));
    tally.record("io-node: no rank loses an instruction while it computes", silence);
    Ok(())
}
