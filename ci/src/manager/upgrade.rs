//! A cluster of the last release is upgraded while a job runs on it.

use crate::checkout::host;
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_build::Builder;
use mk_build::earlier::{self, NO_HISTORY};

const TITLE: &str = "upgrade";

pub fn run(builder: &Builder, tally: &mut Tally) -> Result<()> {
    let Some(earlier) = earlier::node_manager(builder.tree(), builder.cache())? else {
        tally.leave_out(TITLE, NO_HISTORY);
        return Ok(());
    };
    let mut command = host::cargo_test(builder, host::Crates::NodeManager)?;
    command.args(["--test", "main", "upgrade::", "--", "--ignored"]).env("EARLIER_RELEASE", earlier);
    host::harness(&mut command, TITLE, tally)
}
