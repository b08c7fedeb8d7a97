//! `mk bench apps --undecoupled`: the cost of the loaded module for programs that do not use it.

use super::bench::Bench;
use crate::levels;
use anyhow::Result;
use fwq::comparison::ProgramRun;
use fwq::report::System;
use fwq::stats::median;
use mk_emulator::systems::GUARDED;
use std::process::ExitCode;

/// The boots that are compared: name, system, and words for the kernel.
const BOOTS: [(&str, System, &str); 3] = [
    ("vendor Linux", System::Vendor, ""),
    ("the open module", System::VendorDecoupled, ""),
    ("the guard", System::VendorDecoupled, GUARDED),
];

/// Boots each system `repeat` times, and prints the medians. `names` are those of the bench's programs.
pub fn run(mut bench: Bench, names: &[&str], repeat: u32) -> Result<ExitCode> {
    let mut programs: Vec<[Vec<ProgramRun>; 3]> = vec![Default::default(); names.len()];
    for repetition in 1..=repeat {
        for (column, (name, system, words)) in BOOTS.into_iter().enumerate() {
            bench.words = words;
            let ran = bench.boot(system, &format!("{name}, {repetition} of {repeat}"))?;
            programs.iter_mut().zip(ran).for_each(|(program, ran)| program[column].extend(ran.runs));
        }
    }
    let (mut rows, mut failures) = (Vec::new(), String::new());
    for (name, runs) in names.iter().zip(&programs) {
        match medians(runs) {
            Ok(medians) => rows.push((*name, medians)),
            Err(reason) => failures += &format!("{name}, {reason}\n"),
        }
    }
    print!("{}{failures}", levels::table("undecoupled", rows.into_iter()));
    Ok(if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// The instructions of all cores in each kind of boot, or the reason why they cannot be compared.
fn medians(runs: &[Vec<ProgramRun>; 3]) -> Result<[u64; 3], String> {
    for ((boot, ..), own) in BOOTS.iter().zip(runs) {
        if let Some(failure) = own.iter().find_map(|run| run.failure.as_ref()) {
            return Err(format!("{boot}: {failure}"));
        }
        if own.iter().any(|run| run.answer != runs[0][0].answer) {
            return Err(format!("{boot}: the answer differs from that of the first run"));
        }
    }
    let all =
        |run: &ProgramRun| run.program_insns + run.mpi_insns + run.kernel_insns + run.stolen_insns + run.service_insns;
    Ok(runs.each_ref().map(|own| median(own.iter().map(all)).expect("--repeat is 1 at least")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fwq::report::Activity;

    fn run(program_insns: u64, answer: &str) -> ProgramRun {
        let run = ProgramRun::failed(System::Vendor, Activity::Quiet, "");
        ProgramRun { failure: None, answer: Some(answer.into()), program_insns, service_insns: 1, ..run }
    }

    #[test]
    fn the_figure_is_the_median_of_all_cores_instructions() {
        let runs = [vec![run(90, "a"), run(10, "a"), run(20, "a")], vec![run(30, "a")], vec![run(40, "a")]];
        assert_eq!(medians(&runs), Ok([21, 31, 41]));
    }

    #[test]
    fn a_run_that_failed_or_has_another_answer_gives_no_figure() {
        let failed = ProgramRun::failed(System::Vendor, Activity::Quiet, "no input");
        for (last, reason) in [(failed, "the guard: no input"), (run(1, "b"), "the guard: the answer differs")] {
            let told = medians(&[vec![run(1, "a")], vec![run(1, "a")], vec![last]]).unwrap_err();
            assert!(told.starts_with(reason), "{told}");
        }
    }
}
