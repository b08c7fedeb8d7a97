//! The system calls of decoupled threads in parallel time: their results in races, and their time beside confined Linux.

use crate::harness::script::Script;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_emulator::parallel;
use mk_emulator::rig::Rig;

const RANKS: u32 = 8;

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let rig = Rig::build(run.builder.with_series(run.settings.kernel.unwrap_or_default()), "ci/tests/calls")?;
    let (actions, seeds) = if run.is_whole { (2000, 3) } else { (200, 1) };
    let script = Script::default().step("calls", &format!("bash calls.sh {actions} {seeds}"));
    let (outcome, _) = rig.run("calls", &parallel::machine(RANKS + 1, 2, RANKS, 1), &script.with_files(&[]))?;
    script.read(&outcome, "calls", &|name| run.wants(name), tally);
    Ok(())
}
