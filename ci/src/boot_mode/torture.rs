//! Linux on several service cores under load. The
//! loads are the kernel's own torture tests of RCU and of locks, stress-ng, which verifies its
//! results, hackbench, and a parallel build, whose result is compared with vendor Linux's.

use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::split::Split;
use mk_build::{Builder, Load};
use mk_emulator::job::{self, Job, JobFile};
use mk_emulator::qemu::{Machine, Payload};
use std::time::Duration;

const TITLE: &str = "torture";

/// Each load's name, and its command for torture.sh.
const LOADS: &[(&str, &str)] = &[
    ("rcutorture", "module rcutorture"),
    ("locktorture, spinlocks", "module locktorture torture_type=spin_lock"),
    ("locktorture, mutexes", "module locktorture torture_type=mutex_lock"),
    ("locktorture, reader-writer semaphores", "module locktorture torture_type=rwsem_lock"),
    ("stress-ng cpu", "stress cpu"),
    ("stress-ng vm", "stress vm --vm-bytes 128M"),
    ("stress-ng fork", "stress fork"),
    ("stress-ng futex", "stress futex"),
    ("stress-ng mmap", "stress mmap --mmap-bytes 32M"),
    ("stress-ng switch", "stress switch"),
    ("stress-ng sock", "stress sock"),
    ("hackbench", "messages"),
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, split: &Split, seconds: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    loads(builder, split, seconds, filter, tally)?;
    let name = "torture: a parallel build gives what it gives on vendor Linux";
    if filter.is_none_or(|filter| name.contains(filter)) {
        tally.record(name, compile(builder, split));
    }
    Ok(())
}

fn files(builder: &Builder, load: Load) -> Result<[JobFile; 2]> {
    Ok([script::file(builder, "guest/torture.sh")?, ("load.tar".into(), fs::read(builder.load(load)?)?)])
}

fn compile(builder: &Builder, split: &Split) -> Result<()> {
    let (kernel, archive) = builder.tacet_archive()?;
    let vendor = builder.vendor_with_workaround()?;
    let image = builder.image()?;
    let script = Script::default().step("lua", "sh torture.sh 0 0 'Lua is built' build_lua");
    let files = script.with_files(&files(builder, Load::Compiler)?);
    let machine = Machine::new(split.cores, "2G");
    let sums = |system, what| -> Result<String> {
        eprintln!("mk: a parallel build on {what}");
        let (image, files) = (image.as_path(), &files);
        let timeout = Duration::from_secs(1800);
        let job = Job::new(&machine, system, image, files, timeout);
        let outcome = job::succeed(&job, what)?;
        script.verdict(&outcome)?;
        Ok(fs::read_to_string(outcome.results().join("sums"))?)
    };
    let ours = sums(Payload::Tacet { kernel: &kernel, archive: &archive, service: split.service }, "Tacet")?;
    let theirs = sums(Payload::Vendor { kernel: &vendor, arguments: "" }, "vendor Linux")?;
    ensure!(ours == theirs, "Tacet's files:\n{ours}vendor Linux's:\n{theirs}");
    Ok(())
}

/// Runs the loads that share one boot.
fn loads(builder: &Builder, split: &Split, seconds: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted: Vec<_> = LOADS
        .iter()
        .filter(|(name, _)| filter.is_none_or(|filter| format!("{TITLE}: {name}").contains(filter)))
        .collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let cpus = split.service.cores().count();
    // After its first complaint lockdep looks at nothing any more, so the boot has a check of its own.
    let steps = [&("no complaint since the boot", "unpack")].into_iter().chain(wanted.iter().copied()).enumerate();
    let script = steps.fold(Script::default(), |script, (number, (name, command))| {
        script.step(&format!("load-{number}"), &format!("sh torture.sh {seconds} {cpus} '{name}' {command}"))
    });
    let (kernel, archive) = builder.tacet_archive()?;
    let machine = Machine::new(split.cores, "2G");
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: split.service };
    let image = builder.image()?;
    let files = script.with_files(&files(builder, Load::Stress)?);
    let timeout = Duration::from_secs(300 + wanted.len() as u64 * (4 * seconds + 120));
    let job = Job::new(&machine, system, &image, &files, timeout);
    match job::succeed(&job, TITLE) {
        Ok(outcome) => script.read(&outcome, TITLE, &|_| true, tally),
        Err(error) => tally.fail("torture: Linux survives it", &format!("{error:#}")),
    }
    Ok(())
}
