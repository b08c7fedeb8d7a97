//! Tests of the module on a processor that has AMD's INVLPGB.

use super::busybox::BusyBox;
use crate::harness::tally::Tally;
use crate::programs::modes;
use anyhow::Result;
use mk_build::{Builder, Series};
use mk_emulator::emulator::Emulator;

/// Runs the machines whose title contains `filter`.
pub fn run(builder: &Builder, series: Series, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let qemu = Emulator::own(builder)?;
    let (builder, folder) = (builder.with_series(series), tempfile::tempdir()?);
    let root = builder.tree().root();
    let test = modes::compile(root, &root.join("linux-guest-patches/tests/module/flush-test.c"), folder.path())?;
    let system = BusyBox::new(&builder, "broadcast.sh", &[("flush-test", test)])?;
    // Since Linux 6.15 the kernel itself uses the instruction.
    let machines: &[_] = if series == Series::Backports {
        &[("Linux broadcasts, too", "-- linux-too"), ("Linux interrupts", "tlbi=ipi")]
    } else {
        &[("five levels of page tables", ""), ("four levels", "no5lvl")]
    };
    for (machine, words) in machines {
        let title = format!("broadcast, Linux {}, {machine}", series.number());
        if filter.is_none_or(|filter| title.contains(filter)) {
            system.read(&system.boot(qemu.clone(), &[], words)?, &title, tally)?;
        }
    }
    Ok(())
}
