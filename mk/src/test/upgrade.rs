//! Earlier releases meet this one: their tests of the commands run, and their cluster is upgraded while a job runs on it.

use super::suites::behaviour;
use super::{host, tally::Tally};
use crate::build::Builder;
use crate::build::earlier::{self, NO_HISTORY, Part, RELEASES};
use anyhow::Result;

const NAME: &str = "upgrade: a_job_goes_on_while_its_nodes_are_upgraded_one_by_one";

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    behaviour::run(builder, filter, tally)?;
    // The first release had no checkpoints.
    for release in &RELEASES[1..] {
        let title = format!("upgrade from {release}");
        if filter.is_some_and(|filter| !NAME.contains(filter) && !title.contains(filter)) {
            continue;
        }
        let Some(earlier) = earlier::build(builder.tree(), builder.cache(), release, Part::NodeManager)? else {
            tally.leave_out(&title, NO_HISTORY);
            continue;
        };
        let mut command = host::cargo_test(builder, host::Crates::NodeManager)?;
        command.args(["--test", "main", "upgrade::", "--", "--ignored"]).env("EARLIER_RELEASE", earlier);
        host::harness(&mut command, &title, tally)?;
    }
    Ok(())
}
