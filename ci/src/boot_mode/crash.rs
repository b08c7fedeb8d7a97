//! Crashes of Linux: a second Linux saves the memory to the disk, and after the restart gdb reads
//! the dump.

use super::devices::TIMEOUT;
use crate::harness::script::{self, Script};
use anyhow::{Result, bail};
use mk_build::Builder;
use mk_build::split::Service;
use mk_build::support::disk;
use mk_emulator::job::{self, Job, Outcome};
use mk_emulator::qemu::{Iommu, Machine, Payload};

/// A crash while a rank is decoupled: its cause, QEMU's exit status, and the text that gdb's
/// backtrace must contain.
struct Case {
    name: &'static str,
    memory: &'static str,
    crash: &'static str,
    status: i32,
    function: &'static str,
}

const CASES: &[Case] = &[
    Case {
        name: "boot: a panic leaves a dump that gdb reads, of memory with a hole",
        memory: "5G",
        crash: "echo c >/proc/sysrq-trigger",
        status: 3,
        function: "sysrq_handle_crash",
    },
    Case {
        name: "boot: a Linux that is silent for too long leaves a dump that gdb reads",
        memory: "1G",
        crash: "echo >/dev/watchdog",
        status: 11,
        function: "do_idle",
    },
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut crate::harness::tally::Tally) {
    for case in CASES.iter().filter(|case| filter.is_none_or(|filter| case.name.contains(filter))) {
        tally.record(case.name, check(builder, case));
    }
}

fn check(builder: &Builder, case: &Case) -> Result<()> {
    let (kernel, archive) = builder.tacet_archive()?;
    let folder = tempfile::tempdir()?;
    let image = folder.path().join("image");
    disk::copy(&builder.image()?, &image)?;
    let extra = Iommu::Intel.arguments().map(Into::into).to_vec();
    let machine = Machine { extra, ..Machine::new(3, case.memory) };
    let files = [script::file(builder, "boot/crash.sh")?, script::file(builder, "boot/dump.sh")?];
    let boot = |script: &Script| -> Result<Outcome> {
        let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(2) };
        let files = script.with_files(&files);
        let job = Job {
            keep_image: true,
            words: "tacet.crash=192M tacet.watchdog=30",
            ..Job::new(&machine, system, &image, &files, TIMEOUT)
        };
        job::run(&job, |_| {})
    };
    let crashed = boot(&Script::default().step("crash", &format!("sh crash.sh {}", job::quoted(case.crash))))?;
    if crashed.exit != case.status || !crashed.console.contains("has log and memory") {
        bail!("the machine ended with {}; console:\n{}", crashed.exit, crashed.console);
    }
    let after = Script::default().step("dump", &format!("sh dump.sh {}", case.function));
    after.verdict(&boot(&after)?)
}
