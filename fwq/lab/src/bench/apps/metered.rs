//! One boot under the meter, in which the programs run one after the other, and the figures of each run.

use super::cluster;
use super::counted::{Counted, Entries};
use super::script::{self, Program, Site};
use crate::rows::Key;
use crate::study::Found;
use anyhow::{Context, Result, bail, ensure};
use fs_err as fs;
use fwq::meter::{Counts, Meter};
use fwq::stats::Summary;
use fwq::stopwatch::Stopped;
use mk_build::support::cache::sorted_names;
use mk_build::support::progress::Step;
use mk_emulator::cluster::nodes;
use mk_emulator::failure::despite_qemu;
use mk_emulator::job::JobFile;
use mk_emulator::kernel_log;
use mk_emulator::place::Place;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

pub const NOTE: &str = "On the program's cores the meter counts its own instructions, those in MPI's calls, where ranks that wait \
                        spin, the kernel's for its calls and faults, and those that interrupts have stolen.";
const WHOLE: &str = "whole command";
/// A run has a row for so many of its forwarded system calls.
const LONGEST_CALLS: usize = 3;

pub struct Boot<'a> {
    pub rig: &'a Rig<'a>,
    pub key: &'a Key,
    pub place: &'a Place,
    pub machine: &'a Machine,
    pub programs: &'a [Program],
    pub files: &'a [JobFile],
    pub site: Site,
}

/// The results of a boot: a folder that contains `results`, and the counts of each node's meter.
struct Left {
    folder: TempDir,
    meters: Vec<Meter>,
}

/// A core in the output of `decouple status --json`.
#[derive(Clone, Deserialize, PartialEq)]
struct Core {
    #[serde(default)]
    faults: u64,
    #[serde(default)]
    syscalls_by_number: Vec<Call>,
}

#[derive(Clone, Debug, Deserialize, PartialEq)]
struct Call {
    name: String,
    count: u64,
    us: f64,
}

#[derive(Deserialize)]
struct Status {
    cores: Vec<Core>,
}

impl Boot<'_> {
    pub fn measure(&self, raw: &Path) -> Result<Found> {
        let (title, kernels) = (self.key.title(), &self.rig.kernels);
        let mut step = Step::begin(kernels.builder.cache(), &title, 60)?;
        let files = [&script::job(self.programs, self.place, self.key.load, self.site), self.files].concat();
        let timeout = Duration::from_secs(300 + self.programs.iter().map(|program| program.timeout + 60).sum::<u64>());
        let boot = || match self.site.nodes {
            1 => self.alone(&files, timeout, |now| step.tell(None, now)),
            _ => self.together(&files, timeout, |now| step.tell(None, now)),
        };
        let left = despite_qemu(self.key.system, boot, |what, _| {
            eprintln!("mk: {title}: {what}, booted again");
            Ok(())
        })?;
        let results = left.folder.path().join("results");
        let counted = (1..).zip(left.meters).map(|(node, meter)| {
            let symbols = kernels
                .symbols(self.key.system)
                .map_or_else(|| results.join(format!("symbols.{node}")), Path::to_owned);
            Ok(Counted::new(meter, Entries::parse(&fs::read_to_string(symbols)?)?))
        });
        let (counted, mut found, mut started) = (counted.collect::<Result<Vec<_>>>()?, Found::default(), 0);
        for (number, program) in self.programs.iter().enumerate() {
            let folder = results.join(number.to_string());
            if let Ok(reason) = fs::read_to_string(folder.join("refusal")) {
                found.fail(self.key, [&program.title, WHOLE, "s"], reason.trim());
                continue;
            }
            fs::copy(folder.join("run.output"), raw.join(format!("{number}.output")))?;
            if let Err(error) = self.read(program, &folder, &counted, started, &mut found) {
                found.fail(self.key, [&program.title, WHOLE, "s"], &format!("{error:#}"));
            }
            started += 1;
        }
        step.done();
        Ok(found)
    }

    /// Boots one machine and runs the programs there.
    fn alone(&self, files: &[JobFile], timeout: Duration, mut tell: impl FnMut(&str)) -> Result<Left> {
        let (counts, Self { place, machine, .. }) = (tempfile::NamedTempFile::new()?, self);
        let meter = [("out", counts.path()), ("passages", Path::new("on"))];
        let start = Metered { place, machine, script: "exec sh all.sh\n", files, meter: Some(&meter), timeout };
        let mut now = String::from("boot");
        let outcome = self.rig.meter(&start, |line| {
            if let Some(what) = line.and_then(|line| line.strip_prefix(script::NOW)) {
                now = what.to_owned();
            }
            tell(&now);
        })?;
        outcome.expect_success("the programs")?;
        kernel_log::check(&outcome, &self.key.title())?;
        Ok(Left { folder: outcome.into_folder(), meters: vec![Meter::read(counts.path())?] })
    }

    /// Boots all nodes of a cluster and runs the programs on them.
    fn together(&self, files: &[JobFile], timeout: Duration, tell: impl FnMut(&str)) -> Result<Left> {
        let (kernels, arguments) = (&self.rig.kernels, self.place.kernel_arguments());
        let (folder, plugin) = (tempfile::tempdir()?, kernels.builder.meter()?.plugin);
        let boot = nodes::Boot {
            nodes: self.site.nodes,
            io_node: false,
            machine: &self.place.machine(self.machine),
            system: kernels.payload(self.place, &arguments)?,
            words: "",
            image: self.rig.image()?,
            set_up: &kernels.job(self.place, "")?,
            slots: self.place.split.compute().len(),
            manager: false,
            shared_memory: None,
            meter: Some((&plugin, folder.path())),
        };
        let meters = cluster::run(&kernels.builder, &boot, files, folder.path(), timeout, tell)?;
        Ok(Left { folder, meters })
    }

    /// Adds the figures in a program's folder of results. `run` is its place among the programs that have started.
    fn read(&self, program: &Program, folder: &Path, counted: &[Counted], run: usize, found: &mut Found) -> Result<()> {
        let file = |ending: &str| folder.join(format!("run.{ending}"));
        let (stopped, output) =
            (Stopped::read(&file("json"))?, String::from_utf8_lossy(&fs::read(file("output"))?).into_owned());
        if let Some(reason) = failure(&stopped, &output, program.timeout) {
            bail!(reason);
        }
        let mut rows = Vec::new();
        let mut add =
            |figure: &str, unit: &str, value: f64| rows.push(self.key.row(&program.title, figure, unit, value));
        add(WHOLE, "s", stopped.seconds);
        let (shares, after_start) = waiting(&file("waiting"));
        after_start.into_iter().for_each(|seconds| add("from MPI_Init on", "s", seconds));
        for (figure, count) in self.instructions(counted, run) {
            add(figure, "instructions", count as f64);
        }
        for (figure, pick) in [("least", f64::min as fn(f64, f64) -> f64), ("most", f64::max)] {
            let share = shares.iter().copied().reduce(pick);
            share.into_iter().for_each(|share| add(&format!("{figure} time of a rank in MPI"), "%", share));
        }
        if let Some(memory) = stopped.memory {
            add("memory", "MiB", memory.all as f64 / 1024.0);
            add("memory in large pages", "MiB", memory.large as f64 / 1024.0);
        }
        let steps = steps(folder)?;
        if let Some(count) = steps.iter().map(|steps| steps.samples).max() {
            let ms = |time: fn(&Summary) -> u64| steps.iter().map(time).max().unwrap_or(0) as f64 / 1e6;
            add("steps", "", count as f64);
            add("median step", "ms", ms(|steps| steps.median));
            add("99th percentile of steps", "ms", ms(|steps| steps.p99));
            add("longest step", "ms", ms(|steps| steps.max));
        }
        if self.key.system.decouples() && !self.site.one_core {
            let status = |name: &str, node| {
                anyhow::Ok(serde_json::from_slice::<Status>(&fs::read(file(&format!("{name}.{node}")))?)?)
            };
            let mut all = Status { cores: Vec::new() };
            for node in 1..=self.site.nodes {
                all.cores.extend(used(&status("before", node)?, status("status", node)?).cores);
            }
            add("forwarded faults", "", all.cores.iter().map(|core| core.faults).sum::<u64>() as f64);
            let calls = forwarded(all);
            add("forwarded calls", "", calls.iter().map(|call| call.count).sum::<u64>() as f64);
            calls
                .iter()
                .take(LONGEST_CALLS)
                .for_each(|call| add(&format!("wait for {}", call.name), "ms", call.us / 1e3));
        }
        if let Some(figure) = &program.figure {
            add("printed", "", figure.find(&output).context("--figure matches nothing in its output")?);
        }
        if program.answer.is_some() {
            let answer = fs::read_to_string(file("answer"))?.trim().to_owned();
            ensure!(!answer.is_empty(), "it has printed no answer");
            found.answers.push((self.key.clone(), program.title.clone(), answer));
        }
        found.rows.extend(rows);
        Ok(())
    }

    /// The meter reads the counters of a core one after the other while the core runs. So a part can exceed the whole by
    /// some instructions.
    fn instructions(&self, counted: &[Counted], run: usize) -> [(&'static str, u64); 6] {
        let sum = |on_own: bool, figure: fn(&Counts) -> u64| -> u64 {
            counted.iter().map(|node| node.sum(run, |cpu| self.place.computes(cpu) == on_own, figure)).sum()
        };
        let kernel = counted.iter().map(|node| node.own_kernel(run, |cpu| self.place.computes(cpu))).sum();
        [
            ("all cores", sum(true, Counts::total) + sum(false, Counts::total)),
            ("the program's own", sum(true, |counts| counts.user.saturating_sub(counts.mpi))),
            ("in MPI", sum(true, |counts| counts.mpi)),
            ("for its calls and faults", kernel),
            ("stolen", sum(true, |counts| counts.kernel).saturating_sub(kernel)),
            ("other cores", sum(false, Counts::total)),
        ]
    }
}

/// The nanoseconds of the steps of each process that has any. In a file of `fwq/mpi/steps.c` they follow the marker's name.
fn steps(folder: &Path) -> Result<Vec<Summary>> {
    let mut all = Vec::new();
    for name in sorted_names(folder)?.iter().filter(|name| name.starts_with("run.steps.")) {
        let times: Result<Vec<u64>, _> =
            fs::read_to_string(folder.join(name))?.lines().skip(1).map(str::parse).collect();
        all.extend(Summary::of(&times.with_context(|| format!("{name} has a line that is no time"))?));
    }
    Ok(all)
}

/// The percentage of its time that each rank spent in MPI's calls, and the longest time from
/// MPI_Init to MPI_Finalize in seconds, as `fwq/mpi/waiting.c` writes them.
fn waiting(files: &Path) -> (Vec<f64>, Option<f64>) {
    let of_rank = |rank: u32| {
        let text = fs::read_to_string(format!("{}.{rank}", files.display())).ok()?;
        let (inside, total) = text.trim().split_once(' ')?;
        Some((inside.parse::<f64>().ok()?, total.parse::<f64>().ok()?))
    };
    let ranks: Vec<(f64, f64)> = (0..).map_while(of_rank).collect();
    let shares = ranks.iter().map(|(inside, total)| 100.0 * inside / total).collect();
    (shares, ranks.iter().map(|(_, total)| *total).max_by(f64::total_cmp))
}

/// Removes the cores that were not used since `before`: the counts of an idle core belong to its
/// last thread, which was another program's.
fn used(before: &Status, mut after: Status) -> Status {
    after.cores =
        after.cores.into_iter().zip(&before.cores).filter(|(now, then)| now != *then).map(|(now, _)| now).collect();
    after
}

/// The forwarded calls of all cores by name, the ones with the longest total time first.
fn forwarded(status: Status) -> Vec<Call> {
    let mut all: Vec<Call> = Vec::new();
    for Call { name, count, us } in status.cores.into_iter().flat_map(|core| core.syscalls_by_number) {
        match all.iter_mut().find(|call| call.name == name) {
            Some(call) => {
                call.count += count;
                call.us += us;
            }
            None => all.push(Call { name, count, us }),
        }
    }
    all.sort_by(|a, b| b.us.total_cmp(&a.us));
    all
}

/// A long output is shortened to this many lines from its beginning and from its end. MPI's
/// messages begin with the reason.
const SHOWN: usize = 12;

/// The reason why a run failed, with the program's output; `None` if it succeeded.
fn failure(stopped: &Stopped, output: &str, timeout: u64) -> Option<String> {
    let lines: Vec<&str> = output.lines().collect();
    let end = match lines.len().checked_sub(2 * SHOWN) {
        None | Some(0) => lines.join("\n"),
        Some(left) => {
            format!("{}\n... {left} lines ...\n{}", lines[..SHOWN].join("\n"), lines[SHOWN + left..].join("\n"))
        }
    };
    match (&stopped.stacks, stopped.status) {
        (Some(stacks), _) => Some(format!("it had not ended after {timeout} s (--timeout)\n{stacks}{end}")),
        (None, 0) => None,
        // The messages of Open MPI and MPICH.
        (None, status) if output.contains("MPI_ABORT was invoked") || output.contains("called MPI_Abort(") => {
            Some(format!("it called MPI_Abort, and ended with status {status}\n{end}"))
        }
        // 128 + the number of the signal.
        (None, 132) => Some(format!(
            "it ended by an illegal instruction; the emulated processor has none for 16 bytes at once (CMPXCHG16B)\n{end}"
        )),
        (None, status) => Some(format!("it ended with status {status}\n{end}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_of_several_ranks_are_added_and_the_longest_comes_first() {
        let call = |name: &str, count, us| Call { name: name.into(), count, us };
        let core = |calls| Core { faults: 0, syscalls_by_number: calls };
        let status = Status {
            cores: vec![core(vec![call("read", 1, 5.0), call("futex", 2, 7.0)]), core(vec![call("read", 3, 4.0)])],
        };
        let all = forwarded(status);
        let read = Call { name: "read".into(), count: 4, us: 9.0 };
        assert_eq!((all.len(), &all[0]), (2, &read));
    }

    #[test]
    fn a_core_that_was_idle_all_the_time_tells_of_another_program() {
        let core = |faults| Core { faults, syscalls_by_number: Vec::new() };
        let after = used(&Status { cores: vec![core(7), core(9)] }, Status { cores: vec![core(7), core(3)] });
        assert_eq!(after.cores.iter().map(|core| core.faults).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn a_failure_says_status_or_time_and_what_was_printed() {
        let ended = |status, stacks: Option<&str>| Stopped {
            seconds: 1.0,
            status,
            stacks: stacks.map(Into::into),
            memory: None,
        };
        assert_eq!(failure(&ended(0, None), "fine", 60), None);
        assert_eq!(failure(&ended(3, None), "no input", 60).unwrap(), "it ended with status 3\nno input");
        let output = "MPI_ABORT was invoked on rank 0 in communicator MPI_COMM_WORLD\nwith errorcode 3.";
        assert!(
            failure(&ended(3, None), output, 60).unwrap().starts_with("it called MPI_Abort, and ended with status 3\n")
        );
        let hung = failure(&ended(143, Some("#0 wait\n")), "", 60).unwrap();
        assert!(hung.contains("60 s") && hung.contains("#0 wait"));
    }
}
