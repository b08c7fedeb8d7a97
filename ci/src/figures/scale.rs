//! The ratios of a node with eight ranks. Parallel virtual time counts instructions, so the host's load does not matter.

use crate::harness::tally::Tally;
use anyhow::{Result, anyhow};
use fwq_lab::scale::{self, Part, Work};
use mk_build::Builder;
use mk_emulator::parallel::FREE_WAKES;
use mk_emulator::system_table::System;

const SYSTEMS: [System; 4] = [System::Stock, System::WholeCores, System::Steady, System::Siblings];

/// A figure of a system, and the greatest ratio to Linux's that it may have.
const LIMITS: [(&str, System, &str, f64); 9] = [
    ("siblings, the whole stencil", System::Siblings, "whole", 1.05),
    ("siblings, huge pages", System::Siblings, "huge", 1.05),
    ("siblings, small pages", System::Siblings, "small", 1.05),
    ("siblings, writes", System::Siblings, "write", 1.05),
    ("siblings, sched_yield", System::Siblings, "yields", 0.5),
    ("whole cores, the whole stencil", System::WholeCores, "whole", 1.2),
    // With Debian's init_on_alloc the one service core clears the huge pages of all eight ranks.
    ("whole cores, huge pages", System::WholeCores, "huge", 4.6),
    ("--when steady, the whole stencil", System::Steady, "whole", 1.05),
    ("--when steady, a job with a checkpoint", System::Steady, "checkpoints", 1.05),
];

pub fn run(builder: &Builder, tally: &mut Tally) -> Result<()> {
    // The suite `fwq` checks that the storm steals nothing in either layout.
    let parts = vec![Part::Stencil, Part::Phases, Part::Checkpoints];
    let all = scale::measure(builder, 8, &SYSTEMS, &Work::of_parts(parts, FREE_WAKES))?;
    for (name, system, key, limit) in LIMITS {
        let figure = |system| all.iter().find(|one| one.system == system).and_then(|one| one.figures.get(key));
        let ratio = figure(system).zip(figure(System::Stock)).map(|(own, linux)| own / linux);
        let verdict = ratio.filter(|&ratio| ratio <= limit).map(drop).ok_or_else(|| anyhow!("the ratio is {ratio:?}"));
        tally.record(&format!("scale: {name}: at most {limit} times Linux's"), verdict);
    }
    Ok(())
}
