//! The comparison of any program on several systems: its time on each, and the work that Linux did
//! for it.
//!
//! `comparison.json` holds all that `comparison.html` shows.

mod steps;

use std::fs;
use std::path::Path;

use comfy_table::presets::UTF8_BORDERS_ONLY;
use comfy_table::{CellAlignment, Table};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::report::html::{fill, hex};
use crate::report::plot::Distribution;
use crate::report::verdict::table_number;
use crate::report::{Activity, Machine, System};
use crate::stopwatch::Memory;
use crate::stored;
pub use steps::Steps;

/// A system call that decoupled threads made, and Linux answered on a service core.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Forwarded {
    pub name: String,
    pub count: u64,
    /// Sum of the microseconds from each call to its answer.
    pub us: f64,
}

/// One run of the program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProgramRun {
    pub system: System,
    pub activity: Activity,
    /// From the start of the command to its end.
    pub seconds: f64,
    /// The part from the end of MPI_Init to MPI_Finalize, in the slowest rank; `None` without MPI.
    #[serde(default)]
    pub after_start: Option<f64>,
    /// Why the run failed. Its figures are then meaningless.
    pub failure: Option<String>,
    /// Instructions in user mode on the program's cores, without those inside MPI's calls.
    pub program_insns: u64,
    /// Instructions inside MPI's calls. A rank that waits there spins, for as long as the others
    /// need.
    pub mpi_insns: u64,
    /// Instructions in kernel mode on these cores that the program caused, by system calls and
    /// faults.
    pub kernel_insns: u64,
    /// Instructions in kernel mode on these cores that interrupts caused.
    pub stolen_insns: u64,
    /// Instructions of all other cores.
    pub service_insns: u64,
    /// The system calls that took most time, longest first. Only for decoupled programs.
    pub forwarded: Vec<Forwarded>,
    /// Page faults that Linux answered for decoupled threads.
    pub faults: u64,
    /// Percentage of its time that each MPI rank spent in calls that may wait for other ranks.
    pub waiting: Vec<f64>,
    /// The memory of all its processes, if it ran long enough to be checked.
    pub memory: Option<Memory>,
    /// The steps of each process that has markers.
    pub steps: Vec<Steps>,
    /// A number from the program's output, if one was asked for.
    #[serde(default)]
    pub printed: Option<f64>,
    /// The part of the results that must be the same on all systems, if known.
    #[serde(default)]
    pub answer: Option<String>,
}

impl ProgramRun {
    /// A run without figures, which failed for this reason.
    pub fn failed(system: System, activity: Activity, reason: &str) -> Self {
        Self {
            system,
            activity,
            seconds: 0.0,
            after_start: None,
            failure: Some(reason.into()),
            program_insns: 0,
            mpi_insns: 0,
            kernel_insns: 0,
            stolen_insns: 0,
            service_insns: 0,
            forwarded: Vec::new(),
            faults: 0,
            waiting: Vec::new(),
            memory: None,
            steps: Vec::new(),
            printed: None,
            answer: None,
        }
    }
}

/// All runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    pub machine: Machine,
    pub command: String,
    /// Number of MPI ranks; 0: the program was started without mpirun.
    pub ranks: u32,
    /// Threads of each rank that have a core.
    pub threads: u32,
    pub runs: Vec<ProgramRun>,
}

/// The part of a run whose time is compared.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    /// From the start of the command to its end.
    Whole,
    /// From MPI_Init's end to MPI_Finalize.
    AfterStart,
}

/// The runs of one system in one activity that ended well.
pub(crate) struct Group<'a> {
    pub system: System,
    pub activity: Activity,
    good: Vec<&'a ProgramRun>,
}

impl Group<'_> {
    /// The median of a figure; of two middle values the lower one.
    pub fn median(&self, figure: impl Fn(&ProgramRun) -> f64) -> Option<f64> {
        crate::stats::median(self.good.iter().map(|run| figure(run)))
    }

    pub fn seconds(&self, part: Part) -> Option<f64> {
        let seconds = self.median(|run| match part {
            Part::Whole => run.seconds,
            Part::AfterStart => run.after_start.unwrap_or(f64::NAN),
        });
        seconds.filter(|seconds| seconds.is_finite())
    }

    /// The share of time that ranks spent in MPI, as a range from the busiest rank to the one that
    /// waited most.
    fn waiting(&self) -> String {
        let mut ranks = self.good.first().map_or_else(Vec::new, |run| run.waiting.clone());
        ranks.sort_by(f64::total_cmp);
        match ranks[..] {
            [] => "–".into(),
            [one] => format!("{one:.0}"),
            [least, .., most] => format!("{least:.0} to {most:.0}"),
        }
    }

    /// The seconds of the fastest and of the slowest run.
    fn extremes(&self) -> (f64, f64) {
        let seconds = || self.good.iter().map(|run| run.seconds);
        (seconds().fold(f64::INFINITY, f64::min), seconds().fold(0.0, f64::max))
    }

    fn spread(&self) -> String {
        let (least, most) = self.extremes();
        format!("{least:.2} to {most:.2}")
    }
}

const HEADS: [&str; 14] = [
    "system",
    "activity",
    "seconds",
    "of its runs",
    "times",
    "after start",
    "times",
    "program, M",
    "in MPI, M",
    "kernel, M",
    "stolen, M",
    "other cores, M",
    "calls to Linux",
    "faults",
];

/// Column heads of the second table.
const INNER_HEADS: [&str; 11] = [
    "system",
    "activity",
    "printed",
    "in MPI, %",
    "memory, MiB",
    "large pages, %",
    "step's end",
    "steps",
    "median, ms",
    "99 %, ms",
    "longest, ms",
];

impl Comparison {
    /// The system that is compared with vendor Linux: Tacet with its own Linux, or the module if only that one ran.
    pub fn judged(&self) -> System {
        let ran = |system| self.runs.iter().any(|run| run.system == system);
        if ran(System::VendorDecoupled) && !ran(System::TacetDecoupled) {
            System::VendorDecoupled
        } else {
            System::TacetDecoupled
        }
    }

    /// In the order of the report.
    pub(crate) fn groups(&self) -> Vec<Group<'_>> {
        let mut keys: Vec<(Activity, System)> = self.runs.iter().map(|run| (run.activity, run.system)).collect();
        keys.sort_unstable();
        keys.dedup();
        let group = |(activity, system)| {
            let runs = self.runs.iter().filter(|run| run.activity == activity && run.system == system);
            Group { system, activity, good: runs.filter(|run| run.failure.is_none()).collect() }
        };
        keys.into_iter().map(group).collect()
    }

    /// The reference for Tacet: the vendor's Linux, tuned or not, whichever was faster, if the
    /// program succeeded there.
    pub(crate) fn reference(&self, activity: Activity, part: Part) -> Option<(System, f64)> {
        let groups = self.groups();
        let vendor = [System::VendorTuned, System::Vendor];
        let all = groups.iter().filter(|group| group.activity == activity && vendor.contains(&group.system));
        all.filter_map(|group| Some((group.system, group.seconds(part)?))).min_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// Time on Tacet as a multiple of the reference.
    pub(crate) fn times(&self, activity: Activity, part: Part) -> Option<(System, f64)> {
        let groups = self.groups();
        let tacet = groups.iter().find(|g| (g.system, g.activity) == (self.judged(), activity))?;
        let (reference, theirs) = self.reference(activity, part)?;
        Some((reference, tacet.seconds(part)? / theirs))
    }

    /// True if repeated runs leave open which system is faster: Tacet has won against one run of the reference, and
    /// has lost against one.
    pub(crate) fn is_unclear(&self, activity: Activity) -> bool {
        let groups = self.groups();
        let extremes =
            |system| groups.iter().find(|g| (g.system, g.activity) == (system, activity)).map(Group::extremes);
        let theirs = self.reference(activity, Part::Whole).and_then(|(system, _)| extremes(system));
        extremes(self.judged()).zip(theirs).is_some_and(|(ours, theirs)| ours.0 < theirs.1 && theirs.0 < ours.1)
    }

    /// A sentence or two about the program's gain or loss on Tacet, with the reason.
    pub fn verdict(&self) -> String {
        let times = |activity| self.times(activity, Part::Whole);
        let mut text = match (times(Activity::Quiet), times(Activity::Storm)) {
            (Some((reference, quiet)), storm) => {
                let storm = storm.map_or(String::new(), |(_, times)| format!(", under the storm {times:.2} times"));
                let inner = self.times(Activity::Quiet, Part::AfterStart);
                let inner = inner.map_or(String::new(), |(_, times)| format!(" ({times:.2} from MPI_Init on)"));
                format!(
                    "Decoupled on Tacet it takes {quiet:.2} times as long as on {}{inner}{storm}.",
                    reference.title()
                )
            }
            (None, Some((reference, storm))) => format!(
                "Under the storm it takes {storm:.2} times as long decoupled on Tacet as on {}.",
                reference.title()
            ),
            (None, None) => {
                "There is nothing to compare: it has not ended well both on vendor Linux and decoupled on Tacet.".into()
            }
        };
        for activity in [Activity::Quiet, Activity::Storm].into_iter().filter(|activity| self.is_unclear(*activity)) {
            text += &format!(" The times of the runs overlap ({}), so the difference may be chance.", activity.title());
        }
        let groups = self.groups();
        let of = |system, activity| {
            groups.iter().find(|group| (group.system, group.activity) == (system, activity) && !group.good.is_empty())
        };
        let both = [Activity::Quiet, Activity::Storm].into_iter().find_map(|activity| {
            Some((of(self.reference(activity, Part::Whole)?.0, activity)?, of(self.judged(), activity)?))
        });
        let Some((theirs, ours)) = both else { return text };
        let stolen = [theirs, ours].map(|group| group.median(|run| run.stolen_insns as f64).unwrap_or(0.0) / 1e6);
        if stolen[0] >= 0.1 {
            text += &format!(
                " Interrupts stole {:.1} million instructions from its cores there, {:.1} on Tacet.",
                stolen[0], stolen[1]
            );
        }
        if let Some(call) = ours.good[0].forwarded.first() {
            text += &format!(
                " What it waited for most on Tacet was Linux's answer to {} {}: {:.3} s.",
                table_number(call.count),
                call.name,
                call.us / 1e6
            );
        }
        text
    }

    fn cells(&self, group: &Group) -> Vec<String> {
        let none = || "–".to_owned();
        let millions = |figure: fn(&ProgramRun) -> u64| {
            group.median(|run| figure(run) as f64).map_or_else(none, |n| format!("{:.1}", n / 1e6))
        };
        let whole = |figure: &dyn Fn(&ProgramRun) -> u64| {
            let is_decoupled = group.system.decouples();
            let figure = group.median(|run| figure(run) as f64).filter(|_| is_decoupled);
            figure.map_or_else(none, |n| table_number(n as u64))
        };
        let against = |part: Part| {
            let (_, theirs) = self.reference(group.activity, part)?;
            Some(format!("{:.2}", group.seconds(part)? / theirs))
        };
        vec![
            group.system.title().into(),
            group.activity.title().into(),
            group.seconds(Part::Whole).map_or_else(|| "failed".into(), |seconds| format!("{seconds:.2}")),
            if group.good.is_empty() { none() } else { group.spread() },
            against(Part::Whole).unwrap_or_else(none),
            group.seconds(Part::AfterStart).map_or_else(none, |seconds| format!("{seconds:.2}")),
            against(Part::AfterStart).unwrap_or_else(none),
            millions(|run| run.program_insns),
            millions(|run| run.mpi_insns),
            millions(|run| run.kernel_insns),
            millions(|run| run.stolen_insns),
            millions(|run| run.service_insns),
            whole(&|run| run.forwarded.iter().map(|call| call.count).sum()),
            whole(&|run| run.faults),
        ]
    }

    /// Cells of the second table: the number printed by the median run, and the inner figures of
    /// the first run.
    fn inner_cells(group: &Group) -> Vec<String> {
        let run = group.good.first();
        let of_memory = |figure: fn(Memory) -> f64| {
            run.and_then(|run| run.memory).map_or("–".into(), |memory| format!("{:.0}", figure(memory)))
        };
        let steps = run.map_or(&[][..], |run| &run.steps);
        let of_steps = |figure: fn(&Steps) -> u64| steps.iter().map(figure).max();
        let ms = |figure| of_steps(figure).map_or("–".into(), |ns| format!("{:.2}", ns as f64 / 1e6));
        vec![
            group.system.title().into(),
            group.activity.title().into(),
            group
                .median(|run| run.printed.unwrap_or(f64::NAN))
                .filter(|n| !n.is_nan())
                .map_or("–".into(), |n| n.to_string()),
            group.waiting(),
            of_memory(|memory| memory.all as f64 / 1024.0),
            of_memory(|memory| 100.0 * memory.large as f64 / memory.all.max(1) as f64),
            steps.first().map_or("–".into(), |steps| steps.marker.clone()),
            of_steps(|steps| steps.times.samples as u64).map_or("–".into(), table_number),
            ms(|steps| steps.times.median),
            ms(|steps| steps.times.p99),
            ms(|steps| steps.times.max),
        ]
    }

    /// A plot of the steps' times for each process; `None` if no process had steps.
    fn steps_plot(&self, activity: Activity) -> Result<Option<String>> {
        let runs = self.groups().into_iter().filter(|group| group.activity == activity);
        let steps: Vec<(System, &Steps)> = runs
            .filter_map(|group| Some((group.system, *group.good.first()?)))
            .flat_map(|(system, run)| run.steps.iter().map(move |steps| (system, steps)))
            .collect();
        let Some(least) = steps.iter().map(|(_, steps)| steps.times.min).min() else { return Ok(None) };
        let line = |steps: &Steps| steps.curve.iter().map(|&(ns, share)| (ns as f64 / 1e6, share)).collect();
        let distribution = Distribution {
            samples: steps.iter().map(|(_, steps)| steps.times.samples).max().unwrap_or(1),
            lines: steps.into_iter().map(|(system, steps)| (system, line(steps))).collect(),
            from: least.max(100) as f64 / 1e6,
            labels: ["duration of a step, x ms", "steps that took at least x"],
            empty: "",
        };
        distribution.draw().map(Some)
    }

    /// The comparison as a table for the terminal, with the verdict and the reasons of failures below it.
    pub fn table(&self) -> String {
        let groups = self.groups();
        let outer = aligned(&HEADS, groups.iter().map(|group| self.cells(group)));
        let inner = aligned(&INNER_HEADS, groups.iter().map(Self::inner_cells));
        let failures = self.failures().into_iter().map(|(what, why)| format!("{what}:\n{why}\n"));
        if groups.iter().all(|group| group.good.is_empty()) {
            return failures.collect();
        }
        format!(
            "{outer}\nseconds: the median, and the fastest to the slowest; after start: from MPI_Init on; times: against vendor Linux at its best. M: \
             millions of instructions: on the program's cores its own, those in MPI's calls, where ranks that wait spin, \
             the kernel's for its calls and faults, and\nwhat interrupts stole; and on all other cores.\n\n{inner}\nprinted: the number that --figure finds; in MPI: \
             the part of its time that a rank was in calls that may wait for others; memory: of all its processes.\n{}{}\n",
            failures.collect::<String>(),
            self.verdict()
        )
    }

    /// Each reason once, with the first run that had it.
    pub(crate) fn failures(&self) -> Vec<(String, String)> {
        let mut all: Vec<(String, String)> = Vec::new();
        for run in &self.runs {
            if let Some(why) = &run.failure
                && all.iter().all(|(_, known)| known != why)
            {
                all.push((format!("{}, {}", run.system.title(), run.activity.title()), why.clone()));
            }
        }
        all
    }

    /// Writes `comparison.json` and `comparison.html` into a folder.
    ///
    /// # Errors
    /// [`Error::File`] with what cannot be written; [`Error::Plot`].
    pub fn write(&self, folder: &Path) -> Result<()> {
        stored::COMPARISON.write(&folder.join("comparison.json"), self)?;
        let path = folder.join("comparison.html");
        fs::write(&path, self.html()?).map_err(|e| Error::file(&path, e))
    }

    fn html(&self) -> Result<String> {
        let groups = self.groups();
        let longest = groups.iter().filter_map(|group| group.seconds(Part::Whole)).fold(0.0, f64::max);
        let rows = groups.iter().map(|group| Row {
            colour: hex(group.system),
            width: group.seconds(Part::Whole).map_or(0.0, |seconds| 100.0 * seconds / longest),
            cells: self.cells(group),
            inner: Self::inner_cells(group),
            calls: group.good.first().map_or_else(Vec::new, |run| run.forwarded.iter().take(8).cloned().collect()),
        });
        let mut plots = Vec::new();
        for activity in [Activity::Quiet, Activity::Storm] {
            plots.extend(self.steps_plot(activity)?.map(|plot| (activity.title(), plot)));
        }
        let page = Page {
            verdict: self.verdict(),
            failures: self.failures(),
            command: &self.command,
            ranks: self.ranks,
            threads: self.threads,
            machine: &self.machine,
            heads: &HEADS,
            inner_heads: &INNER_HEADS,
            plots,
            rows: rows.collect(),
        };
        fill("comparison.html", include_str!("../../templates/comparison.html"), &page)
    }
}

/// A table for the terminal; all but the first two columns have numbers.
fn aligned(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_BORDERS_ONLY).set_header(heads.iter().map(|head| head.replace(' ', "\n")));
    for row in rows {
        table.add_row(row);
    }
    for column in table.column_iter_mut().skip(2) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

#[derive(Serialize)]
struct Row {
    colour: String,
    /// Width of the row's bar, in percent.
    width: f64,
    cells: Vec<String>,
    inner: Vec<String>,
    calls: Vec<Forwarded>,
}

/// Data for the template.
#[derive(Serialize)]
struct Page<'a> {
    verdict: String,
    failures: Vec<(String, String)>,
    command: &'a str,
    ranks: u32,
    threads: u32,
    machine: &'a Machine,
    heads: &'a [&'a str],
    inner_heads: &'a [&'a str],
    /// Each activity with its plot of step times.
    plots: Vec<(&'a str, String)>,
    rows: Vec<Row>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(system: System, activity: Activity, seconds: f64) -> ProgramRun {
        let forwarded = vec![Forwarded { name: "process_vm_readv".into(), count: 955, us: 860_000.0 }];
        ProgramRun {
            system,
            activity,
            seconds,
            failure: None,
            program_insns: 2_000_000,
            kernel_insns: 500_000,
            stolen_insns: if system == System::Vendor { 3_000_000 } else { 0 },
            forwarded: if system == System::TacetDecoupled { forwarded } else { Vec::new() },
            faults: 12,
            waiting: vec![10.0, 30.0],
            ..ProgramRun::failed(system, activity, "")
        }
    }

    fn comparison() -> Comparison {
        let mut runs = Vec::new();
        for seconds in [4.0, 3.8, 9.0] {
            runs.push(run(System::Vendor, Activity::Quiet, seconds));
            runs.push(run(System::TacetDecoupled, Activity::Quiet, seconds / 2.0));
        }
        Comparison { command: "hpcc".into(), ranks: 2, threads: 1, runs, ..Comparison::default() }
    }

    #[test]
    fn the_verdict_compares_medians_and_names_what_was_waited_for() {
        assert_eq!(
            comparison().verdict(),
            "Decoupled on Tacet it takes 0.50 times as long as on vendor Linux. The times of the runs overlap \
             (quiet), so the difference may be chance. Interrupts stole 3.0 million instructions \
             from its cores there, 0.0 on Tacet. What it waited for most on Tacet was Linux's answer to 955 \
             process_vm_readv: 0.860 s."
        );
    }

    #[test]
    fn what_the_program_printed_is_told_by_the_middle_run() {
        let mut comparison = comparison();
        assert!(!comparison.table().contains("71.5"));
        for (run, figure) in comparison.runs.iter_mut().step_by(2).zip([80.0, 70.25, 71.5]) {
            run.printed = Some(figure);
        }
        assert!(comparison.table().contains(" 71.5 "), "{}", comparison.table());
    }

    #[test]
    fn the_faster_of_the_vendors_systems_is_the_reference() {
        let mut comparison = comparison();
        comparison.runs.push(run(System::VendorTuned, Activity::Quiet, 2.0));
        assert!(comparison.verdict().contains("1.00 times as long as on vendor Linux, tuned"));
    }

    #[test]
    fn a_failure_is_told_once_and_the_other_systems_are_compared_all_the_same() {
        let mut comparison = comparison();
        for activity in [Activity::Quiet, Activity::Storm] {
            let failure = Some("exit status 1: no input".to_owned());
            comparison.runs.push(ProgramRun { failure, ..run(System::TacetStd, activity, 0.1) });
        }
        let table = comparison.table();
        assert_eq!(table.matches("no input").count(), 1, "{table}");
        assert!(table.contains("failed") && table.contains("0.50 times as long"), "{table}");
    }

    #[test]
    fn steps_are_told_by_their_median_and_their_longest_and_drawn() {
        let mut comparison = comparison();
        let values = [3_000_000, 1_000_000, 2_000_000, 40_000_000];
        let steps = Steps {
            marker: "MPI_Barrier".into(),
            times: crate::stats::Summary::of(&values).unwrap(),
            curve: crate::report::curve(values.to_vec()),
        };
        comparison.runs[0].steps = vec![steps];
        let table = comparison.table();
        assert!(table.contains("MPI_Barrier") && table.contains(" 2.00 ") && table.contains(" 40.00 "), "{table}");
        assert!(comparison.steps_plot(Activity::Quiet).unwrap().unwrap().contains("duration of a step"));
        assert_eq!(comparison.steps_plot(Activity::Storm).unwrap(), None);
    }

    #[test]
    fn the_page_is_made_and_what_a_program_prints_is_text_there() {
        let mut comparison = comparison();
        comparison.runs[0].failure = Some("<script>".into());
        let folder = tempfile::tempdir().unwrap();
        comparison.write(folder.path()).unwrap();
        let page = fs::read_to_string(folder.path().join("comparison.html")).unwrap();
        assert!(page.contains("&lt;script&gt;") && page.contains("process_vm_readv"));
    }

    #[test]
    fn without_a_run_on_both_sides_there_is_no_verdict() {
        let mut comparison = comparison();
        comparison.runs.retain(|run| run.system == System::Vendor);
        assert!(comparison.verdict().starts_with("There is nothing to compare"));
    }
}
