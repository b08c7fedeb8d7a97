//! The cost of Linux's operations on vendor Linux, on Tacet for undecoupled and for decoupled threads,
//! and for decoupled threads under vendor Linux with Tacet's module.
//!
//! `opcost` does the operations in the guest, each sample between two markers. The meter counts the
//! instructions of all cores in between. That includes the service core's work for a decoupled
//! thread, but also its unrelated work.

use crate::bench::Bench;
use crate::bench::trace::{self, Listing};
use crate::levels;
use anyhow::{Context, Result};
use fwq::meter::Meter;
use fwq::ops::{EMPTY, OpCost, OpFigure, OpRecording, merge};
use fwq::report::System;
use mk_build::support::progress::Step;
use mk_emulator::systems;

/// Measures the operations in one boot of each system.
pub fn measure(bench: &Bench, count: u32) -> Result<Vec<OpFigure>> {
    let compute = bench.split.compute()[0];
    let vendor = operations(bench, "vendor Linux", System::Vendor, &format!("taskset -c {compute}"), count)?;
    let undecoupled = operations(bench, "Tacet, undecoupled", System::TacetDecoupled, "taskset -c 0", count)?;
    let decouple = decouple(compute);
    let decoupled = operations(bench, "Tacet, decoupled", System::TacetDecoupled, &decouple, count)?;
    let module = operations(bench, "vendor Linux with the module", System::VendorDecoupled, &decouple, count)?;
    let tacet = undecoupled.into_iter().zip(decoupled).zip(module);
    let figures = vendor.into_iter().zip(tacet).map(|(vendor, ((undecoupled, decoupled), module))| OpFigure {
        operation: vendor.name.clone(),
        vendor,
        undecoupled,
        decoupled,
        vendor_decoupled: Some(module),
    });
    Ok(figures.collect())
}

/// Measures a pipe between two decoupled threads, with a channel and without, and prints the table.
pub fn channels(bench: &Bench, count: u32) -> Result<()> {
    let (plain, channel) = ("decouple --now -t 2", "decouple --now -t 2 --channels");
    let mut rows = Vec::new();
    for (name, system, prefix) in [
        ("vendor Linux, one core", System::Vendor, "taskset -c 1"),
        ("Tacet", System::TacetDecoupled, plain),
        ("Tacet, --channels", System::TacetDecoupled, channel),
        ("the module", System::VendorDecoupled, plain),
        ("the module, --channels", System::VendorDecoupled, channel),
    ] {
        let costs = run_opcost(bench, name, system, &format!("{prefix} opcost -n {count} --only pipe"))?;
        rows.push((name, costs.into_iter().find(|cost| cost.name.starts_with("pipe")).context("opcost has no pipe")?));
    }
    println!("{:24} {:>12} {:>9} {:>9}", "a byte there and back", "instructions", "of vendor", "ns");
    for (name, cost) in &rows {
        let ratio = cost.insns as f64 / rows[0].1.insns as f64;
        println!("{name:24} {:12} {ratio:9.2} {:9.0}", cost.insns, cost.median_ns);
    }
    Ok(())
}

/// Measures the cost of the module and of its guard, and prints a table for undecoupled threads and
/// one for decoupled threads.
pub fn module(bench: &Bench, count: u32) -> Result<()> {
    let compute = bench.split.compute()[0];
    let bound = format!("taskset -c {compute}");
    let steady = Bench { machine: bench.machine.clone().with_own_time()?, ..bench.clone() };
    // Decoupled threads need cores that run at the same time: otherwise their polling would not count.
    for (manner, open, prefix) in [("undecoupled", &steady, &bound), ("decoupled", bench, &decouple(compute))] {
        let guarded = Bench { words: systems::GUARDED, ..open.clone() };
        let vendor = operations(open, "vendor Linux", System::Vendor, &bound, count)?;
        let measure =
            |bench, level| operations(bench, &format!("{manner}, {level}"), System::VendorDecoupled, prefix, count);
        let columns = [measure(open, "open")?, measure(&guarded, "guarded")?];
        let rows = vendor.iter().enumerate();
        let rows = rows.map(|(row, cost)| (&*cost.name, [cost.insns, columns[0][row].insns, columns[1][row].insns]));
        print!("{}", levels::table(manner, rows));
    }
    Ok(())
}

/// The prefix of a decoupled opcost. With DECOUPLE_HELPERS its messages are treated like MPI's: the
/// rank's own core copies them.
fn decouple(core: u32) -> String {
    format!("env DECOUPLE_HELPERS=opcost decouple --now -c {core}")
}

fn operations(bench: &Bench, name: &str, system: System, prefix: &str, count: u32) -> Result<Vec<OpCost>> {
    run_opcost(bench, name, system, &format!("{prefix} opcost -n {count}"))
}

fn run_opcost(bench: &Bench, name: &str, system: System, command: &str) -> Result<Vec<OpCost>> {
    let step = Step::begin(bench.builder.cache(), &format!("operations, {name}"), 40)?;
    let counts = tempfile::NamedTempFile::new()?;
    // Random addresses would change the number of page tables, and so the cost of fork and exec, from boot to boot.
    let script = format!("setarch -R {command} --json results/opcost.json\n");
    let outcome = bench.job(name, system, script, Some(&[("out", counts.path())]))?;
    let recording = OpRecording::read(&outcome.results().join("opcost.json"))?;
    let costs = merge(&recording, &Meter::read(counts.path())?).with_context(|| format!("operations, {name}"))?;
    step.done();
    Ok(costs)
}

/// Prints one execution on Tacet, undecoupled, of the operation whose name contains `wanted`.
pub fn trace(bench: &Bench, wanted: &str) -> Result<()> {
    let step = Step::begin(bench.builder.cache(), "trace of an operation", 60)?;
    let (counts, traced) = (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
    // The meter skips the first windows of an operation, which run on cold paths. Slow operations
    // are done only a hundredth as often, so the count must be high for them to reach the traced
    // windows.
    let quoted = wanted.replace('\'', r"'\''");
    let script = format!("opcost -n 12000 --only '{quoted}' --json results/opcost.json\n");
    let files = [("out", counts.path()), ("trace", traced.path())];
    let outcome = bench.job("the operations", System::TacetDecoupled, script, Some(&files))?;
    let recording = OpRecording::read(&outcome.results().join("opcost.json"))?;
    let operations = recording.ops.into_iter().filter(|op| op.id != EMPTY);
    let names: Vec<_> = operations.map(|op| (op.id, op.name)).collect();
    let chosen = trace::choose(&names, wanted)?;
    let [microkernel, linux] = bench.programs()?;
    let listing = Listing::make(&[&microkernel, &linux])?;
    step.done();
    listing.print(chosen, &trace::read(traced.path())?)
}

/// Prints the instructions of all cores, the median times, and the ratio to vendor Linux's
/// instructions.
pub fn print(figures: &[OpFigure]) {
    let titles = ["Tacet, undecoupled", "Tacet, decoupled", "Tacet, vendor Linux"];
    println!("{:34} {:^22} {}", "", "vendor Linux", titles.map(|title| format!("{title:^30}")).join(" "));
    print!("{:34} {:>12} {:>9}", "operation", "instructions", "ns");
    println!("{0} {0} {0}", format_args!("  {:>12} {:>6} {:>8}", "instructions", "times", "ns"));
    for figure in figures {
        print!("{:34} {:12} {:9.0}", figure.operation, figure.vendor.insns, figure.vendor.median_ns);
        for cost in [Some(&figure.undecoupled), Some(&figure.decoupled), figure.vendor_decoupled.as_ref()] {
            let Some(cost) = cost else { continue };
            print!("   {:12} {:6.2} {:8.0}", cost.insns, figure.times(cost), cost.median_ns);
        }
        println!();
    }
}
