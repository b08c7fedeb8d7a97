//! Several programs on several systems, in one table: `programs.json` holds all that `programs.html` shows.

use std::fs;
use std::path::Path;

use comfy_table::presets::UTF8_BORDERS_ONLY;
use comfy_table::{CellAlignment, Table};
use serde::{Deserialize, Serialize};

use crate::comparison::{Comparison, Part, ProgramRun};
use crate::error::{Error, Result};
use crate::report::html::fill;
use crate::report::{Activity, Machine, System};
use crate::stored;

/// One program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub name: String,
    pub comparison: Comparison,
}

/// All programs, measured on the same systems.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Programs {
    pub machine: Machine,
    pub programs: Vec<Measured>,
}

/// Times that differ by less than this part are called the same.
const SAME: f64 = 0.03;

impl Measured {
    /// Tacet's effect on this program, in a word or two.
    fn verdict(&self, activity: Activity) -> String {
        let groups = self.comparison.groups();
        let judged = self.comparison.judged();
        let tacet = groups.iter().find(|group| (group.system, group.activity) == (judged, activity));
        if let Some(other) = self.other_answer() {
            return format!("another answer on {}", other.title());
        }
        let doubt = if self.comparison.is_unclear(activity) { ", unclear" } else { "" };
        match (tacet.map(|group| group.seconds(Part::Whole)), self.comparison.reference(activity, Part::Whole)) {
            (None, _) => "–".into(),
            (Some(None), None) => "failed everywhere".into(),
            (Some(None), Some(_)) => "failed on Tacet".into(),
            (Some(Some(_)), None) => "failed on vendor Linux".into(),
            (Some(Some(ours)), Some((_, theirs))) => match ours / theirs - 1.0 {
                more if more.abs() < SAME => "as fast".into(),
                more if more > 0.0 => format!("{:.0} % slower{doubt}", 100.0 * more),
                less => format!("{:.0} % faster{doubt}", -100.0 * less),
            },
        }
    }

    /// The first system on which the answer differs from that of the first successful run.
    fn other_answer(&self) -> Option<System> {
        let mut good = self.comparison.runs.iter().filter(|run| run.failure.is_none());
        let first = good.next()?;
        good.find(|run| run.answer != first.answer).map(|run| run.system)
    }
}

impl Programs {
    /// Whether every program ended well on all systems, with the same answer.
    pub fn all_well(&self) -> bool {
        let well = |program: &Measured| program.comparison.failures().is_empty() && program.other_answer().is_none();
        self.programs.iter().all(well)
    }

    fn systems(&self) -> Vec<System> {
        let runs = self.programs.iter().flat_map(|program| &program.comparison.runs);
        let mut systems: Vec<System> = runs.map(|run| run.system).collect();
        systems.sort_unstable();
        systems.dedup();
        systems
    }

    fn heads(&self) -> Vec<String> {
        let of_systems = |unit: &str| -> Vec<String> {
            self.systems().iter().map(|system| format!("{}, {unit}", system.title().replace(", ", " "))).collect()
        };
        let words = |word: &str| vec![word.to_owned()];
        let (whole, inner) = (of_systems("s"), of_systems("from MPI_Init, s"));
        [words("program"), words("activity"), whole, words("times"), inner, words("times"), words("verdict")].concat()
    }

    /// A row for each program and activity.
    fn rows(&self) -> Vec<Vec<String>> {
        let rows = self.programs.iter().flat_map(|program| {
            let mut activities: Vec<Activity> =
                program.comparison.groups().iter().map(|group| group.activity).collect();
            activities.dedup();
            activities.into_iter().map(|activity| self.row(program, activity))
        });
        rows.collect()
    }

    fn row(&self, program: &Measured, activity: Activity) -> Vec<String> {
        let groups = program.comparison.groups();
        let cell = |value: Option<f64>| value.map_or("–".into(), |value| format!("{value:.2}"));
        // On each system, and Tacet against the best.
        let figures = |part: Part| -> Vec<String> {
            let of_system = |system: &System| {
                let group = groups.iter().find(|group| (group.system, group.activity) == (*system, activity));
                cell(group.and_then(|group| group.seconds(part)))
            };
            let times = program.comparison.times(activity, part).map(|(_, times)| times);
            self.systems().iter().map(of_system).chain([cell(times)]).collect()
        };
        [
            vec![program.name.clone(), activity.title().into()],
            figures(Part::Whole),
            figures(Part::AfterStart),
            vec![program.verdict(activity)],
        ]
        .concat()
    }

    /// The cost of the storm for each program on each system: its time as a multiple of the quiet
    /// time (for MPI programs from MPI_Init on), and the stolen instructions for a million of its
    /// own. Cells are empty if there was no such run.
    fn under_storm(&self) -> Vec<Vec<String>> {
        let row = |program: &Measured| {
            let groups = program.comparison.groups();
            let group =
                |system, activity| groups.iter().find(|group| (group.system, group.activity) == (system, activity));
            let times = |system| {
                let [storm, quiet] = [Activity::Storm, Activity::Quiet].map(|activity| {
                    let group = group(system, activity)?;
                    group.seconds(Part::AfterStart).or(group.seconds(Part::Whole))
                });
                Some(format!("{:.2}", storm? / quiet?))
            };
            let stolen = |system| {
                let own = |run: &ProgramRun| (run.program_insns + run.mpi_insns) as f64;
                let ppm = group(system, Activity::Storm)?.median(|run| run.stolen_insns as f64 * 1e6 / own(run))?;
                ppm.is_finite().then(|| format!("{ppm:.1}"))
            };
            let systems = self.systems();
            let cells: Vec<Option<String>> = systems
                .iter()
                .map(|system| times(*system))
                .chain(systems.iter().map(|system| stolen(*system)))
                .collect();
            let is_there = cells.iter().any(Option::is_some);
            let cells = cells.into_iter().map(|cell| cell.unwrap_or("–".into()));
            is_there.then(|| [program.name.clone()].into_iter().chain(cells).collect())
        };
        self.programs.iter().filter_map(row).collect()
    }

    /// The columns of that.
    fn storm_heads(&self) -> Vec<String> {
        let of_systems = |figure: &'static str| {
            self.systems().into_iter().map(move |system| format!("{}, {figure}", system.title().replace(", ", " ")))
        };
        ["program".to_owned()].into_iter().chain(of_systems("times")).chain(of_systems("stolen ppm")).collect()
    }

    /// The failures, each reason once for each program.
    fn failures(&self) -> Vec<(String, String)> {
        let named = |program: &Measured| {
            let name = program.name.clone();
            program.comparison.failures().into_iter().map(move |(what, why)| (format!("{name}, {what}"), why))
        };
        self.programs.iter().flat_map(named).collect()
    }

    /// For the terminal.
    pub fn table(&self) -> String {
        let mut table = Table::new();
        let heads = self.heads();
        table.load_style(UTF8_BORDERS_ONLY).set_header(heads.iter().map(|head| head.replace(' ', "\n")));
        for row in self.rows() {
            table.add_row(row);
        }
        for column in table.column_iter_mut().skip(2).take(heads.len() - 3) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        let failures = self.failures().into_iter().map(|(what, why)| format!("{what}:\n{why}\n"));
        let mut storm = Table::new();
        storm.load_style(UTF8_BORDERS_ONLY).set_header(self.storm_heads().iter().map(|head| head.replace(' ', "\n")));
        let rows = self.under_storm();
        let measured = !rows.is_empty();
        storm.add_rows(rows);
        for column in storm.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        let storm = match measured {
            true => format!(
                "Under the storm. times: against the same system quiet, from MPI_Init on; stolen ppm: what interrupts executed on \
                 the program's\ncore, for a million instructions of its own:\n{storm}\n"
            ),
            false => String::new(),
        };
        format!(
            "{table}\ns: from the start of the command to its end, and of that from MPI_Init's end to MPI_Finalize; times: Tacet \
             against vendor\nLinux at its best; unclear: the times of repeated runs overlap. \
             Every program must compute the same on all systems.\n{storm}{}",
            failures.collect::<String>()
        )
    }

    /// Writes `programs.json` and `programs.html` into a folder.
    ///
    /// # Errors
    /// [`Error::File`] with what cannot be written.
    pub fn write(&self, folder: &Path) -> Result<()> {
        stored::PROGRAMS.write(&folder.join("programs.json"), self)?;
        let page = Page {
            heads: self.heads(),
            rows: self.rows(),
            storm_heads: self.storm_heads(),
            under_storm: self.under_storm(),
            commands: self.programs.iter().map(|program| (&*program.name, &*program.comparison.command)).collect(),
            failures: self.failures(),
            machine: &self.machine,
        };
        let path = folder.join("programs.html");
        let html = fill("programs.html", include_str!("../templates/programs.html"), &page)?;
        fs::write(&path, html).map_err(|e| Error::file(&path, e))
    }
}

/// Data for the template.
#[derive(Serialize)]
struct Page<'a> {
    heads: Vec<String>,
    rows: Vec<Vec<String>>,
    storm_heads: Vec<String>,
    under_storm: Vec<Vec<String>>,
    commands: Vec<(&'a str, &'a str)>,
    failures: Vec<(String, String)>,
    machine: &'a Machine,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(system: System, seconds: f64, answer: &str) -> ProgramRun {
        let run = ProgramRun::failed(system, Activity::Quiet, "");
        ProgramRun { seconds, failure: None, answer: Some(answer.into()), program_insns: 7_000_000, ..run }
    }

    fn programs(tacet: ProgramRun) -> Programs {
        let runs = vec![run(System::Vendor, 3.0, "42"), run(System::VendorTuned, 2.0, "42"), tacet];
        let comparison = Comparison { command: "solve".into(), runs, ..Comparison::default() };
        Programs { machine: Machine::default(), programs: vec![Measured { name: "solver".into(), comparison }] }
    }

    #[test]
    fn the_verdict_compares_with_the_vendors_faster_system() {
        for (seconds, verdict) in [(1.0, "50 % faster"), (2.05, "as fast"), (3.0, "50 % slower")] {
            let programs = programs(run(System::TacetDecoupled, seconds, "42"));
            assert!(programs.all_well());
            assert_eq!(programs.rows()[0].last().unwrap(), verdict);
            assert_eq!(programs.rows()[0].len(), programs.heads().len());
        }
    }

    #[test]
    fn a_difference_is_unclear_if_the_times_of_repeated_runs_overlap() {
        for (tuned, verdict) in [(2.9, "50 % slower"), (3.1, "50 % slower, unclear")] {
            let mut programs = programs(run(System::TacetDecoupled, 3.0, "42"));
            let comparison = &mut programs.programs[0].comparison;
            comparison.runs.push(run(System::VendorTuned, tuned, "42"));
            assert_eq!(comparison.verdict().contains("may be chance"), verdict.ends_with("unclear"));
            assert_eq!(programs.rows()[0].last().unwrap(), verdict);
        }
    }

    #[test]
    fn the_module_gets_a_verdict_too() {
        let row = programs(run(System::VendorDecoupled, 3.0, "42")).rows().remove(0);
        assert!(row.contains(&"1.50".to_owned()) && row.last().unwrap() == "50 % slower", "{row:?}");
    }

    #[test]
    fn the_storm_is_compared_with_the_same_system_quiet() {
        let mut programs = programs(run(System::TacetDecoupled, 2.0, "42"));
        assert!(!programs.table().contains("Under the storm"));
        let storm = run(System::TacetDecoupled, 2.5, "42");
        let storm = ProgramRun { activity: Activity::Storm, stolen_insns: 14, ..storm };
        programs.programs[0].comparison.runs.push(storm);
        assert_eq!(programs.under_storm(), [["solver", "–", "–", "1.25", "–", "–", "2.0"]]);
        assert_eq!(programs.storm_heads().len(), 7);
        assert!(programs.table().contains("Under the storm"));
    }

    #[test]
    fn a_program_that_runs_nowhere_is_not_tacets_failure() {
        let mut programs = programs(run(System::TacetDecoupled, 1.0, "42"));
        for run in &mut programs.programs[0].comparison.runs {
            run.failure = Some("no input".into());
        }
        assert_eq!(programs.rows()[0].last().unwrap(), "failed everywhere");
    }

    #[test]
    fn another_answer_counts_more_than_speed() {
        let programs = programs(run(System::TacetDecoupled, 1.0, "41"));
        assert!(!programs.all_well());
        assert!(programs.table().contains("another answer on boot mode, decoupled"), "{}", programs.table());
    }

    #[test]
    fn a_failure_is_told_with_its_reason_in_the_table_and_on_the_page() {
        let programs = programs(ProgramRun::failed(System::TacetDecoupled, Activity::Quiet, "no <input>"));
        assert!(!programs.all_well());
        let table = programs.table();
        assert!(table.contains("failed on Tacet") && table.contains("no <input>"), "{table}");
        let folder = tempfile::tempdir().unwrap();
        programs.write(folder.path()).unwrap();
        let page = fs::read_to_string(folder.path().join("programs.html")).unwrap();
        assert!(page.contains("no &lt;input&gt;") && page.contains("solve"));
    }
}
