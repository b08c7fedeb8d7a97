//! `mk report`: opens a folder with the figures of any release, and writes its page anew. `recordings` compares files.

use crate::load::Load;
use crate::report::{Activity, PICTURE, Report};
use crate::rows::{self, Key, Row, Rows};
use crate::slowdown::{self, Extent};
use crate::{page, recordings};
use anyhow::{Result, bail, ensure};
use fwq::stored::{COMPARISON, IMBALANCE, PROGRAMS, ROWS, SCALE};
use mk_build::support::tree::Tree;
use mk_emulator::parallel::wake_note;
use mk_emulator::system::System;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

type Reader = fn(&Path) -> Result<Rows>;

/// Releases up to 0.5.0 wrote all of these but the first.
const FILES: [(&str, Reader); 5] = [
    (rows::JSON, |path| Ok(ROWS.read(path)?)),
    ("scale.json", scale),
    ("comparison.json", |path| Ok(titled("mk compare", COMPARISON.read::<Comparison>(path)?.rows(None)))),
    ("programs.json", programs),
    ("imbalance.json", imbalance),
];

#[derive(clap::Args)]
#[command(after_help = "\
Recordings make one curve for each folder, and one more for its decoupled runs. All must have the same --work and --samples.

Examples:
  mk report out/fwq-20261121-060000
  mk report stock/*.json tuned/*.json --out figures")]
pub struct Arguments {
    /// The folder of `mk fwq` or `mk bench`, of any release; or recordings of `mpi-fwq --json`
    #[arg(required = true, value_name = "FOLDER|FILE")]
    paths: Vec<PathBuf>,
    /// For recordings: a new or empty folder for their report [default: out/report-DATE]
    #[arg(long)]
    out: Option<PathBuf>,
    #[command(flatten)]
    extent: Extent,
}

impl Arguments {
    pub fn run(&self, tree: &Tree) -> Result<ExitCode> {
        match &self.paths[..] {
            [folder] if !folder.is_file() => {
                ensure!(
                    self.out.is_none(),
                    "--out is for recordings; the page of a folder is written into that folder"
                );
                show(folder, self.extent)
            }
            files => recordings::show(tree, files, self.out.as_deref()).map(|()| ExitCode::SUCCESS),
        }
    }
}

fn show(folder: &Path, extent: Extent) -> Result<ExitCode> {
    if slowdown::has_report(folder) {
        return slowdown::show_again(folder, extent);
    }
    if folder.join("report.json").exists() {
        let data: Value = serde_json::from_slice(&fs_err::read(folder.join("report.json"))?).unwrap_or_default();
        ensure!(
            data["format"] != "tacet-noise",
            "{0} has a report of another program: open it by tacet noise --from {0}",
            folder.display()
        );
        let report = Report::read(folder)?;
        report.write_page(folder)?;
        rows::write_csv(&report.rows(), folder)?;
        println!("{}\n{}", report.table(), folder.join(page::PAGE).display());
        if folder.join(PICTURE).exists() {
            println!("{}", folder.join(PICTURE).display());
        }
        return Ok(ExitCode::SUCCESS);
    }
    let Some((name, read)) = FILES.iter().find(|(name, _)| folder.join(name).exists()) else {
        bail!(
            "{} has no slowdown.json, report.json or {}: name the folder of a measurement",
            folder.display(),
            rows::JSON
        );
    };
    let rows = read(&folder.join(name))?;
    page::write(&rows, folder)?;
    println!("{}", page::text(&rows, folder));
    Ok(ExitCode::SUCCESS)
}

fn titled(command: &str, rows: Vec<Row>) -> Rows {
    Rows { title: format!("Figures of {command}"), command: command.into(), rows, ..Rows::default() }
}

fn key(system: System, load: Load, ranks: u32) -> Key {
    Key { system, variant: String::new(), load, ranks, seed: 1 }
}

fn scale(path: &Path) -> Result<Rows> {
    #[derive(Deserialize)]
    struct Measured {
        system: String,
        ranks: u32,
        #[serde(default)]
        wake_ns: u32,
        figures: BTreeMap<String, f64>,
        profile: Vec<(String, f64)>,
    }
    let (all, mut rows): (Vec<Measured>, _) = (SCALE.read(path)?, Vec::new());
    for Measured { system, ranks, figures, profile, .. } in &all {
        let (system, variant) = if system == "steady" { ("whole-cores", "steady") } else { (system.as_str(), "") };
        let key = key(serde_json::from_value(system.into())?, Load::Quiet, *ranks).with(variant);
        for (name, &value) in figures {
            let (figure, unit) = match name.rsplit('-').next() {
                Some("slowdown" | "linux") => ("share", "%"),
                Some("stolen" | "sibling") => ("foreign instructions", "ppm"),
                _ => ("time", "ms"),
            };
            let load = if name.starts_with("storm-") { Load::Storm } else { Load::Quiet };
            rows.push(Key { load, ..key.clone() }.row(name.trim_end_matches(", ms"), figure, unit, value));
        }
        rows.extend(profile.iter().map(|(function, ms)| key.row(function, "profile", "ms of all CPUs", *ms)));
    }
    Ok(Rows {
        notes: Vec::from_iter(all.first().map(|first| wake_note(first.wake_ns))),
        ..titled("mk bench scale", rows)
    })
}

#[derive(Deserialize)]
struct Comparison {
    command: String,
    ranks: u32,
    runs: Vec<ProgramRun>,
}

#[derive(Deserialize)]
struct ProgramRun {
    system: System,
    activity: Activity,
    failure: Option<String>,
    #[serde(flatten)]
    figures: BTreeMap<String, Value>,
}

impl Comparison {
    fn rows(&self, name: Option<&str>) -> Vec<Row> {
        let mut rows = Vec::new();
        for ProgramRun { system, activity, failure, figures } in &self.runs {
            for (figure, value) in figures.iter().filter(|(_, value)| value.is_number()) {
                let unit = match figure.as_str() {
                    "seconds" | "after_start" => "s",
                    _ if figure.ends_with("_insns") => "instructions",
                    _ => "",
                };
                let value = value.as_f64().filter(|_| failure.is_none());
                rows.push(key(*system, activity.load(), self.ranks).row(
                    name.unwrap_or(&self.command),
                    figure,
                    unit,
                    value,
                ));
            }
        }
        rows
    }
}

fn programs(path: &Path) -> Result<Rows> {
    #[derive(Deserialize)]
    struct Program {
        name: String,
        comparison: Comparison,
    }
    #[derive(Deserialize)]
    struct Programs {
        programs: Vec<Program>,
    }
    let Programs { programs } = PROGRAMS.read(path)?;
    Ok(titled("mk bench apps", programs.iter().flat_map(|it| it.comparison.rows(Some(&it.name))).collect()))
}

fn imbalance(path: &Path) -> Result<Rows> {
    #[derive(Deserialize)]
    struct Sharing {
        ranks_a_core: u32,
        seconds: Vec<f64>,
    }
    #[derive(Deserialize)]
    struct Measured {
        system: System,
        sharing: Vec<Sharing>,
    }
    let mut rows = Vec::new();
    for Measured { system, sharing } in IMBALANCE.read::<Vec<Measured>>(path)? {
        for Sharing { ranks_a_core, seconds } in sharing {
            let (key, case) = (key(system, Load::Quiet, 0), format!("{ranks_a_core} on a core"));
            rows.extend(seconds.into_iter().map(|value| key.row(&case, "time", "s", value)));
        }
    }
    Ok(titled("mk bench imbalance", rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fs_err as fs;

    #[test]
    fn the_files_of_earlier_benches_open_and_stay_as_they_are() {
        let run = r#"{"command": "a", "ranks": 2, "runs": [{"system": "vendor-decoupled", "activity": "storm", "seconds": 1.5}]}"#;
        for (name, text, row) in [
            (
                "scale.json",
                include_str!("../tests/released/3cd0ecef.scale.json"),
                "whole-cores,,quiet,2,1,./cg,time,ms,597.002998",
            ),
            ("scale.json", include_str!("../tests/released/f1f471f9.scale.json"), "stock,,quiet,"),
            ("comparison.json", run, "whole-cores,,storm,2,1,a,seconds,s,1.5"),
            (
                "programs.json",
                &format!(r#"{{"programs": [{{"name": "b", "comparison": {run}}}]}}"#),
                ",b,seconds,s,1.5",
            ),
            (
                "imbalance.json",
                r#"[{"system": "vendor", "sharing": [{"ranks_a_core": 4, "seconds": [2.5]}]}]"#,
                "4 on a core,time,s,2.5",
            ),
        ] {
            let folder = tempfile::tempdir().unwrap();
            fs::write(folder.path().join(name), text).unwrap();
            assert_eq!(show(folder.path(), Extent::default()).unwrap(), ExitCode::SUCCESS);
            let csv = fs::read_to_string(folder.path().join(rows::CSV)).unwrap();
            assert!(csv.contains(row), "{csv}");
            assert_eq!(fs::read_to_string(folder.path().join(name)).unwrap(), text);
        }
    }
}
