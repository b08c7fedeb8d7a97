//! Builds for later suites. Tests often wait or use one core only, and these builds take the rest of the machine.
//! Errors are dropped here: the suite that needs a failed build repeats it, and reports the error.

use super::host::{self, Crates};
use super::suite::Build;
use super::{guest, lint};
use crate::build::{Builder, Flavor};
use anyhow::Result;
use std::collections::BTreeSet;
use std::thread;

/// Runs the builds at a low priority, and returns when all have ended. A suite that needs one waits for its lock.
pub fn build(builder: &Builder, builds: &BTreeSet<Build>) {
    thread::scope(|scope| {
        // The image often waits for the network, so the other builds run beside it.
        if builds.contains(&Build::Image) {
            scope.spawn(|| drop(build_one(builder, Build::Image)));
        }
        scope.spawn(|| {
            builds.iter().filter(|&&build| build != Build::Image).for_each(|&build| drop(build_one(builder, build)))
        });
    });
}

/// Lowers the priority of the calling thread and of its children.
fn build_one(builder: &Builder, build: Build) -> Result<()> {
    // Tests have time limits, so they come first. Then come the builds for which the first machines wait.
    let nice = if build <= Build::LateTests { 9 } else { 19 };
    rustix::process::setpriority_process(None, nice.max(rustix::process::getpriority_process(None)?))?;
    match build {
        Build::Image => builder.vendor_image_with(&[]).and_then(|_| guest::compile(builder)).map(drop),
        Build::Microkernel => builder.kernel().and_then(|_| builder.checked_kernel()).map(drop),
        Build::Module => builder.module().and_then(|_| builder.test_modules()).map(drop),
        Build::LateTests => builder.late_tests().map(drop),
        Build::HostTests => host::compile(builder, Crates::Others),
        Build::Clippy => lint::fill_clippys_cache(builder),
        Build::GossipTests => host::compile(builder, Crates::NodeManager),
        Build::Qemu => builder.broadcast_qemu().map(drop),
        Build::SmallLinux => builder.with_flavor(Flavor::Small).linux().map(drop),
    }
}
