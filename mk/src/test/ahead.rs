//! Builds for later suites. Tests often wait or use one core only, and these builds take the rest of the machine.

use crate::build::{Builder, Flavor};
use anyhow::Result;

/// The builds' nice value. Tests have time limits, so they come first.
const NICE: i32 = 9;

/// Runs `tests` beside the builds that the default tier needs. A suite that needs a build waits for the cache's lock.
pub fn build_during<R>(builder: &Builder, tests: impl FnOnce() -> Result<R>) -> Result<R> {
    std::thread::scope(|scope| {
        for build in [for_debians_kernel, small_guest] {
            scope.spawn(move || {
                // On Linux the value belongs to the thread, and the thread's children inherit it.
                if rustix::process::nice(NICE).is_ok() {
                    // The suite that needs a failed build repeats it, and reports the error.
                    drop(build(builder));
                }
            });
        }
        tests().inspect_err(|error| eprintln!("mk: {error}; waiting for the builds, which Ctrl-C ends"))
    })
}

fn for_debians_kernel(builder: &Builder) -> Result<()> {
    builder.vendor_image_with(&[])?;
    builder.kernel()?;
    builder.checked_kernel()?;
    builder.module()?;
    builder.test_modules()?;
    builder.late_tests().map(drop)
}

fn small_guest(builder: &Builder) -> Result<()> {
    builder.with_flavor(Flavor::Small).linux().map(drop)
}
