//! `decouple --account` finds planted delays, and survives bad input. The machines have parallel time, so a program's own
//! measurement of a delay is exact.

use crate::harness::script::Script;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use crate::installed::{libraries, software};
use anyhow::Result;
use mk_build::SiteSoftware;
use mk_emulator::parallel::{self, LONG_PAUSE_NS, WAKE_NS};
use mk_emulator::place::Place;
use mk_emulator::rig::Rig;

const RANKS: u32 = 5;

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let mut rig = Rig::new(&run.builder, WAKE_NS);
    rig.pause_ns = LONG_PAUSE_NS;
    rig.add_programs("ci/tests/account")?;
    let fetch =
        || SiteSoftware::check_host().and_then(|()| SiteSoftware::fetch(run.builder.cache(), &libraries::PACKAGES));
    let software = run.is_whole.then(fetch).transpose()?;
    if let Some(software) = &software {
        rig.files.extend(software::programs(&run.builder, software)?);
    }
    let extent = if run.is_whole { "whole" } else { "short" };
    for setting in run.settings.systems().filter(|setting| run.wants(setting.title())) {
        let place = &Place::parallel(setting.system(), RANKS + 1);
        let machine = parallel::with_cx16(&parallel::machine(RANKS + 1, place.threads, 4 * RANKS, 1));
        let machine = software.as_ref().map_or(machine.clone(), |software| machine.with_software(software));
        let script =
            Script::default().step("account", &format!("bash account.sh {} {extent}", place.system.row().name));
        script.run_on(&rig, &format!("account, {}", setting.title()), place, &machine, tally)?;
    }
    Ok(())
}
