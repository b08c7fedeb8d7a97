//! Tests of pages of 1 GiB. They need a machine with more memory, so that 1 GiB is free in one
//! piece.

use crate::harness::script::Script;
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{Machine, Payload};
use std::path::Path;
use std::time::Duration;

/// Boots once and runs the test program, which is in `programs`/bin.
pub fn run(builder: &Builder, programs: &Path, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let title = "linux with 5 GiB";
    let (kernel, archive) = builder.tacet_archive()?;
    let script = Script::default().step("giant-test", "timeout 120 ./giant-test");
    let machine = Machine::new(2, "5G");
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let image = builder.image()?;
    let files = script.with_files(&[("giant-test".into(), fs::read(programs.join("bin/giant-test"))?)]);
    let job = Job::new(&machine, system, &image, &files, Duration::from_secs(300));
    match job::succeed(&job, title) {
        Ok(outcome) => script.read(&outcome, title, wanted, tally),
        Err(error) => tally.fail(&format!("{title}: it boots and powers off"), &format!("{error:#}")),
    }
    Ok(())
}
