//! The part `mpi` of the suite `site`: today's MPI libraries with their own defaults, in all three settings. The machines
//! have parallel time, in which ranks that poll do not starve each other on a small host.

use crate::harness::exceptions::Setting;
use crate::harness::script::Script;
use crate::harness::tally::Tally;
use crate::installed::software;
use anyhow::Result;
use clap::ValueEnum;
use mk_build::Builder;
use mk_build::SiteSoftware;
use mk_emulator::parallel::{self, LONG_PAUSE_NS, WAKE_NS};
use mk_emulator::place::Place;
use mk_emulator::rig::Rig;

pub const PACKAGES: [&str; 3] = ["openmpi=5", "mpich=5", "impi_rt"];
const RANKS: u32 = 4;

/// Runs the boots whose names are `wanted`.
pub fn run(builder: &Builder, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let boots = Setting::value_variants().iter().map(|setting| (format!("mpi, {}", setting.title()), setting.system()));
    let boots = Vec::from_iter(boots.filter(|(name, _)| wanted(name)));
    if boots.is_empty() {
        return Ok(());
    }
    if let Err(reason) = SiteSoftware::check_host() {
        tally.leave_out("site, mpi", &reason.to_string());
        return Ok(());
    }
    let (software, script) =
        (SiteSoftware::fetch(builder.cache(), &PACKAGES)?, Script::default().step("mpi", "bash mpi.sh"));
    let mut rig = Rig::new(builder, WAKE_NS);
    rig.pause_ns = LONG_PAUSE_NS;
    rig.files = software::programs(builder, &software)?;
    for (name, system) in boots {
        let (title, place) = (&format!("site, {name}"), &Place::parallel(system, RANKS + 1));
        let machine = parallel::machine(RANKS + 1, place.threads, 4 * RANKS, 1).with_software(&software);
        script.run_on(&rig, title, place, &parallel::with_cx16(&machine), tally)?;
    }
    Ok(())
}
