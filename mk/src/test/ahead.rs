//! Builds for later suites. Tests often wait or use one core only, and these builds take the rest of the machine.
//! Errors are dropped here: the suite that needs a failed build repeats it, and reports the error.

use super::lint;
use crate::build::{Builder, Flavor};
use anyhow::Result;
use std::thread;

/// Runs `tests` beside the builds that the default tier needs. A suite that needs a build waits for the cache's lock.
pub fn build_during<R>(builder: &Builder, tests: impl FnOnce() -> Result<R>) -> Result<R> {
    thread::scope(|scope| {
        scope.spawn(|| drop(build_in_order_of_need(builder)));
        tests().inspect_err(|error| eprintln!("mk: {error}; waiting for the builds, which Ctrl-C ends"))
    })
}

fn build_in_order_of_need(builder: &Builder) -> Result<()> {
    // Tests have time limits, so they come first. The nice value belongs to this thread and its children.
    rustix::process::nice(9)?;
    thread::scope(|scope| {
        scope.spawn(|| drop(builder.vendor_image_with(&[])));
        builder.kernel()?;
        builder.checked_kernel()?;
        builder.module()?;
        builder.test_modules()?;
        builder.late_tests()
    })?;
    rustix::process::nice(10)?;
    builder.with_flavor(Flavor::Small).linux()?;
    lint::fill_clippys_cache(builder)
}
