//! A short form of each `mk bench`, with the small guest Linux. The suites `costs` and `scale` have the limits of figures.

use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use fwq_lab::bench::rows_of;
use fwq_lab::rows::Rows;
use mk_emulator::system::System::{self, BootMode, Confined, Siblings, Stock, WholeCores};

/// A system, one of its figures, and a value that the figure must exceed.
type Expected = (System, &'static str, f64);

const BENCHES: [(&str, &[Expected]); 10] = [
    (
        "apps --ranks 2 --only ranks --systems confined,boot-mode --loads daemons",
        &[(Confined, "whole command", 10.0), (BootMode, "whole command", 10.0)],
    ),
    (
        "apps --meter --systems boot-mode -- mpi-fwq --samples 50 --work 13",
        &[(BootMode, "the program's own", 1e6), (BootMode, "steps", 48.0), (BootMode, "forwarded calls", 0.0)],
    ),
    (
        "apps --meter --systems whole-cores --loads storm -- fwq --samples 50 --work 13",
        &[(WholeCores, "the program's own", 1e6)],
    ),
    (
        "calls --ranks 2 --parts phases,steps --systems boot-mode --with remote-calls",
        &[(BootMode, "all ranks at once", 0.0), (BootMode, "a step", 100.0)],
    ),
    ("calls --ranks 2 --parts steps --systems siblings --without local_polls", &[(Siblings, "a step", 100.0)]),
    ("calls --meter --count 10 --parts channels --systems stock", &[(Stock, "instructions", 1000.0)]),
    ("calls --parts recordings --ranks 10", &[(Stock, "CPU", 0.0), (Stock, "peak memory", 0.0)]),
    ("kernel", &[(BootMode, "in the kernel", 50.0)]),
    ("sharing --systems boot-mode --per-core 2 --steps 1", &[(BootMode, "uneven work", 0.0)]),
    ("boot --systems boot-mode", &[(BootMode, "a derivation", 0.0)]),
];

fn judge(rows: &Rows, expected: &[Expected]) -> Result<()> {
    for &(system, figure, least) in expected {
        let mut own = rows.rows.iter().filter(|row| row.system == system && row.figure == figure).peekable();
        ensure!(
            own.peek().is_some() && own.all(|row| row.value > Some(least)),
            "{figure} is not above {least}: {rows:#?}"
        );
    }
    Ok(())
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    for (line, expected) in BENCHES {
        let name = format!("benches: mk bench {line}");
        if run.wants(&name) {
            let rows = rows_of(&run.builder, &Vec::from_iter(line.split(' ')));
            tally.record(&name, rows.and_then(|rows| judge(&rows, expected)));
        }
    }
    Ok(())
}
