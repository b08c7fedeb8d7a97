//! Boot mode's scheduler beside ranks, with SMT and two sockets (ci/tests/open-cpus). The machine has parallel time, so a
//! seed repeats its races.

use crate::harness::script::Script;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_build::Flavor;
use mk_emulator::parallel;
use mk_emulator::rig::Rig;

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let rig = Rig::build(run.builder.with_flavor(Flavor::Small), "ci/tests/open-cpus")?;
    let (seconds, seed) = (if run.is_whole { run.settings.count_or(5) } else { 1 }, run.settings.seed);
    let script = Script::default().step("open-cpus", &format!("bash open-cpus.sh {} {seed}", 1000 * seconds));
    let machine = parallel::machine(4, 2, 0, seed as u32).with(["-smp", "sockets=2,cores=2,threads=2"]);
    let (outcome, _) = rig.run_in_boot_mode("open CPUs", &machine, &script.with_files(&[]))?;
    script.read(&outcome, "open CPUs", &|name| run.wants(name), tally);
    Ok(())
}
