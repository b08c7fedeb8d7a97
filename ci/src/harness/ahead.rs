//! Builds for later suites. Tests often wait or use one core only, and these builds take the rest of the machine.
//! An error fails no test here: the suite that needs a failed build repeats it.

use super::suite::{Build, Suite};
use crate::boot_mode::guest;
use crate::checkout::host::{self, Crates};
use anyhow::Result;
use mk_build::support::child::interrupted;
use mk_build::{Builder, Flavor, Series};
use std::collections::BTreeMap;
use std::thread;

/// Runs the builds at a low priority, and returns when all have ended. A suite that needs one waits for its lock.
pub fn build<'a>(suites: impl Iterator<Item = (&'a Suite, &'a Builder<'a>)>) {
    // Suites with the same programs share their builds. The earlier tier and slice run first.
    let builds = suites.flat_map(|(suite, builder)| {
        let programs = (!builder.has_debug_tools(), builder.has_manager());
        suite.builds.iter().map(move |&build| ((suite.tier, build, programs), builder))
    });
    // An image often waits for the network, so the other builds run beside it.
    let (images, others): (BTreeMap<_, _>, _) = builds.partition(|((_, build, _), _)| *build == Build::Image);
    thread::scope(|scope| {
        for lane in [images, others] {
            scope.spawn(|| lane.into_iter().for_each(|((_, build, _), builder)| warn(build_one(builder, build))));
        }
    });
}

/// The second attempt overwrites the log, and may succeed or fail for another reason.
fn warn(outcome: Result<()>) {
    if let Some(error) = outcome.err().filter(|_| !interrupted()) {
        eprintln!("mk: warning: a build has failed, and its suite will repeat it: {error:#}");
    }
}

/// Lowers the priority of the calling thread and of its children.
fn build_one(builder: &Builder, build: Build) -> Result<()> {
    // Tests have time limits, so they come first. Then come the builds for which the first machines wait.
    let nice = if build <= Build::LateTests { 9 } else { 19 };
    rustix::process::setpriority_process(None, nice.max(rustix::process::getpriority_process(None)?))?;
    match build {
        Build::Image => builder.vendor_image_with(&[]).and_then(|_| guest::compile(builder)).map(drop),
        Build::Microkernel => builder.kernel().and_then(|_| builder.checked_kernel()).map(drop),
        Build::Module => builder.module().map(drop),
        Build::LateTests => builder.late_tests().map(drop),
        Build::HostTests => host::compile(builder, Crates::Others),
        Build::GossipTests => host::compile(builder, Crates::NodeManager),
        Build::Qemu => builder.broadcast_qemu().map(drop),
        Build::SmallLinux => builder.with_flavor(Flavor::Small).linux().map(drop),
        Build::SmallServerLinux => builder.with_flavor(Flavor::SmallServer).linux().map(drop),
        Build::DebugLinux => builder.with_series(Series::Debug).module().map(drop),
    }
}
