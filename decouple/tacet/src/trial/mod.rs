//! `tacet trial`: the first contact with a real machine.
//!
//! Each stage loads the module, tries one thing more than the stages before, and unloads the module. So a crash names
//! its feature. The tests are those of `corectl self-test`, and the meters those of `tacet noise`.

mod consent;
mod figures;
mod outcome;
mod report;
mod self_test;
mod stages;
mod wake;

use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::arguments::Trial;
use crate::journal::Journal;
use crate::lock::Lock;
use crate::log::{self, Log};
use crate::stage::Stage;
use crate::terminal::tell;
use crate::{boot_mode, changes, driver, off, on, probe, refusal, signals};
use outcome::Outcome;
use report::{Report, Row};
use stages::Stages;

/// Returns the text for the user, and whether no stage has failed.
pub fn run(options: &Trial) -> Result<(String, bool)> {
    if options.forget {
        let lock = Lock::take()?;
        Journal::default().write(&lock)?;
        refusal::forget(&lock);
        return Ok(("forgotten: the next tacet trial or tacet on tries all features again\n".into(), true));
    }
    boot_mode::refuse_trial()?;
    if !options.yes {
        // The check opens a stage for a moment, and Ctrl-C must still end the question.
        let lock = Lock::take()?;
        signals::postponed(move || consent::check(options, &lock))?;
        consent::ask(options)?;
    }
    let lock = Lock::take()?;
    signals::catch()?;
    // The question may have waited for long.
    let journal = consent::check(options, &lock)?;
    let host = probe::host(options.module.as_deref());
    let mut course = Course { stages: Stages::new(&host, options, &lock), journal, lock: &lock, goes_on: true };
    // SAFETY: the call has no arguments. A crash shall cost other programs as little as possible.
    unsafe { libc::sync() };
    let rows = on::prepare(&options.as_on(), &lock).and_then(|()| course.all());
    if !driver::is_loaded() {
        changes::undo(&lock)?;
    }
    let report = Report::new(options, &host, rows?, course.stages.figures);
    let (text, files) = (report.text(), report.write(&options.out));
    // The figures are not lost if the disk has run full meanwhile.
    let files = files.inspect_err(|_| tell(&text))?;
    Ok((format!("{text}\nThe report is in {files}.\n"), report.has_passed()))
}

struct Course<'a> {
    stages: Stages<'a>,
    journal: Journal,
    lock: &'a Lock,
    /// False after a failure that makes later stages useless or unsafe.
    goes_on: bool,
}

impl Course<'_> {
    fn all(&mut self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for stage in Stage::OF_TRIAL {
            let began = Instant::now();
            let outcome = match self.journal.failures.iter().find(|failure| failure.attempt.stage == stage) {
                Some(earlier) => Outcome::Failed(format!("in an earlier trial {}", earlier.cause())),
                None if self.goes_on => self.one(stage)?,
                None => Outcome::NotTried("an earlier stage has ended the trial".into()),
            };
            match outcome {
                Outcome::Refused(_) => self.goes_on = false,
                Outcome::Failed(_) => self.goes_on &= stage.switch().is_some(),
                // `tacet on` uses each feature that has not failed, so the later stages do, too.
                Outcome::Passed(_) | Outcome::NotTried(_) => self.stages.left_off.retain(|other| *other != stage),
            }
            rows.push(Row { stage, outcome, seconds: began.elapsed().as_secs_f64() });
        }
        if self.goes_on {
            self.journal.forgive_on(self.lock)?;
        }
        Ok(rows)
    }

    fn one(&mut self, stage: Stage) -> Result<Outcome> {
        let mut log = Log::from_now().context("cannot read the kernel's log")?;
        self.journal.begin(stage, self.lock)?;
        tell(format_args!("stage {stage}"));
        let outcome = self.stages.run(stage);
        let unloaded = if driver::is_loaded() { off::unload(self.lock, true) } else { Ok(()) };
        let (is_interrupted, messages) = (signals::has_come(), log.read());
        let mut harm = log::complaint(&messages);
        // A user's process that has opened the device meanwhile is no fault of the machine.
        let is_stuck = unloaded.is_err() && driver::holders().is_empty();
        harm.extend(is_stuck.then(|| "the driver cannot be unloaded: restart the machine".into()));
        self.goes_on = harm.is_empty();
        // Ctrl-C also ends the self-test's threads, which is no fault of the machine.
        let wrong = outcome.iter().filter_map(Outcome::fault).filter(|_| !is_interrupted);
        let faults = Vec::from_iter(wrong.chain(harm));
        self.journal.end(faults.first().cloned(), self.lock)?;
        if !faults.is_empty() {
            return Ok(Outcome::Failed(faults.join("\n")));
        }
        unloaded.with_context(|| format!("the trial ends in the stage {stage}"))?;
        ensure!(!is_interrupted, "interrupted in the stage {stage}; the machine is as before");
        Ok(outcome.unwrap_or_else(|error| {
            let reason = log::without_directories(&format!("{error:#}"));
            let logged = log::of_driver(&messages).into_iter().filter(|line| !reason.contains(line));
            Outcome::Refused(Vec::from_iter([reason.clone()].into_iter().chain(logged)).join("\n"))
        }))
    }
}
