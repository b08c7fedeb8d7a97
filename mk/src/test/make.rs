//! The archive and its installer, which `make install` runs, on a machine with systemd and nothing else of Tacet's.

use super::output::read_suite;
use super::packages::{BEGIN, TIMEOUT, WITHOUT_TACET, files_of, machine};
use super::systemd::WORDS;
use super::tally::Tally;
use crate::build::Builder;
use crate::machine::job::{self, Job};
use crate::machine::qemu::System;
use crate::package::{self, Extent, Format};
use anyhow::Result;
use fs_err as fs;

const TITLE: &str = "make";

pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let directory = tempfile::tempdir()?;
    package::build_as(builder, Format::Archive, Extent::Module, directory.path())?;
    let mut files = files_of(directory.path())?;
    let script = format!("{BEGIN}{WITHOUT_TACET}(sh installer.sh; echo status $?) >results/{TITLE} 2>&1\n");
    files.push(("job.sh".into(), script.into()));
    files.push(("installer.sh".into(), fs::read(builder.tree().root().join("mk/tests/installer.sh"))?));
    files.push(("decouple.ko".into(), fs::read(builder.module()?)?));
    let job = Job {
        machine: &machine(),
        system: System::Vendor { kernel: &builder.vendor_with_workaround()?, arguments: "tsc=reliable" },
        image: &builder.vendor_image_with(&[])?,
        keep_image: false,
        files: &files,
        words: WORDS,
        meter: None,
        timeout: TIMEOUT,
    };
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    match job::succeed(&job, TITLE) {
        Ok(outcome) => read_suite(&outcome.results().join(TITLE), TITLE, true, &wanted, tally),
        Err(error) => tally.fail("make: the machine boots and powers off", &format!("{error:#}")),
    }
    Ok(())
}
