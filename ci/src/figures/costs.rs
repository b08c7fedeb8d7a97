//! The limits of `mk bench kernel`, as tests.

use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use fwq_lab::bench::kernel;

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let builder = &run.builder;
    let measured = kernel::measure(builder, &builder.kernel()?, &builder.meter()?.plugin)?;
    for (operation, instructions, limit) in measured.against_limits() {
        let name = format!("costs: {operation}: at most {limit} instructions");
        match instructions {
            _ if !run.wants(&name) => {}
            Some(count) if count <= limit => tally.pass(&name),
            Some(count) => {
                tally.fail(&name, &format!("the operation has {count}; `mk bench kernel --trace` lists them"))
            }
            None => tally.fail(&name, "the bench has no such operation"),
        }
    }
    Ok(())
}
