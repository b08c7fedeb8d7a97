//! `mk bench calls`: the calls of decoupled threads beside confined Linux, in parallel time. ci/tests/calls has the programs.

use super::loops;
use anyhow::{Context, Result};
use clap::ValueEnum;
use fs_err as fs;
use mk_build::{Builder, Manager};
use mk_emulator::qemu::Machine;
use mk_emulator::rig::Rig;
use mk_emulator::system_table::System;
use mk_emulator::{kernel_log, parallel};
use std::process::ExitCode;

#[derive(clap::Args)]
pub struct Arguments {
    /// The ranks of the parts `steps` and `tcp`
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(2..=i64::from(parallel::MAX_RANKS)))]
    ranks: u32,
    /// The parts to measure
    #[arg(long, value_delimiter = ',', default_value = "single,steps,tcp")]
    parts: Vec<Part>,
    #[command(flatten)]
    wake: parallel::Wake,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Single operations, in a series and after a pause; on siblings also without MWAIT
    Single,
    /// Steps of 100 µs with a rare call
    Steps,
    /// Steps of 800 µs with 12 messages over TCP
    Tcp,
}

const SYSTEMS: [System; 3] = [System::Confined, System::Siblings, System::WholeCores];
/// The name and the title of the column for siblings on a processor without MWAIT, as most virtual machines have.
const WITHOUT_MWAIT: (&str, &str) = ("without-mwait", "siblings without MWAIT");
const OPERATIONS: [&str; 9] =
    ["getppid", "write", "fault", "poll", "ppoll", "epoll_wait", "clock", "getrusage", "sigprocmask"];
const PAUSES_US: [u32; 3] = [0, 1000, 100_000];

/// The programs' lines. Each has a system, a name and nanoseconds.
struct Figures(String);

impl Figures {
    fn get(&self, system: &str, name: &str) -> Result<f64> {
        let key = format!("{system} {name} ");
        let value = self.0.lines().find_map(|line| line.strip_prefix(&key)?.parse().ok());
        value.with_context(|| format!("the machine has not measured `{name}` on {system}"))
    }

    fn print_operations(&self) -> Result<()> {
        println!("\nns of one operation: in a series, after 1 ms and after 100 ms of computing");
        let columns = SYSTEMS.iter().map(|system| (system.row().name, system.row().title)).chain([WITHOUT_MWAIT]);
        println!("{:12}{}", "", String::from_iter(columns.clone().map(|(_, title)| format!("{title:>24}"))));
        for operation in OPERATIONS {
            print!("{operation:12}");
            for (system, _) in columns.clone() {
                print!("   ");
                for pause in PAUSES_US {
                    print!("{:7}", self.get(system, &format!("{operation}-{pause}"))?);
                }
            }
            println!();
        }
        Ok(())
    }

    fn print_steps(&self, ranks: u32, variants: &[(&str, &str)]) -> Result<()> {
        println!(
            "\n{:36}{:>12}{:>12}{:>14}",
            format!("a step of {ranks} ranks"),
            "Linux, µs",
            "siblings",
            "whole cores"
        );
        for (variant, title) in variants {
            let [linux, siblings, cores] = SYSTEMS.map(|system| self.get(system.row().name, variant));
            let linux = linux?;
            let (siblings, cores) = (siblings? / linux, cores? / linux);
            println!("{title:36}{:12.2}{siblings:12.4}{cores:14.4}", linux / 1e3);
        }
        Ok(())
    }
}

/// One boot, in which the systems take turns. Each comes with the name of its figures. Returns the programs' lines.
fn measure(rig: &Rig, machine: &Machine, ranks: u32, parts: &[Part], systems: &[(&str, System)]) -> Result<String> {
    let names = Vec::from_iter(parts.iter().filter_map(Part::to_possible_value).map(|part| part.get_name().to_owned()));
    let mut script = format!("ranks={ranks} parts='{}'\n. ./bench.sh\n", names.join(" "));
    for (name, system) in systems {
        script += &format!("{}measure {name} {}\n", loops::start(*system), system.row().decouple);
    }
    let files = [("runs.sh".into(), script.into()), ("job.sh".into(), "exec bash runs.sh\n".into())];
    let title = format!("calls, {}", Vec::from_iter(systems.iter().map(|(name, _)| *name)).join(", "));
    let (outcome, _) = rig.run(&title, machine, &files)?;
    kernel_log::check(&outcome, &title)?;
    Ok(fs::read_to_string(outcome.results().join("figures"))?)
}

pub fn run(builder: &Builder, &Arguments { ranks, ref parts, wake }: &Arguments) -> Result<ExitCode> {
    let mut rig = Rig::build(builder.with_manager(Manager::Absent), "fwq/lab/programs/calls")?;
    rig.pause_ns = parallel::LONG_PAUSE_NS;
    rig.wake_ns = wake.ns();
    rig.guess_seconds = 15 * ranks.max(8);
    let systems = SYSTEMS.map(|system| (system.row().name, system));
    let mut figures = Figures(measure(&rig, &parallel::machine(ranks + 1, 2, ranks, 1), ranks, parts, &systems)?);
    if parts.contains(&Part::Single) {
        let mut machine = parallel::machine(2, 2, 1, 1);
        machine.extra.extend(["-cpu".into(), format!("{},-monitor", parallel::CPU)]);
        figures.0 += &measure(&rig, &machine, 1, &[Part::Single], &[(WITHOUT_MWAIT.0, System::Siblings)])?;
    }
    let rare = [
        ("none", "without a call"),
        ("clock", "clock() in every 100th"),
        ("line", "a line into a file in every 100th"),
    ];
    for part in parts {
        match part {
            Part::Single => figures.print_operations()?,
            Part::Steps => figures.print_steps(ranks, &rare)?,
            Part::Tcp => figures.print_steps(ranks, &[("halo", "12 messages over TCP")])?,
        }
    }
    println!("\n{}", parallel::wake_note(wake.ns()));
    Ok(ExitCode::SUCCESS)
}
