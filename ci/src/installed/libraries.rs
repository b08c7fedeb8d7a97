//! The part `mpi` of the suite `site`: today's MPI libraries with their own defaults, in all three settings. The machines
//! have parallel time, in which ranks that poll do not starve each other on a small host.

use crate::harness::script::Script;
use crate::harness::tally::Tally;
use crate::installed::software::{self, Software};
use anyhow::Result;
use mk_build::Builder;
use mk_emulator::parallel::{self, LONG_PAUSE_NS, WAKE_NS};
use mk_emulator::place::Place;
use mk_emulator::rig::{Rig, Start};
use mk_emulator::system::System;

const PACKAGES: [&str; 3] = ["openmpi=5", "mpich=5", "impi_rt"];
const SETTINGS: [(&str, System); 3] =
    [("boot mode", System::BootMode), ("siblings", System::Siblings), ("whole cores", System::WholeCores)];
const RANKS: u32 = 4;

/// Runs the boots whose names are `wanted`.
pub fn run(builder: &Builder, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let boots = SETTINGS.map(|(setting, system)| (format!("mpi, {setting}"), system));
    let boots = Vec::from_iter(boots.into_iter().filter(|(name, _)| wanted(name)));
    if boots.is_empty() {
        return Ok(());
    }
    if let Some(reason) = software::obstacle() {
        tally.leave_out("site, mpi", reason);
        return Ok(());
    }
    let (software, script) = (Software::fetch(builder, &PACKAGES)?, Script::default().step("mpi", "bash mpi.sh"));
    let mut rig = Rig::new(builder, WAKE_NS);
    rig.pause_ns = LONG_PAUSE_NS;
    // The rig's job.sh sets the system up, and then becomes the script's.
    rig.files = script.with_files(&software.programs()?);
    rig.files.iter_mut().filter(|(name, _)| name == "job.sh").for_each(|(name, _)| *name = "tests.sh".into());
    for (name, system) in boots {
        let (title, place) = (&format!("site, {name}"), &Place::parallel(system, RANKS + 1));
        // MPI libraries need CMPXCHG16B.
        let machine = parallel::machine(RANKS + 1, place.threads, 4 * RANKS, 1).with(software.disk());
        let machine = &machine.with(["-cpu", &parallel::CPU.replace(",-cx16", "")]);
        let start =
            Start { title, place, machine, arguments: "", script: "sh tests.sh", files: &[], guess_seconds: 200 };
        let outcome = rig.start(&start)?.outcome;
        match outcome.expect_success(title) {
            Ok(()) => script.read(&outcome, title, &|_| true, tally),
            Err(error) => tally.fail(&format!("{title}: the machine boots and powers off"), &format!("{error:#}")),
        }
    }
    Ok(())
}
