//! `mk bench apps --main-loops`: the main loops and the whole commands of real programs, beside confined Linux, in parallel time.
//! fwq/lab/programs/apps has the commands.

use crate::HEAP;
use crate::compare::apps;
use crate::reports::output_folder;
use anyhow::{Result, bail, ensure};
use fs_err as fs;
use mk_build::{Builder, Manager};
use mk_emulator::job::Outcome;
use mk_emulator::parallel::{self, MAX_RANKS};
use mk_emulator::rig::Rig;
use mk_emulator::system_table::System;
use mk_emulator::{kernel_log, names};
use std::process::ExitCode;

#[derive(clap::Args)]
pub struct MainLoops {
    /// Instead time the main loops and the whole commands of LAMMPS, GROMACS, Quantum ESPRESSO, OpenFOAM and others, in
    /// parallel time: on confined Linux, and on these layouts of the module [default: both]
    #[arg(long, value_name = "SYSTEMS", value_delimiter = ',', num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "siblings,whole-cores")]
    #[arg(value_parser = names::offered(&[System::Siblings, System::WholeCores], |system| system.row().name))]
    #[arg(conflicts_with_all = ["systems", "activity", "repeat", "service", "parallel_time", "undecoupled"])]
    main_loops: Vec<System>,
    /// With --main-loops, give all systems the settings of malloc that `decouple --keep-heap` makes
    #[arg(long, requires = "main_loops")]
    keep_heap: bool,
}

const PACKAGES: [&str; 10] = [
    "gcc",
    "gromacs",
    "hdf5-tools",
    "hpcc",
    "lammps",
    "libc6-dev",
    "libhdf5-openmpi-dev",
    "openfoam",
    "python3-mpi4py",
    "quantum-espresso",
];

/// The launchers of loops.sh.
const RANKS: &str = "job";
const THREADS: &str = "with_threads";
const TCP: &str = "over_tcp";

pub struct Program {
    pub title: &'static str,
    /// The function in loops.sh.
    name: &'static str,
    launcher: &'static str,
}

pub const PROGRAMS: [Program; 11] = [
    Program { title: "LAMMPS", name: "lammps", launcher: RANKS },
    Program { title: "GROMACS", name: "gromacs", launcher: RANKS },
    Program { title: "GROMACS, OpenMP", name: "gromacs", launcher: THREADS },
    Program { title: "hpcc", name: "hpcc", launcher: RANKS },
    Program { title: "Python, mpi4py", name: "words", launcher: RANKS },
    Program { title: "Quantum ESPRESSO", name: "espresso", launcher: RANKS },
    Program { title: "OpenFOAM", name: "foam", launcher: RANKS },
    Program { title: "parallel HDF5", name: "hdf5", launcher: RANKS },
    Program { title: "LAMMPS, TCP", name: "lammps", launcher: TCP },
    Program { title: "GROMACS, TCP", name: "gromacs", launcher: TCP },
    Program { title: "OpenFOAM, TCP", name: "foam", launcher: TCP },
];

struct Column {
    name: &'static str,
    system: System,
    /// Options of `decouple`, or variables on Linux.
    settings: &'static str,
    /// The launchers for which the settings make a difference.
    launchers: &'static [&'static str],
}

/// With these variables Open MPI and OpenMP make no system call while they wait or copy.
const NO_CALLS: &str =
    "OMPI_MCA_btl_vader_single_copy_mechanism=none OMPI_MCA_mpi_event_tick_rate=0 OMP_WAIT_POLICY=active";

const COLUMNS: [Column; 5] = [
    Column { name: "linux", system: System::Confined, settings: "", launchers: &[RANKS, THREADS, TCP] },
    Column { name: "linux-no-calls", system: System::Confined, settings: NO_CALLS, launchers: &[RANKS, THREADS] },
    Column { name: "siblings", system: System::Siblings, settings: "", launchers: &[RANKS, THREADS, TCP] },
    Column { name: "siblings-steady", system: System::Siblings, settings: "--when steady", launchers: &[TCP] },
    Column { name: "whole-cores", system: System::WholeCores, settings: "", launchers: &[RANKS, THREADS, TCP] },
];

/// The milliseconds and the answer in the result of a run.
pub fn parse(result: &str) -> Option<(f64, String)> {
    let (ms, answer) = result.trim_end().split_once(' ')?;
    Some((ms.parse::<f64>().ok().filter(|&ms| ms > 0.0)?, answer.to_owned()))
}

impl Program {
    /// The names of this program's files begin so.
    pub fn stem(&self) -> String {
        self.title.to_lowercase().replace(", ", "-").replace(' ', "-")
    }

    /// The arguments of `measure` in loops.sh. The result's file has `run` behind the stem. `heap` has variables of malloc.
    pub fn arguments(&self, run: &str, system: System, ranks: u32, heap: &str, settings: &str) -> String {
        let Self { title, name, launcher } = self;
        let threads = if *launcher == THREADS && system.decouples() { format!("-t {ranks}") } else { String::new() };
        let words = format!("{heap} {} {threads} {settings}", system.row().decouple);
        format!("'{run}: {title}' {}.{run} {name} {launcher} {words}", self.stem())
    }

    /// The name of a run's file, if the column has a run of this program.
    fn file(&self, column: &Column) -> Option<String> {
        column.launchers.contains(&self.launcher).then(|| format!("{}.{}", self.stem(), column.name))
    }

    /// The line of the table, and whether all runs have ended with the same answer. `read` gives a run's result.
    fn line(&self, columns: &[&Column], read: impl Fn(&str) -> Option<String>) -> (String, bool) {
        let result = |column: &Column| parse(&read(&self.file(column)?)?);
        let rivals = columns.iter().filter(|column| !column.system.decouples() && self.file(column).is_some());
        // Linux's best time is unknown if one of its runs has failed.
        let rivals: Option<Vec<_>> = rivals.map(|column| result(column)).collect();
        let best = rivals.and_then(|rivals| rivals.into_iter().min_by(|a, b| a.0.total_cmp(&b.0)));
        let (mut line, mut is_well) = (format!("{:16}", self.title), true);
        for column in columns {
            let cell = match (result(column), &best) {
                _ if self.file(column).is_none() => Ok("-".to_owned()),
                (None, _) => Err("failed"),
                (Some((_, answer)), Some((_, expected))) if answer != *expected => Err("another answer"),
                (Some((ms, _)), Some((best, _))) => Ok(format!("{ms:.2} ({:.3})", ms / best)),
                (Some((ms, _)), None) => Ok(format!("{ms:.2}")),
            };
            is_well &= cell.is_ok();
            line += &format!(" {:>15}", cell.unwrap_or_else(String::from));
        }
        (line, is_well)
    }
}

/// Each script begins with confined Linux.
pub fn first_lines(ranks: u32) -> String {
    format!("ranks={ranks}\n. ./loops.sh\nconfined_linux || exit\n")
}

/// The line of the script that loads the module for a system, if that needs it.
pub fn start(system: System) -> String {
    let line = |tacet_on| format!("[ ! -e /dev/decouple ] || tacet off && {tacet_on} || exit\n");
    system.tacet_on().map(line).unwrap_or_default()
}

/// The systems take turns in one boot.
fn script(ranks: u32, programs: &[&Program], columns: &[&Column], heap: &str) -> String {
    let mut text = first_lines(ranks);
    for Program { title, name, launcher } in programs {
        text += &format!("warm_up '{title}' {name} {launcher}\n");
    }
    for column in columns {
        text += &start(column.system);
        for program in programs.iter().filter(|program| program.file(column).is_some()) {
            text += &format!(
                "measure_whole {}\n",
                program.arguments(column.name, column.system, ranks, heap, column.settings)
            );
        }
    }
    text
}

/// Runs a script with `runs` measurements on a machine that has the programs.
pub fn boot(
    builder: &Builder,
    title: &str,
    (ranks, cores): (u32, u32),
    script: String,
    runs: usize,
    wake_ns: u32,
) -> Result<Outcome> {
    let mut files = apps::files(ranks as usize);
    files.push(("runs.sh".into(), script.into()));
    files.push(("job.sh".into(), "exec bash runs.sh\n".into()));
    let mut rig = Rig::build(builder.with_manager(Manager::Absent), "fwq/lab/programs/apps")?;
    rig.packages = PACKAGES.map(String::from).into();
    rig.pause_ns = parallel::LONG_PAUSE_NS;
    rig.wake_ns = wake_ns;
    rig.guess_seconds = 4 * ranks * runs as u32;
    let mut machine = parallel::machine(cores, 2, ranks, 1);
    // GROMACS asks Open MPI for threads, and Open MPI then needs CMPXCHG16B. Debian's kernel must not see it in QEMU 7.2.
    machine.extra.extend(["-cpu".into(), parallel::CPU.replace(",-cx16", "")]);
    rig.kernel_arguments = "clearcpuid=cx16";
    Ok(rig.run(title, &machine, &files)?.0)
}

impl MainLoops {
    pub fn is_wanted(&self) -> bool {
        !self.main_loops.is_empty()
    }

    /// Refuses wrong options, before anything is built.
    pub fn check(options: &apps::Arguments) -> Result<()> {
        let (cores, titles) = (options.split.cores, PROGRAMS.map(|program| program.title));
        ensure!((3..=MAX_RANKS + 1).contains(&cores), "--cores {cores}: --main-loops takes 3 to {}", MAX_RANKS + 1);
        if let Some(word) = options.only.iter().find(|word| !titles.iter().any(|title| title.contains(*word))) {
            bail!("--only {word}: no program's name contains that; there are: {}", titles.join("; "));
        }
        Ok(())
    }

    pub fn run(&self, builder: &Builder, options: &apps::Arguments) -> Result<ExitCode> {
        let (out, ranks) = (output_folder(builder.tree(), options.out.as_deref(), "apps")?, options.split.cores - 1);
        let programs = Vec::from_iter(PROGRAMS.iter().filter(|program| options.wants(program.title)));
        let is_wanted = |column: &&Column| !column.system.decouples() || self.main_loops.contains(&column.system);
        let columns = Vec::from_iter(COLUMNS.iter().filter(is_wanted));
        let heap = if self.keep_heap { HEAP } else { "" };
        let (script, wake_ns) = (script(ranks, &programs, &columns, heap), options.parallel.wake.ns());
        let outcome = boot(builder, "main loops", (ranks, ranks + 1), script, programs.len() * columns.len(), wake_ns)?;
        for file in fs::read_dir(outcome.results())? {
            let file = file?;
            fs::copy(file.path(), out.join(file.file_name()))?;
        }
        kernel_log::check(&outcome, "main loops")?;

        let mut are_all_well = true;
        for (subject, ending) in [("main loop", ""), ("whole command", ".whole")] {
            println!("\nms of the {subject} on {ranks} cores, and the ratio to confined Linux's best time");
            println!("{}", columns.iter().fold(" ".repeat(16), |line, column| format!("{line} {:>15}", column.name)));
            for program in &programs {
                let read = |file: &str| fs::read_to_string(outcome.results().join(format!("{file}{ending}"))).ok();
                let (line, is_well) = program.line(&columns, read);
                println!("{line}");
                are_all_well &= is_well;
            }
        }
        let malloc = if self.keep_heap { "keep their heap" } else { "have malloc's defaults" };
        println!("\n{} All systems {malloc}.", parallel::wake_note(wake_ns));
        println!("Two siblings run at half speed while both are awake. The programs' output: {}", out.display());
        Ok(ExitCode::from(u8::from(!are_all_well)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cells of LAMMPS with these results of Linux, of Linux without calls, and of siblings.
    fn cells(results: [&str; 3]) -> (String, bool) {
        let read = |file: &str| Some(results[COLUMNS.iter().position(|column| file.ends_with(column.name))?].into());
        let (line, is_well) = PROGRAMS[0].line(&COLUMNS.each_ref()[..4], read);
        (Vec::from_iter(line.split_whitespace().skip(1)).join(" "), is_well)
    }

    #[test]
    fn ratios_count_against_the_faster_setting_of_linux() {
        assert_eq!(cells(["4 a", "2 a", "3 a"]), ("4.00 (2.000) 2.00 (1.000) 3.00 (1.500) -".into(), true));
        assert_eq!(cells(["2 a", "4 a", "3 a"]).0, "2.00 (1.000) 4.00 (2.000) 3.00 (1.500) -");
    }

    #[test]
    fn a_run_without_the_right_answer_gives_no_figure_and_a_failed_rival_no_ratio() {
        assert_eq!(cells(["2 a", "2 a", "1 b"]), ("2.00 (1.000) 2.00 (1.000) another answer -".into(), false));
        for broken in ["", "2 \n", " 120 1.6", "-1 a"] {
            assert_eq!(cells(["4 a", broken, "3 a"]), ("4.00 failed 3.00 -".into(), false));
        }
    }
}
