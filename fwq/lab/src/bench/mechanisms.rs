//! `mk bench mechanisms`: what each shortcut of the module gains. Real programs and steps run with all shortcuts, and then
//! without each in turn.

use super::loops::{self, PROGRAMS, Program};
use crate::HEAP;
use anyhow::{Result, bail};
use clap::builder::PossibleValuesParser;
use fs_err as fs;
use mk_build::Builder;
use mk_emulator::parallel::{self, MAX_RANKS};
use mk_emulator::system_table::System;
use mk_emulator::{kernel_log, names};
use std::process::ExitCode;

/// The module's parameters that switch a shortcut off.
const MECHANISMS: [&str; 7] =
    ["windows", "local_polls", "local_clock", "local_wakes", "local_yields", "lingering", "merging"];

/// The variants of the program `stepper`, which measures all of them in one run.
const VARIANTS: [(&str, &str); 3] = [("none", "steps"), ("clock", "steps, clock()"), ("line", "steps, a line")];

/// The runs with all shortcuts. The second one comes last, and shows how much two equal runs differ.
const FIRST: &str = "all";
const AGAIN: &str = "again";

#[derive(clap::Args)]
pub struct Arguments {
    /// The ranks or threads of each program
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(2..=i64::from(MAX_RANKS)))]
    ranks: u32,
    /// The cores without a rank. With whole cores a context lingers only if there are as many of these as ranks
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=16))]
    free_cores: u32,
    /// The layouts of the module
    #[arg(long, value_delimiter = ',', default_value = "siblings,whole-cores")]
    #[arg(value_parser = names::offered(&[System::Siblings, System::WholeCores], |system| system.row().name))]
    systems: Vec<System>,
    /// The shortcuts to switch off
    #[arg(long, value_delimiter = ',', default_values = MECHANISMS, value_parser = PossibleValuesParser::new(MECHANISMS))]
    without: Vec<String>,
    /// Only the programs whose name contains one of these words, such as steps
    #[arg(long, value_delimiter = ',', value_name = "WORDS")]
    only: Vec<String>,
    #[command(flatten)]
    wake: parallel::Wake,
}

impl Arguments {
    fn wants(&self, title: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|word| title.contains(word))
    }

    fn programs(&self) -> impl Iterator<Item = &'static Program> {
        PROGRAMS.iter().filter(|program| self.wants(program.title))
    }

    fn runs(&self) -> impl Iterator<Item = &str> {
        [FIRST].into_iter().chain(self.without.iter().map(String::as_str)).chain([AGAIN])
    }

    /// Refuses wrong options, before anything is built.
    pub fn check(&self) -> Result<()> {
        let titles = Vec::from_iter(PROGRAMS.iter().map(|program| program.title).chain(["steps"]));
        if let Some(word) = self.only.iter().find(|word| !titles.iter().any(|title| title.contains(*word))) {
            bail!("--only {word}: no program's name contains that; there are: {}", titles.join("; "));
        }
        Ok(())
    }

    fn script(&self) -> String {
        let mut text = loops::first_lines(self.ranks);
        for &system in &self.systems {
            text += &loops::start(system);
            for run in self.runs() {
                let name = format!("{}.{run}", system.row().name);
                let parameter = if MECHANISMS.contains(&run) { run } else { "" };
                text += &format!("switch_off {parameter}\n");
                for program in self.programs() {
                    text += &format!("measure {}\n", program.arguments(&name, system, self.ranks, HEAP, ""));
                }
                if self.wants("steps") {
                    text += &format!("measure_steps {name} {}\n", system.row().decouple);
                }
            }
        }
        text
    }

    /// A line of the table, and whether each run has given the first one's answer. `read` gives a run's result.
    fn line(&self, title: &str, read: impl Fn(&str) -> Option<String>) -> (String, bool) {
        let Some((ms, answer)) = read(FIRST).as_deref().and_then(loops::parse) else {
            return (format!("{title:16} failed"), false);
        };
        let cell = |run| match read(run).as_deref().and_then(loops::parse) {
            Some((other, same)) if same == answer => Ok(format!("{:+.2}", 100.0 * (other / ms - 1.0))),
            Some(_) => Err("wrong"),
            None => Err("failed"),
        };
        let cells = Vec::from_iter(self.runs().skip(1).map(cell));
        let text = String::from_iter(cells.iter().map(|cell| format!("{:>13}", cell.as_deref().unwrap_or_else(|e| e))));
        (format!("{title:16}{ms:9.2}{text}"), cells.iter().all(Result::is_ok))
    }
}

pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let steps =
        VARIANTS.iter().filter(|_| options.wants("steps")).map(|(variant, title)| (format!("steps-{variant}"), *title));
    let rows = Vec::from_iter(options.programs().map(|program| (program.stem(), program.title)).chain(steps));
    let runs = rows.len() * options.runs().count() * options.systems.len();
    let (ranks, cores) = (options.ranks, options.ranks + options.free_cores);
    let outcome = loops::boot(builder, "mechanisms", (ranks, cores), options.script(), runs, options.wake.ns())?;
    kernel_log::check(&outcome, "mechanisms")?;
    let mut are_all_well = true;
    for system in options.systems.iter().map(|system| system.row().name) {
        println!("\n{system}, {} ranks: ms with all shortcuts, and the % more without one", options.ranks);
        println!("{}", options.runs().skip(1).fold(format!("{FIRST:>25}"), |line, run| format!("{line}{run:>13}")));
        for (stem, title) in &rows {
            let read = |run: &str| fs::read_to_string(outcome.results().join(format!("{stem}.{system}.{run}"))).ok();
            let (line, is_well) = options.line(title, read);
            println!("{line}");
            are_all_well &= is_well;
        }
    }
    println!("\n`{AGAIN}` repeats the first run. {}", parallel::wake_note(options.wake.ns()));
    Ok(ExitCode::from(u8::from(!are_all_well)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        options: Arguments,
    }

    fn cells(results: [&str; 3]) -> (String, bool) {
        let options = Command::parse_from(["mk", "--without", "windows"]).options;
        let read = |run: &str| Some(results[options.runs().position(|known| known == run)?].into());
        let (line, is_well) = options.line("x", read);
        (Vec::from_iter(line.split_whitespace().skip(1)).join(" "), is_well)
    }

    #[test]
    fn a_gain_counts_only_with_the_same_answer() {
        assert_eq!(cells(["200 a", "203 a", "199 a"]), ("200.00 +1.50 -0.50".into(), true));
        assert_eq!(cells(["200 a", "100 b", ""]), ("200.00 wrong failed".into(), false));
        assert_eq!(cells(["", "1 a", "1 a"]), ("failed".into(), false));
    }
}
