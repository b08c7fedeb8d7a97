//! gossip-mgr as a service: Debian with its own kernel and systemd as the first process, in QEMU.

use crate::harness::script::Script;
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_build::Builder;
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{Machine, Payload};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Makes systemd the first process, lets it do the job, and keeps the console for the job; ssh has no keys in the image.
pub const WORDS: &str = "init=/usr/lib/systemd/systemd systemd.wants=tacet-job.service \
                     systemd.mask=serial-getty@hvc0.service systemd.mask=ssh.service";

const TITLE: &str = "systemd";

const SERVICE: &str = include_str!("../../tests/service.sh");

/// Runs all tests if a name contains `filter`, and otherwise none, because they depend on one
/// another.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let title = |name: &str| format!("{TITLE}: {name}");
    let mut names = SERVICE.lines().filter_map(|line| line.strip_prefix("check '")?.split('\'').next());
    if !names.any(|name| wanted(&title(name))) {
        return Ok(());
    }
    let (vendor, image) = (builder.vendor_with_workaround()?, builder.vendor_image_with(&[])?);
    let script = Script::default().step("service", "sh service.sh");
    let machine = Machine::new(2, "1G");
    let system = Payload::Vendor { kernel: &vendor, arguments: "" };
    let files = script.with_files(&[("service.sh".into(), SERVICE.into())]);
    let job = Job { words: WORDS, ..Job::new(&machine, system, &image, &files, TIMEOUT) };
    match job::succeed(&job, "the service") {
        Ok(outcome) => script.read(&outcome, TITLE, &wanted, tally),
        Err(error) => tally.fail(&title("Debian boots with systemd"), &format!("{error:#}")),
    }
    Ok(())
}
