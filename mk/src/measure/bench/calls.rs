//! `mk bench calls`: the calls of decoupled threads beside confined Linux, in parallel time. mk/tests/calls has the programs.

use crate::measure::rig::Rig;
use crate::build::{Builder, Manager};
use crate::machine::{kernel_log, parallel};
use anyhow::{Context, Result};
use clap::ValueEnum;
use fs_err as fs;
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

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Single operations, in a series and after a pause
    Single,
    /// Steps of 100 µs with a rare call
    Steps,
    /// Steps of 800 µs with 12 messages over TCP
    Tcp,
}

const SYSTEMS: [(&str, &str); 3] = [("linux", "Linux"), ("siblings", "siblings"), ("cores", "whole cores")];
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
        println!("{:12}{}", "", SYSTEMS.map(|(_, title)| format!("{title:>24}")).concat());
        for operation in OPERATIONS {
            print!("{operation:12}");
            for (system, _) in SYSTEMS {
                print!("   ");
                for pause in PAUSES_US {
                    print!("{:7}", self.get(system, &format!("{operation}-{pause}"))?);
                }
            }
            println!();
        }
        Ok(())
    }

    fn print_steps(&self, ranks: u32, habits: &[(&str, &str)]) -> Result<()> {
        println!(
            "\n{:36}{:>12}{:>12}{:>14}",
            format!("a step of {ranks} ranks"),
            "Linux, µs",
            "siblings",
            "whole cores"
        );
        for (habit, title) in habits {
            let linux = self.get("linux", habit)?;
            let (siblings, cores) = (self.get("siblings", habit)? / linux, self.get("cores", habit)? / linux);
            println!("{title:36}{:12.2}{siblings:12.4}{cores:14.4}", linux / 1e3);
        }
        Ok(())
    }
}

pub fn run(builder: &Builder, &Arguments { ranks, ref parts, wake }: &Arguments) -> Result<ExitCode> {
    let mut rig = Rig::build(builder.with_manager(Manager::Absent), "calls")?;
    rig.pause_ns = parallel::LONG_PAUSE_NS;
    rig.wake_ns = wake.ns();
    rig.guess_seconds = 15 * ranks.max(8);
    let names = Vec::from_iter(parts.iter().filter_map(Part::to_possible_value).map(|part| part.get_name().to_owned()));
    let job = ("job.sh".to_owned(), format!("exec bash bench.sh {ranks} {}\n", names.join(" ")).into_bytes());
    let (outcome, _) = rig.run("calls", &parallel::machine(ranks + 1, 2, ranks, 1), &[job])?;
    kernel_log::check(&outcome, "calls")?;
    let figures = Figures(fs::read_to_string(outcome.results().join("figures"))?);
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
