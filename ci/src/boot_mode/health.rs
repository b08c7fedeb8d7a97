//! Tests of the machine's health functions: memory errors, which QEMU's monitor causes, a server's
//! management controller, and the power button.

use super::devices::TIMEOUT;
use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use crate::microkernel::monitor::{self, Monitor, PROMPT};
use crate::programs::modes;
use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::{Job, JobFile};
use mk_emulator::qemu::{CPU, Machine, Payload};
use std::time::{Duration, Instant};

type Test = fn(&Builder) -> Result<()>;

const TESTS: [(&str, Test); 2] = [
    (
        "boot: a corrected error of memory is counted, the management controller answers, and the power button switches off",
        corrected,
    ),
    ("boot: memory that is lost ends the program that reads it, and no other", lost),
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) {
    for (name, test) in TESTS {
        if filter.is_none_or(|filter| name.contains(filter)) {
            tally.record(name, test(builder));
        }
    }
}

/// The job prints this line when it waits for the error and the button.
const READY: &str = "ready";

/// A management controller at its usual port (IPMI 2.0, 9.3).
const CONTROLLER: [&str; 4] = ["-device", "ipmi-bmc-sim,id=bmc", "-device", "isa-ipmi-kcs,bmc=bmc,ioport=0xca2"];

/// Bank 4 of core 0 reports that a memory controller has corrected a read at 0x1234000 (SDM volume
/// 3, 16.3 and 16.9).
const ERROR: &str = "mce 0 4 0x9c00000000000090 1 0x1234000 0x8c";

fn corrected(builder: &Builder) -> Result<()> {
    run_job(builder, &CONTROLLER, &[script::file(builder, "boot/corrected.sh")?], |monitor, line| match line {
        READY => [ERROR, "system_powerdown"].into_iter().try_for_each(|command| monitor.ask(command, PROMPT).map(drop)),
        _ => Ok(()),
    })
}

/// With this processor QEMU reports each error to all cores, as Intel's processors do.
pub const INTEL: &str = "vendor=GenuineIntel,family=6,model=85";

fn lost(builder: &Builder) -> Result<()> {
    let files = &[script::file(builder, "boot/lost.sh")?, lost_memory(builder)?];
    run_job(builder, &["-cpu", &format!("{CPU},{INTEL}")], files, |monitor, line| {
        line.strip_prefix("lost ").map_or(Ok(()), |place| lose(monitor, place, true))
    })
}

/// The program that reads a page until [`lose`] has taken it away.
pub fn lost_memory(builder: &Builder) -> Result<JobFile> {
    let source = builder.tree().root().join("linux-guest-patches/tests/lost-memory.c");
    let program = modes::compile(builder.tree().root(), &source, &builder.cache().work("guest-tests/bin")?)?;
    Ok(("lost-memory".into(), fs::read(program)?))
}

/// Causes the error that `lost-memory` asks for: its core tried to load lost data (SDM volume 3,
/// 16.9.3.2). The machine is stopped first, to check that the core executes this program and not
/// Linux.
pub fn lose(monitor: &mut Monitor, place: &str, is_broadcast: bool) -> Result<()> {
    let [core, address, from, to] = place.split(' ').collect::<Vec<_>>()[..] else { return Ok(()) };
    let number = |text: &str| u64::from_str_radix(text.trim_start_matches("0x"), 16);
    let code = number(from)?..number(to)?;
    monitor.ask(&format!("cpu {core}"), PROMPT)?;
    let end = Instant::now() + TIMEOUT;
    loop {
        monitor.ask("stop", PROMPT)?;
        let line = monitor.ask("info registers", "RIP=")?;
        let rip = line.split("RIP=").nth(1).and_then(|rest| rest.split(' ').next()).context("no RIP")?;
        let reads = code.contains(&number(rip)?);
        if reads {
            let option = if is_broadcast { "-b" } else { "" };
            monitor.ask(&format!("mce {option} {core} 0 0xbd80000000000134 7 {address} 0x8c"), PROMPT)?;
        }
        monitor.ask("cont", PROMPT)?;
        if reads {
            return Ok(());
        }
        anyhow::ensure!(Instant::now() < end, "core {core} does not read the page: it is at {rip}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs the first file on Tacet. `each` is called with QEMU's monitor and every line that the job prints.
fn run_job(
    builder: &Builder,
    arguments: &[&str],
    files: &[JobFile],
    each: impl FnMut(&mut Monitor, &str) -> Result<()>,
) -> Result<()> {
    let (kernel, archive) = builder.tacet_archive()?;
    let script = Script::default().step("health", &format!("sh {}", files[0].0));
    let machine = Machine { extra: arguments.iter().map(|&word| word.into()).collect(), ..Machine::new(3, "1G") };
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let image = builder.image()?;
    let files = script.with_files(files);
    let job = Job::new(&machine, system, &image, &files, TIMEOUT);
    script.verdict(&monitor::run_job(&job, each)?)
}
