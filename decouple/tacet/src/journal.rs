//! The record of stages, which outlives a crash. A stage is on the disk before it begins, and is removed when it ends.
//! So a stage that is open from an earlier boot has stopped the machine.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow, ensure};
use serde::{Deserialize, Serialize};

use crate::lock::Lock;
use crate::stage::Stage;

const DIRECTORY: &str = "/var/lib/tacet";
const FILE: &str = "/var/lib/tacet/stages.json";
const NEW: &str = "/var/lib/tacet/stages.new";
const VERSION: u32 = 1;

/// One reset soon after a boot may be the administrator's own.
const MAX_EARLY_STOPS: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    pub stage: Stage,
    /// The kernel's release.
    pub kernel: String,
    /// Seconds since 1970.
    pub began: u64,
    boot: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    #[serde(flatten)]
    pub attempt: Attempt,
    /// `None`: the machine has crashed, or was reset after a hang.
    pub fault: Option<String>,
    /// Seconds since 1970. Later entries of pstore belong to another crash.
    pub noticed: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Journal {
    format: String,
    version: u32,
    /// The stage that has begun in this boot, and has not ended.
    pub open: Option<Attempt>,
    pub failures: Vec<Failure>,
    /// The boots in a row that have stopped during the probation.
    early_stops: u32,
}

impl Default for Journal {
    fn default() -> Self {
        Self { format: "tacet-stages".into(), version: VERSION, open: None, failures: Vec::new(), early_stops: 0 }
    }
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn of_kernel(name: &str) -> String {
    fs::read_to_string(format!("/proc/sys/kernel/{name}")).unwrap_or_default().trim().into()
}

fn this_boot() -> String {
    of_kernel("random/boot_id")
}

impl Failure {
    pub fn cause(&self) -> String {
        let Attempt { stage, kernel, .. } = &self.attempt;
        match (&self.fault, stage) {
            (Some(fault), _) => format!("the stage {stage} has failed under Linux {kernel}: {fault}"),
            (None, Stage::On) => format!("the machine has stopped during tacet on, under Linux {kernel}"),
            (None, Stage::Probation) => format!("two boots of Linux {kernel} have stopped soon after tacet on"),
            (None, _) => format!("the machine has stopped in the stage {stage}, under Linux {kernel}"),
        }
    }

    /// The cause, its consequence and the remedy.
    pub fn message(&self) -> String {
        let remedy = match self.attempt.stage {
            Stage::On | Stage::Probation => {
                "tacet trial looks for the cause, and tacet trial --forget allows another try"
            }
            stage if stage.switch().is_some() => "that feature stays off until tacet trial --forget",
            _ => "compute cores stay off until tacet trial --forget",
        };
        format!("{}; {remedy}", self.cause())
    }
}

impl Journal {
    pub fn read() -> Result<Self> {
        match fs::read(FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            bytes => Self::parse(&bytes.with_context(|| format!("cannot read {FILE}"))?, &this_boot()),
        }
    }

    fn parse(bytes: &[u8], boot: &str) -> Result<Self> {
        let damaged =
            |error| anyhow!("{FILE} is damaged ({error}), and may hide a crash: tacet trial --forget removes it");
        let value: serde_json::Value = serde_json::from_slice(bytes).map_err(damaged)?;
        ensure!(
            value["version"].as_u64() <= Some(VERSION.into()),
            "a later release wrote {FILE}: use that release, or remove the file by tacet trial --forget"
        );
        let mut journal = Self::deserialize(value).map_err(damaged)?;
        if let Some(attempt) = journal.open.take_if(|attempt| attempt.boot != boot) {
            journal.early_stops += u32::from(attempt.stage == Stage::Probation);
            if attempt.stage != Stage::Probation || journal.early_stops > MAX_EARLY_STOPS {
                journal.failures.push(Failure { attempt, fault: None, noticed: now() });
            }
        }
        Ok(journal)
    }

    /// Returns when the disk has the record. A machine without a failure keeps no file.
    pub fn write(&self, _: &Lock) -> Result<()> {
        let written = if *self == Self::default() { remove() } else { replace(&serde_json::to_vec_pretty(self)?) };
        let _ = fs::remove_file(NEW);
        // The directory stays while it has a file.
        let _ = fs::remove_dir(DIRECTORY);
        written.with_context(|| format!("cannot write {FILE}"))
    }

    pub fn begin(&mut self, stage: Stage, lock: &Lock) -> Result<()> {
        self.open = Some(Attempt { stage, kernel: of_kernel("osrelease"), began: now(), boot: this_boot() });
        self.write(lock).inspect_err(|_| self.open = None)
    }

    /// The machine has survived the open stage, if there is one.
    pub fn end(&mut self, fault: Option<String>, lock: &Lock) -> Result<()> {
        let Some(attempt) = self.open.take() else { return Ok(()) };
        if attempt.stage == Stage::Probation {
            self.early_stops = 0;
        }
        if fault.is_some() {
            self.failures.push(Failure { attempt, fault, noticed: now() });
        }
        self.write(lock)
    }

    /// A trial that has reached its end has judged each feature by itself, so `tacet on` gets another try.
    pub fn forgive_on(&mut self, lock: &Lock) -> Result<()> {
        self.failures.retain(|failure| Stage::OF_TRIAL.contains(&failure.attempt.stage));
        self.early_stops = 0;
        self.write(lock)
    }

    /// The failures of features that the module can do without.
    pub fn lost_features(&self) -> impl Iterator<Item = &Failure> {
        self.failures.iter().filter(|failure| failure.attempt.stage.switch().is_some())
    }

    pub fn obstacles(&self) -> impl Iterator<Item = String> {
        self.failures.iter().filter(|failure| failure.attempt.stage.switch().is_none()).map(Failure::message)
    }
}

fn remove() -> io::Result<()> {
    if Path::new(FILE).exists() {
        fs::remove_file(FILE).and_then(|()| File::open(DIRECTORY)?.sync_all())
    } else {
        Ok(())
    }
}

/// Each user's `tacet check` reads the file, whatever root's umask is.
fn replace(content: &[u8]) -> io::Result<()> {
    // A node without a disk mounts the directory. Its parent may then lie in an image, which refuses a sync.
    if !Path::new(DIRECTORY).exists() {
        fs::create_dir_all(DIRECTORY)?;
        fs::set_permissions(DIRECTORY, Permissions::from_mode(0o755))?;
        File::open(Path::new(DIRECTORY).join(".."))?.sync_all()?;
    }
    let mut file = File::create(NEW)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(NEW, FILE)?;
    File::open(DIRECTORY)?.sync_all()
}

#[cfg(test)]
impl Journal {
    pub fn after_crash_in(stage: Stage) -> Self {
        let attempt = Attempt { stage, kernel: "6.12".into(), began: 1, boot: "first".into() };
        Self { failures: vec![Failure { attempt, fault: None, noticed: 2 }], ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text is that of version 1, which all later releases must read.
    fn stored(stage: &str, early_stops: u32, boot: &str) -> Journal {
        let open = format!(r#"{{"stage": "{stage}", "kernel": "6.12", "began": 1, "boot": "first"}}"#);
        let head = r#""format": "tacet-stages", "version": 1"#;
        let text = format!(r#"{{{head}, "open": {open}, "failures": [], "early_stops": {early_stops}}}"#);
        Journal::parse(text.as_bytes(), boot).unwrap()
    }

    #[test]
    fn only_an_open_stage_of_an_earlier_boot_is_a_failure() {
        let counts = |journal: Journal| (journal.obstacles().count(), journal.lost_features().count());
        assert_eq!(counts(stored("one-core", 0, "first")), (0, 0));
        assert_eq!(counts(stored("one-core", 0, "second")), (1, 0));
        assert_eq!(counts(stored("deep-sleep", 0, "second")), (0, 1));
        assert_eq!([0, 1].map(|stops| counts(stored("probation", stops, "second"))), [(0, 0), (1, 0)]);
    }

    #[test]
    fn the_records_of_release_5dc8a383_keep_their_effects() {
        let open = |text: &str| Journal::parse(text.as_bytes(), "a later boot").unwrap();
        for text in [
            include_str!("../tests/released/5dc8a383/stages-open.json"),
            include_str!("../tests/released/5dc8a383/stages.json"),
        ] {
            let journal = open(text);
            assert_eq!(Vec::from_iter(journal.lost_features().map(|it| it.attempt.stage)), [Stage::Steering]);
            assert_eq!(journal.obstacles().count(), 0);
        }
        let journal = open(include_str!("../tests/released/5dc8a383/stages-probation.json"));
        assert!(journal.obstacles().any(|obstacle| obstacle.contains("two boots")));
    }

    #[test]
    fn no_part_of_a_record_is_taken_for_an_empty_one() {
        let journal = stored("upcalls", 0, "second");
        let text = serde_json::to_vec(&journal).unwrap();
        assert_eq!(Journal::parse(&text, "third").unwrap(), journal);
        for part in (0..text.len()).map(|length| &text[..length]).chain([&b"{}"[..], b"null"]) {
            assert!(Journal::parse(part, "").unwrap_err().to_string().contains("is damaged"));
        }
        assert!(Journal::parse(br#"{"version": 2}"#, "").unwrap_err().to_string().contains("a later release"));
    }
}
