//! Runs the commands of the manual's guides, and fails if a page shows other output. The scripts are in ci/tests/guides.

use crate::harness::script::{self, Script};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use crate::installed::packages::{TIMEOUT, WITHOUT_TACET, files_of};
use crate::manual::transcripts::{self, Recorded};
use crate::module_mode::rigged;
use anyhow::Result;
use fs_err as fs;
use mk_build::package::{self, Extent, Format, prebuilt};
use mk_build::split::{Service, Split};
use mk_build::support::progress::Step;
use mk_build::{Builder, Flavor, Load};
use mk_emulator::job::{self, Job, JobFile};
use mk_emulator::kernels::Kernels;
use mk_emulator::parallel::{self, Ended, LONG_PAUSE_NS, Launch};
use mk_emulator::place::Place;
use mk_emulator::qemu::{self, Machine};
use mk_emulator::system::System;
use std::process::Command;

/// The transcripts of docs/emulator.md, each with its system. Only a whole run builds the guest Linux for the last.
const SHELLS: [(&str, System); 2] = [("module-mode", System::WholeCores), ("boot-mode", System::BootMode)];
const HEAT: &str = "ci/tests/guides/heat.c";
/// The decoupled runs of node.sh: open and guarded, each quiet and under the storm.
const SILENT_RUNS: u64 = 4;

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let builder = &run.builder;
    if run.wants("node") {
        let recorded = on_node(builder, tally)?;
        let is_of_node = |name: &str| SHELLS.iter().all(|(shell, _)| *shell != name);
        compare(builder, &recorded, &is_of_node, tally)?;
    }
    let name = "guides: mk shell repeats a boot that QEMU has ended, and runs a program of `mk exec mpicc`";
    if run.wants(name) {
        tally.record(name, own_shell(builder));
    }
    for (name, system) in SHELLS.into_iter().take(if run.is_whole { 2 } else { 1 }).filter(|(name, _)| run.wants(name))
    {
        compare(builder, &in_shell(builder, name, system, tally)?, &|other| other == name, tally)?;
    }
    Ok(())
}

fn own_shell(builder: &Builder) -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::copy(builder.tree().root().join(HEAT), folder.path().join("heat.c"))?;
    let (mut step, mut command) = (Step::begin(builder.cache(), "mk shell", 40)?, Command::new("sh"));
    command.arg(builder.tree().root().join("ci/tests/guides/shell.sh")).arg(std::env::current_exe()?);
    step.run(command.current_dir(&folder), "shell.sh").map(|()| step.done())
}

/// `is_due` tells which of the manual's transcripts this boot must have recorded.
fn compare(builder: &Builder, recorded: &Recorded, is_due: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let root = builder.tree().root();
    transcripts::keep(root, recorded)?;
    for (name, verdict) in transcripts::compare(root, recorded, is_due)? {
        tally.record(&format!("guides: the manual shows the output of {name}"), verdict);
    }
    Ok(())
}

/// The packages, and the files of the node's scripts.
fn files_of_node(builder: &Builder) -> Result<Vec<JobFile>> {
    let folder = tempfile::tempdir()?;
    package::build_as(builder, Format::Deb, Extent::Module, folder.path())?;
    prebuilt::pack(builder, &builder.module()?, &builder.vendor()?.version, Format::Deb, folder.path())?;
    let mut files = files_of(folder.path())?;
    for path in ["guides/lib.sh", "guides/node.sh", WITHOUT_TACET] {
        files.push(script::file(builder, path)?);
    }
    files.push(builder.compile_c("control", "mk/emulator/guest", ["control.c"])?);
    files.push(("slurm.tar".into(), fs::read(builder.load(Load::Slurm)?)?));
    Ok(files)
}

/// The node has parallel time, so its figures do not depend on the host.
fn on_node(builder: &Builder, tally: &mut Tally) -> Result<Recorded> {
    let title = "guides, node";
    let script = Script::default().step("guides", "bash node.sh guides").step("silence", "bash node.sh silence");
    let launch = Launch {
        title,
        machine: &parallel::machine(4, 2, 4, 1),
        system: qemu::Payload::Vendor { kernel: &builder.vendor()?, arguments: "" },
        words: "",
        image: &builder.vendor_image_with(&[])?,
        files: &script.with_files(&files_of_node(builder)?),
        pause_ns: LONG_PAUSE_NS,
        wake_ns: parallel::FREE_WAKES,
        guess_seconds: 240,
    };
    let Ended { outcome, quanta, progress } = launch.run(builder)?;
    outcome.expect_success(&format!("{title}, {progress}"))?;
    script.read(&outcome, title, &|_| true, tally);
    let name = format!("{title}: no decoupled quantum loses an instruction, open or guarded, quiet or under the storm");
    tally.record(&name, rigged::judge(&quanta, SILENT_RUNS, &[]));
    transcripts::read(&outcome.results())
}

/// Boots the machine that `mk shell` boots for this system.
fn in_shell(builder: &Builder, name: &str, system: System, tally: &mut Tally) -> Result<Recorded> {
    let (builder, title) = (&builder.with_flavor(Flavor::Small), &format!("guides, {name}"));
    let (split, kernels) = (Split { cores: 3, service: Service::first(1) }, Kernels::build(builder, &[system])?);
    let script = Script::default().step("guides", &format!("bash emulator.sh {name}"));
    let heat = builder.compile_mpi(HEAT)?;
    let files = [script::file(builder, "guides/lib.sh")?, script::file(builder, "guides/emulator.sh")?, heat];
    let (place, mut files) = (Place::new(system, split), script.with_files(&files));
    let (_, job) = files.remove(0);
    files.extend(kernels.job(&place, &String::from_utf8(job)?)?);
    let (machine, arguments) = place.for_any_program(&Machine::new(split.cores, "1G"));
    let image = builder.vendor_image_with(&[])?;
    let job = Job::new(&machine, kernels.payload(&place, &arguments)?, &image, &files, TIMEOUT);
    let outcome = job::succeed(&job, title)?;
    script.read(&outcome, title, &|_| true, tally);
    transcripts::read(&outcome.results())
}
