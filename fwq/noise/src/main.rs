//! `tacet noise`: measures the noise of the machine on which it runs, and names the causes.
//!
//! Principles of this crate:
//!
//! * The command itself never measures. It starts an [`agent`] on each node and collects their rounds, so the finished
//!   rounds outlive a failure.
//! * Agents reduce their samples at once. The report grows with the cores, not with the time.
//! * No setting of the machine is changed. Tracepoints are file descriptors, and end with their process.
//! * Terminal and page are functions of `report.json` alone ([`show`]).

mod agent;
mod benchmark;
mod causes;
mod child;
mod detours;
mod folder;
mod measured;
mod options;
mod proc;
mod program;
mod protocol;
mod report;
mod show;
mod stats;

use std::io::Write;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;

use folder::Folder;
use options::Options;
use report::Report;

const FAILED: u8 = 1;
const WRONG_USAGE: u8 = 2;
const INTERRUPTED: u8 = 130;

/// Tells the user of progress or of an error. A closed terminal must not cost the report.
fn tell(text: &str) {
    let _ = writeln!(std::io::stderr(), "tacet noise: {text}");
}

/// Does everything that can refuse the command line.
fn prepare(options: &Options) -> Result<(Report, Folder)> {
    program::check(options)?;
    let report = options.from.as_deref().map_or_else(|| Ok(Report::new(options)), Report::read)?;
    child::catch_signals()?;
    Ok((report, Folder::claim(options.out.as_deref())?))
}

fn run(options: &Options, mut report: Report, folder: &Folder) -> Result<()> {
    let ended = match (&options.from, options.command.is_empty()) {
        (Some(_), _) => Ok(()),
        (None, true) => benchmark::run(options, &mut report),
        (None, false) => program::run(options, &mut report),
    };
    if report.is_empty() {
        return ended;
    }
    if let Err(error) = &ended {
        report.incomplete = Some(format!("{error:#}"));
    }
    if options.anonymous {
        report.anonymize();
    }
    folder.write_data(&report)?;
    let view = show::View::of(&report)?;
    let page = folder.write_page(&view.page()?)?;
    // The report is written, so a reader that has closed the pipe is no error.
    let _ = writeln!(std::io::stdout(), "{}\nreport: {}", view.text(), page.display());
    ended
}

fn main() -> ExitCode {
    let options = Options::parse();
    let (result, status) = if options.as_agent {
        (agent::run(&options), FAILED)
    } else if options.as_storm {
        (agent::load::storm(), FAILED)
    } else {
        match prepare(&options) {
            Ok((report, folder)) => (run(&options, report, &folder), FAILED),
            Err(error) => (Err(error), WRONG_USAGE),
        }
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    tell(&format!("{error:#}"));
    ExitCode::from(if child::interrupted() { INTERRUPTED } else { status })
}
