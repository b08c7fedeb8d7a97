//! One boot of one system, in which programs run, and the figures of each run.

use super::cluster;
use super::counted::{Counted, Entries};
use super::script::{self, Program, Site};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use fwq::comparison::{Forwarded, ProgramRun, Steps};
use fwq::meter::{Counts, Meter};
use fwq::report::{Activity, System};
use fwq::stopwatch::Stopped;
use mk_build::Builder;
use mk_build::split::Split;
use mk_build::support::child::interrupted;
use mk_build::support::progress::Step;
use mk_emulator::cluster::nodes::Boot;
use mk_emulator::failure::Failure;
use mk_emulator::job::{JobFile, VENDOR_BOOTS};
use mk_emulator::kernel_log;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use mk_emulator::systems;
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

/// The inputs of all boots.
pub struct Bench<'a> {
    pub builder: &'a Builder<'a>,
    pub machine: &'a Machine,
    pub programs: Vec<Program>,
    pub split: Split,
    pub site: Site,
    /// More words for the kernel's command line of a single machine.
    pub words: &'a str,
    pub activities: Vec<Activity>,
    pub files: Vec<JobFile>,
    pub rig: Rig<'a>,
}

/// The results of one program in one boot.
pub struct Ran {
    /// `None` if the program was not started.
    pub ranks: Option<u32>,
    /// One run for each activity.
    pub runs: Vec<ProgramRun>,
    /// The program's output in each of these runs, under a line that names the run.
    pub output: Vec<u8>,
}

/// The results of a boot: a folder that contains `results`, and the counts of each node's meter.
pub struct Left {
    pub folder: TempDir,
    pub meters: Vec<Meter>,
}

/// A core in the output of `decouple status --json`.
#[derive(Clone, Deserialize, PartialEq)]
struct Core {
    #[serde(default)]
    faults: u64,
    #[serde(default)]
    syscalls_by_number: Vec<Call>,
}

#[derive(Clone, Deserialize, PartialEq)]
struct Call {
    name: String,
    count: u64,
    us: f64,
}

#[derive(Deserialize)]
struct Status {
    cores: Vec<Core>,
}

impl Bench<'_> {
    /// Boots each system `repeat` times. The systems take turns, so that a host that is busy for a
    /// while slows all of them.
    pub fn boot_all(
        &self,
        systems: &[System],
        repeat: u32,
        mut each: impl FnMut(Vec<Ran>) -> Result<()>,
    ) -> Result<()> {
        for repetition in 1..=repeat {
            for &system in systems {
                each(self.boot(system, &format!("{}, {repetition} of {repeat}", system.title()))?)?;
            }
        }
        Ok(())
    }

    /// Boots one system once, with a run of each program for each activity. If the boot fails, all
    /// these runs count as failed.
    pub fn boot(&self, system: System, name: &str) -> Result<Vec<Ran>> {
        for attempt in 1.. {
            let ran = self.try_boot(system, name);
            if interrupted() {
                bail!("interrupted");
            }
            let error = match ran {
                Ok(ran) => return Ok(ran),
                Err(error) => error,
            };
            if Failure::of_qemu(system, &error).is_none() || attempt == VENDOR_BOOTS {
                let error = format!("{error:#}");
                return Ok(self.programs.iter().map(|_| self.failed(system, &error)).collect());
            }
            eprintln!("mk: {name}: its kernel panicked under QEMU, booted again");
        }
        unreachable!("the last attempt returns")
    }

    fn try_boot(&self, system: System, name: &str) -> Result<Vec<Ran>> {
        let mut step = Step::begin(self.builder.cache(), &format!("compare, {}", system.title()), 60)?;
        let arguments = systems::kernel_arguments(system, &self.split, &self.split.compute());
        let mut files = script::job(&self.programs, &self.split, system, &self.activities, self.site);
        files.extend(self.files.iter().cloned());
        let longest = self.programs.iter().map(|program| self.activities.len() as u64 * (program.timeout + 60));
        let timeout = Duration::from_secs(300 + longest.sum::<u64>());
        let tell = |now: &str| step.tell(None, &format!("{name}: {now}"));
        let left = match self.site.nodes {
            1 => self.alone(system, &arguments, &files, timeout, tell)?,
            _ => self.together(system, &arguments, &files, timeout, tell)?,
        };
        let results = left.folder.path().join("results");
        let counted = (1..).zip(left.meters).map(|(node, meter)| {
            let own = || results.join(format!("symbols.{node}"));
            let symbols = self.rig.systems.symbols(system).map_or_else(own, Path::to_owned);
            Ok(Counted::new(meter, Entries::parse(&fs::read_to_string(symbols)?)?))
        });
        let counted = counted.collect::<Result<Vec<_>>>()?;
        let mut first = 0;
        let read = |(number, program)| {
            let ran = self.read(system, program, &results.join(format!("{number}")), &counted, first)?;
            first += ran.ranks.map_or(0, |_| ran.runs.len());
            Ok(ran)
        };
        let ran = self.programs.iter().enumerate().map(read).collect::<Result<_>>()?;
        step.done();
        Ok(ran)
    }

    /// Boots one machine and runs the programs there.
    fn alone(
        &self,
        system: System,
        arguments: &str,
        files: &[JobFile],
        timeout: Duration,
        mut tell: impl FnMut(&str),
    ) -> Result<Left> {
        let counts = tempfile::NamedTempFile::new()?;
        let start = Metered {
            system,
            split: &self.split,
            machine: self.machine,
            arguments,
            words: self.words,
            files,
            meter: Some(&[("out", counts.path()), ("passages", Path::new("on"))]),
            timeout,
        };
        let mut now = String::from("boot");
        let outcome = self.rig.meter(&start, |line| {
            if let Some(what) = line.and_then(|line| line.strip_prefix(script::NOW)) {
                now = what.to_owned();
            }
            tell(&now);
        })?;
        outcome.expect_success(system.title())?;
        kernel_log::check(&outcome, system.title())?;
        Ok(Left { folder: outcome.into_folder(), meters: vec![Meter::read(counts.path())?] })
    }

    /// Boots all nodes of a cluster and runs the programs on them.
    fn together(
        &self,
        system: System,
        arguments: &str,
        files: &[JobFile],
        timeout: Duration,
        tell: impl FnMut(&str),
    ) -> Result<Left> {
        let (folder, plugin) = (tempfile::tempdir()?, self.builder.meter()?.plugin);
        let boot = Boot {
            nodes: self.site.nodes,
            io_node: false,
            machine: self.machine,
            system: self.rig.systems.booted(system, &self.split, arguments)?,
            words: "",
            image: self.rig.image()?,
            slots: self.split.compute().len(),
            manager: false,
            shared_memory: None,
            meter: Some((&plugin, folder.path())),
        };
        let meters = cluster::run(self.builder, &boot, files, folder.path(), timeout, tell)?;
        Ok(Left { folder, meters })
    }

    /// The results of a program that could not run: all its runs failed for `reason`.
    fn failed(&self, system: System, reason: &str) -> Ran {
        let runs = self.activities.iter().map(|activity| ProgramRun::failed(system, *activity, reason));
        Ran { ranks: None, runs: runs.collect(), output: Vec::new() }
    }

    /// Reads a program's folder of results. `first` is the index of its first run among all runs of
    /// the boot.
    fn read(
        &self,
        system: System,
        program: &Program,
        results: &Path,
        counted: &[Counted],
        first: usize,
    ) -> Result<Ran> {
        if let Ok(reason) = fs::read_to_string(results.join("refusal")) {
            return Ok(self.failed(system, reason.trim()));
        }
        let ranks = fs::read_to_string(results.join("ranks"))?.trim().parse()?;
        let own = self.split.compute();
        let (mut runs, mut outputs) = (Vec::new(), Vec::new());
        for (run, activity) in (first..).zip(&self.activities) {
            let file = |ending: &str| results.join(format!("{}.{ending}", activity.title()));
            let stopped = Stopped::read(&file("json"))?;
            let output = fs::read(file("output"))?;
            outputs.extend(titled(system, *activity, &output));
            let output = String::from_utf8_lossy(&output);
            let sum = |on_own: bool, figure: fn(&Counts) -> u64| -> u64 {
                counted.iter().map(|node| node.sum(run, |core| own.contains(&core) == on_own, figure)).sum()
            };
            let kernel = counted.iter().map(|node| node.own_kernel(run, |core| own.contains(&core))).sum();
            // The meter reads the counters of a core one after the other while the core runs. So a
            // part can exceed the whole by some instructions.
            let (waiting, after_start) = waiting(&file("waiting"));
            let mut run = ProgramRun {
                seconds: stopped.seconds,
                after_start,
                failure: failure(&stopped, &output, program.timeout),
                program_insns: sum(true, |counts| counts.user.saturating_sub(counts.mpi)),
                mpi_insns: sum(true, |counts| counts.mpi),
                kernel_insns: kernel,
                stolen_insns: sum(true, |counts| counts.kernel).saturating_sub(kernel),
                service_insns: sum(false, Counts::total),
                waiting,
                memory: stopped.memory,
                steps: steps(results, &format!("{}.steps.", activity.title()))?,
                printed: program.figure.as_ref().and_then(|figure| figure.find(&output)),
                answer: program.answer.as_ref().map(|_| fs::read_to_string(file("answer"))).transpose()?,
                ..ProgramRun::failed(system, *activity, "")
            };
            if system.decouples() {
                let status = |ending: &str, node| {
                    anyhow::Ok(serde_json::from_slice::<Status>(&fs::read(file(&format!("{ending}.{node}")))?)?)
                };
                let mut all = Status { cores: Vec::new() };
                for node in 1..=self.site.nodes {
                    all.cores.extend(used(&status("before", node)?, status("status", node)?).cores);
                }
                run.faults = all.cores.iter().map(|core| core.faults).sum();
                run.forwarded = forwarded(all);
            }
            runs.push(run);
        }
        Ok(Ran { ranks: Some(ranks), runs, output: outputs })
    }
}

/// The output of a run between a line that names the run and an empty line.
fn titled(system: System, activity: Activity, output: &[u8]) -> Vec<u8> {
    let title = format!("==> {}, {} <==\n", system.title(), activity.title());
    [title.as_bytes(), output.strip_suffix(b"\n").unwrap_or(output), b"\n\n"].concat()
}

/// The steps of each process that recorded any, as `fwq/mpi/steps.c` writes them.
fn steps(results: &Path, prefix: &str) -> Result<Vec<Steps>> {
    let names = mk_build::support::cache::sorted_names(results)?;
    let read = |name: &String| Steps::read(&results.join(name)).with_context(|| name.clone()).transpose();
    names.iter().filter(|name| name.starts_with(prefix)).filter_map(read).collect()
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
fn forwarded(status: Status) -> Vec<Forwarded> {
    let mut all: Vec<Forwarded> = Vec::new();
    for Call { name, count, us } in status.cores.into_iter().flat_map(|core| core.syscalls_by_number) {
        match all.iter_mut().find(|call| call.name == name) {
            Some(call) => {
                call.count += count;
                call.us += us;
            }
            None => all.push(Forwarded { name, count, us }),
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
    fn the_next_title_begins_a_line_whatever_the_program_printed_last() {
        for output in [&b"1\n\xff\n"[..], b"1\n\xff"] {
            assert_eq!(titled(System::Vendor, Activity::Storm, output), b"==> vendor Linux, storm <==\n1\n\xff\n\n");
        }
    }

    #[test]
    fn calls_of_several_ranks_are_added_and_the_longest_comes_first() {
        let call = |name: &str, count, us| Call { name: name.into(), count, us };
        let core = |calls| Core { faults: 0, syscalls_by_number: calls };
        let status = Status {
            cores: vec![core(vec![call("read", 1, 5.0), call("futex", 2, 7.0)]), core(vec![call("read", 3, 4.0)])],
        };
        let all = forwarded(status);
        let read = Forwarded { name: "read".into(), count: 4, us: 9.0 };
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
