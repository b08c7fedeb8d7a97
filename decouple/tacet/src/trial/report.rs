//! The trial's report, as text and as JSON. It names no host and no user.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result};
use serde::Serialize;

use super::figures::Figure;
use super::outcome::Outcome;
use super::wake;
use crate::arguments::Trial;
use crate::host::Host;
use crate::stage::Stage;

#[derive(Serialize)]
pub struct Row {
    pub stage: Stage,
    #[serde(flatten)]
    pub outcome: Outcome,
    pub seconds: f64,
}

#[derive(Serialize)]
pub struct Report {
    format: &'static str,
    version: u32,
    release: &'static str,
    /// The time of the report, in UTC.
    date: String,
    layout: &'static str,
    stages: Vec<Row>,
    figures: Vec<Figure>,
    /// As in `tacet check --json`, before the trial.
    host: Host,
}

impl Report {
    pub fn new(options: &Trial, host: &Host, stages: Vec<Row>, figures: Vec<Figure>) -> Self {
        let layout = if options.siblings { "siblings" } else { "whole cores" };
        let mut host = host.clone();
        // The path may be in a user's home, and the log may name the programs of earlier jobs.
        host.signing.certificate.clear();
        host.driver.log.clear();
        let (release, date) =
            (env!("CARGO_PKG_VERSION"), humantime::format_rfc3339_seconds(SystemTime::now()).to_string());
        Self { format: "tacet-trial", version: 1, release, date, layout, stages, figures, host }
    }

    fn failed(&self) -> Vec<Stage> {
        self.stages.iter().filter(|row| row.outcome.fault().is_some()).map(|row| row.stage).collect()
    }

    pub fn has_passed(&self) -> bool {
        self.failed().is_empty() && self.refusal().is_none()
    }

    fn refusal(&self) -> Option<String> {
        self.stages.iter().find_map(|Row { stage, outcome, .. }| match outcome {
            Outcome::Refused(reason) => Some(format!("the stage {stage} cannot run: {}", reason.lines().next()?)),
            _ => None,
        })
    }

    fn machine(&self) -> String {
        let Host { processor, cpus, kernel, product, distribution, driver, .. } = &self.host;
        let guest = if processor.has("hypervisor") { ", a hypervisor's guest" } else { "" };
        let lines = [
            format!("tacet trial {}, {}, {}", self.release, self.layout, self.date),
            format!("machine:   {product}{guest}"),
            format!(
                "processor: {} (family {}, model {}, microcode {})",
                processor.name, processor.family, processor.model, processor.microcode
            ),
            format!("cores:     {}, CPUs {}, SMT {}", cpus.cores.len(), cpus.online, cpus.smt),
            format!("system:    {distribution}, Linux {} {}", kernel.release, kernel.options.join(" ")),
            format!("module:    srcversion {}", driver.srcversion.as_deref().unwrap_or("unknown")),
        ];
        lines.join("\n")
    }

    fn verdict(&self) -> String {
        let failed = self.failed();
        let names = Vec::from_iter(failed.iter().map(Stage::to_string)).join(", ");
        if let Some(refusal) = self.refusal() {
            refusal
        } else if failed.is_empty() {
            let wrong = self.figures.iter().filter(|figure| figure.contradicts.is_some()).count();
            let untried = self.stages.iter().filter(|row| matches!(row.outcome, Outcome::NotTried(_))).count();
            format!("no stage has failed; stages not tried: {untried}; figures against the manual: {wrong}")
        } else if failed.iter().all(|stage| stage.switch().is_some()) {
            format!("tacet on leaves these features off, until tacet trial --forget: {names}")
        } else {
            format!("tacet on refuses to start, until tacet trial --forget; failed: {names}")
        }
    }

    pub fn text(&self) -> String {
        let mut text = format!("{}\n\n", self.machine());
        for Row { stage, outcome, seconds } in &self.stages {
            let (result, note) = match outcome {
                Outcome::Passed(note) => ("passed", note),
                Outcome::NotTried(note) => ("not tried", note),
                Outcome::Refused(note) => ("REFUSED", note),
                Outcome::Failed(note) => ("FAILED", note),
            };
            text += &format!("{stage:11} {result:9} {seconds:5.1} s  {}\n", note.replace('\n', "\n    "));
        }
        if !self.figures.is_empty() {
            text += &format!("\n{:40} {:>10} {:>10}\n", "", "Linux", "Tacet");
        }
        for Figure { title, linux, tacet, contradicts, .. } in &self.figures {
            let [linux, tacet] = [linux, tacet].map(|value| value.map_or("-".into(), |value| format!("{value:.2}")));
            text += &format!("{title:40} {linux:>10} {tacet:>10}\n");
            text.extend(contradicts.map(|claim| format!("    contradicts the manual: {claim}\n")));
        }
        let wake = self.figures.iter().find(|figure| figure.key == wake::KEY);
        text.extend(wake.and_then(|figure| figure.tacet).map(wake::advice));
        if !self.figures.is_empty() && self.host.processor.has("hypervisor") {
            text += "In a virtual machine these figures measure the hypervisor. The manual's claims are about real machines.\n";
        }
        text.push('\n');
        let starts =
            self.host.journal.failures.iter().filter(|failure| !Stage::OF_TRIAL.contains(&failure.attempt.stage));
        text.extend(starts.map(|failure| format!("earlier:   {}\n", failure.cause())));
        text.extend(self.host.last_words.iter().map(|line| format!("pstore:    {line}\n")));
        text += &format!("verdict:   {}\n", self.verdict());
        text.lines().map(|line| format!("{}\n", line.trim_end())).collect()
    }

    /// Writes both files beside those of earlier trials. Returns their names.
    pub fn write(&self, directory: &Path) -> Result<String> {
        let stem = |number| if number == 1 { "tacet-trial".into() } else { format!("tacet-trial-{number}") };
        let mut pairs = (1..).map(|number| ["txt", "json"].map(|end| directory.join(stem(number)).with_extension(end)));
        let paths =
            pairs.find(|pair| pair.iter().all(|path| path.symlink_metadata().is_err())).expect("a number is free");
        for (path, content) in paths.iter().zip([self.text(), serde_json::to_string_pretty(self)? + "\n"]) {
            let written =
                File::create_new(path).and_then(|mut file| file.write_all(content.as_bytes()).and(file.sync_all()));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(format!("{} and {}", paths[0].display(), paths[1].display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::assert_keys_kept;
    use crate::trial::figures;
    use serde_json::{Value, json};

    fn options() -> Trial {
        Trial {
            siblings: false,
            accept_smt_risk: false,
            accept_cpu_flaws: false,
            yes: true,
            out: ".".into(),
            stress: 1,
            module: None,
            forget: false,
        }
    }

    /// Today's row for a released one.
    fn row_like(old: &Value) -> Row {
        let note = String::new();
        let outcome = match old["result"].as_str().unwrap() {
            "passed" => Outcome::Passed(note),
            "failed" => Outcome::Failed(note),
            _ => Outcome::NotTried(note),
        };
        let stage = Stage::OF_TRIAL.into_iter().find(|stage| json!(stage) == old["stage"]);
        Row { stage: stage.expect("the trial still has this stage"), outcome, seconds: 1.0 }
    }

    #[test]
    fn the_keys_stages_and_figures_of_release_5dc8a383_stay() {
        for released in [
            include_str!("../../tests/released/5dc8a383/tacet-trial.json"),
            include_str!("../../tests/released/5dc8a383/tacet-trial-after-crash.json"),
        ] {
            let old: Value = serde_json::from_str(released).unwrap();
            let list = |report: &Value, key: &str| report[key].as_array().unwrap().clone();
            let rows = list(&old, "stages").iter().map(row_like).collect();
            let figures = figures::of_reports(&Value::Null, [&Value::Null; 2], &Value::Null, false, false);
            let host = serde_json::from_value(old["host"].clone()).unwrap();
            let new = json!(Report::new(&options(), &host, rows, figures));
            assert_keys_kept(&old, &new);
            for (old, new) in list(&old, "stages").iter().zip(list(&new, "stages")) {
                assert_keys_kept(old, &new);
                assert_eq!(old["result"], new["result"]);
            }
            for old in list(&old, "figures") {
                let new = list(&new, "figures").into_iter().find(|new| new["key"] == old["key"]);
                let new = new.unwrap_or_else(|| panic!("no figure like {old}"));
                assert!(old.as_object().unwrap().keys().all(|key| new.get(key).is_some()), "{new}");
            }
        }
    }

    #[test]
    fn the_text_has_its_date_and_its_module_and_discounts_the_figures_of_a_virtual_machine() {
        let text = |machine: &str| {
            let mut host = Host::recorded(machine);
            host.driver.srcversion = Some("5A17".into());
            let figure =
                Figure { key: "", title: String::new(), linux: None, tacet: None, contradicts: Some("a claim") };
            Report::new(&options(), &host, Vec::new(), vec![figure]).text()
        };
        let of_guest = text("cloud");
        let date = of_guest.lines().next().unwrap().rsplit(' ').next().unwrap();
        assert!(humantime::parse_rfc3339(date).is_ok() && of_guest.contains("\nmodule:    srcversion 5A17\n"));
        assert!(of_guest.contains("In a virtual machine") && !text("xeon").contains("In a virtual machine"));
    }
}
