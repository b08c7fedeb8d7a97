//! The work of each stage, from the load of the module to the last test.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::figures::{self, Figure};
use super::outcome::Outcome;
use crate::arguments::{On, Trial};
use crate::driver::{self, read};
use crate::host::{Host, numbers};
use crate::lock::Lock;
use crate::log::{self, Log};
use crate::stage::Stage;
use crate::{on, programs, signals};

const RESCTRL_GROUP: &str = "/sys/fs/resctrl/tacet-trial";
const CHECKING_MODE: &str = "/sys/module/decouple/parameters/check_local";
const CHECKS: &str = "/sys/kernel/decouple/local_checks";
/// A core without a thread reaches its deepest sleep in this time.
const REST: Duration = Duration::from_millis(300);

pub struct Stages<'a> {
    host: &'a Host,
    options: &'a Trial,
    lock: &'a Lock,
    /// The features whose stage has failed, or is still to come.
    pub left_off: Vec<Stage>,
    pub figures: Vec<Figure>,
}

/// The last physical core, without CPU 0.
fn one_core(host: &Host) -> String {
    let cpus = numbers(host.cpus.cores.last().map_or("", String::as_str));
    cores::list(&Vec::from_iter(cpus.iter().copied().filter(|cpu| *cpu != 0 || cpus.len() == 1)))
}

/// The physical cores that can all be taken at once. Linux forgets the settings of a socket or a cache that loses all its
/// CPUs, so each of these keeps its first core.
fn busy_cores(host: &Host) -> Vec<String> {
    let cache_of = |core: &str| {
        let cpu = format!("/sys/devices/system/cpu/cpu{}", numbers(core).first()?);
        read(format!("{cpu}/cache/index3/shared_cpu_list")).or(read(format!("{cpu}/topology/package_cpus_list")))
    };
    let mut seen = BTreeSet::new();
    let cores = Vec::from_iter(host.cpus.cores.iter().filter(|core| !seen.insert(cache_of(core))).cloned());
    if cores.is_empty() { vec![one_core(host)] } else { cores }
}

/// The meaning of the self-test's end. `absent` is the reason for which a machine may lack all steps.
fn verdict(ended: Result<String>, absent: &str) -> Result<Outcome> {
    let said = match ended {
        Ok(said) => said,
        Err(error) => {
            let said = format!("{error:#}");
            let said = said.lines().next().unwrap_or_default().trim_start_matches("corectl: ");
            // A refused thread gives its own reason first.
            let Some(fault) = said.strip_prefix("self-test: ") else { bail!("{said}") };
            return Ok(Outcome::Failed(fault.into()));
        }
    };
    let line = |start| said.lines().find_map(|line| line.strip_prefix(start)).filter(|rest: &&str| !rest.is_empty());
    Ok(match (line("warning: "), line("right on a compute core: ").and(line("tried cores: "))) {
        (Some(warning), _) => Outcome::Failed(warning.into()),
        (None, Some(cores)) => Outcome::Passed(match line("not tried, because they ") {
            Some(untried) => format!("on the cores {cores}; not tried, because they {untried}"),
            None => format!("on the cores {cores}"),
        }),
        (None, None) => Outcome::NotTried(absent.into()),
    })
}

/// Each line of `counts` has a kind of call, its checks and its differences.
fn judge_checks(counts: &str) -> Outcome {
    let kinds_with = |column: usize| {
        let rows = counts.lines().map(|line| Vec::from_iter(line.split(' ')));
        let counted = rows.filter(|row| row.get(column).is_some_and(|&count| count != "0"));
        Vec::from_iter(counted.map(|row| format!("{} {}", row[0], row[column]))).join(", ")
    };
    match (kinds_with(1), kinds_with(2)) {
        (_, different) if !different.is_empty() => Outcome::Failed(format!("answers unlike Linux's: {different}")),
        (checked, _) if checked.is_empty() => Outcome::NotTried("seccomp or the audit must see all calls".into()),
        (checked, _) => Outcome::Passed(format!("answers as Linux's: {checked}")),
    }
}

impl<'a> Stages<'a> {
    pub fn new(host: &'a Host, options: &'a Trial, lock: &'a Lock) -> Self {
        Self { host, options, lock, left_off: Stage::OF_TRIAL.into(), figures: Vec::new() }
    }

    /// Leaves the module loaded.
    pub fn run(&mut self, stage: Stage) -> Result<Outcome> {
        let not_tried = |reason: &str| Ok(Outcome::NotTried(reason.into()));
        match stage {
            Stage::DeepSleep | Stage::Steering if !self.options.siblings => return not_tried("only for --siblings"),
            // A mount would reset the masks that another tool has set.
            Stage::Resctrl if !Path::new("/sys/fs/resctrl/tasks").exists() => {
                return not_tried("resctrl is not mounted");
            }
            Stage::Figures => return self.measure(),
            _ => {}
        }
        let mut log = Log::from_now()?;
        self.load(stage)?;
        let loaded = driver::state().context("the module is not Tacet's driver")?;
        ensure!(
            loaded.parameters.contains_key("local_calls"),
            "the module is of an earlier release: upgrade decouple-dkms"
        );
        if let Some(switch) = stage.switch().filter(|switch| loaded.parameters[*switch] != "Y") {
            return not_tried(&format!("the module's options have {switch}=0"));
        }
        // A test passes without its feature, too. The driver's log tells whether the feature was in use.
        let mut if_logged = |outcome, mark: &str, absent| match outcome {
            Outcome::Passed(_) => {
                let line = log::of_driver(&log.read()).into_iter().find(|line| line.contains(mark));
                line.map_or(not_tried(absent), |line| Ok(Outcome::Passed(line)))
            }
            other => Ok(other),
        };
        match stage {
            Stage::Load => Ok(Outcome::Passed(loaded.warnings.unwrap_or_default().join("\n"))),
            Stage::OneCore | Stage::AllCores => self.test("", ""),
            Stage::Frequency => {
                if_logged(self.test("--only call,signal", "")?, "sets its frequency", "no known driver of cpufreq")
            }
            Stage::DeepSleep => if_logged(self.wake_from_rests()?, "siblings sleep by", "no known driver of cpuidle"),
            Stage::Mwait => {
                let outcome = self.test("--only signal,stop,unmap,pause,asleep", "")?;
                if_logged(outcome, figures::USES_MWAIT, "MWAIT is not usable")
            }
            Stage::LocalCalls => self.check_local_calls(),
            Stage::Steering => self.test("--only steering", "no other core is allowed"),
            Stage::Counters => self.test("--only counters", "no known hardware counters"),
            Stage::Resctrl => self.in_own_class(),
            Stage::Upcalls => self.test("--only upcalls", ""),
            Stage::Invlpgb => {
                if_logged(self.test("--only unmap,huge-page", "")?, "by INVLPGB", "the processor lacks it")
            }
            Stage::Stress => self.stress(&loaded.cores),
            Stage::Figures | Stage::On | Stage::Probation => unreachable!("{stage} has no self-test"),
        }
    }

    fn load(&self, stage: Stage) -> Result<()> {
        let cores = match stage {
            Stage::AllCores => None,
            Stage::Stress | Stage::Figures => Some(busy_cores(self.host).join(",")),
            _ => Some(one_core(self.host)),
        };
        // The sibling layout starts its cores at once, and the first stage must start none.
        let options = On { cores, siblings: self.options.siblings && stage != Stage::Load, ..self.options.as_on() };
        let left_off = Vec::from_iter(self.left_off.iter().copied().filter(|other| *other != stage));
        on::load(self.host, &options, &left_off, self.lock).map(drop)
    }

    fn test(&self, words: &str, absent: &str) -> Result<Outcome> {
        signals::check()?;
        let mut command = self.lock.test_command("corectl")?;
        verdict(programs::run(command.arg("self-test").args(words.split_whitespace())), absent)
    }

    /// The module forwards each local call of the self-test, too, and compares Linux's result with the core's.
    fn check_local_calls(&self) -> Result<Outcome> {
        fs::write(CHECKING_MODE, "1").with_context(|| format!("cannot write {CHECKING_MODE}"))?;
        let outcome = self.test("--only local-call,futex,checked", "")?;
        let counts = read(CHECKS).with_context(|| format!("cannot read {CHECKS}"))?;
        Ok(if matches!(outcome, Outcome::Passed(_)) { judge_checks(&counts) } else { outcome })
    }

    fn wake_from_rests(&self) -> Result<Outcome> {
        let wake = |_| {
            std::thread::sleep(REST);
            self.test("--only call,vectors", "")
        };
        (0..2).map(wake).find(|outcome| !matches!(outcome, Ok(Outcome::Passed(_)))).unwrap_or_else(|| wake(2))
    }

    /// The self-test inherits this process's class. The driver logs a core that refuses the class.
    fn in_own_class(&self) -> Result<Outcome> {
        if let Err(error) = fs::create_dir_all(RESCTRL_GROUP) {
            return Ok(Outcome::NotTried(format!("resctrl gives no further class: {error}")));
        }
        let joined = fs::write(Path::new(RESCTRL_GROUP).join("tasks"), "0").context("cannot join a class of resctrl");
        let outcome = joined.and_then(|()| self.test("--only call,signal", ""));
        fs::remove_dir(RESCTRL_GROUP).with_context(|| format!("cannot remove {RESCTRL_GROUP}"))?;
        outcome
    }

    /// Tests one compute core of each physical core, all at once.
    fn stress(&self, pool: &str) -> Result<Outcome> {
        let cores = match self.options.siblings {
            true => numbers(pool),
            false => busy_cores(self.host).iter().filter_map(|core| numbers(core).first().copied()).collect(),
        };
        let seconds = self.options.stress;
        let test =
            |core| self.test(&format!("--cores {core} --only signal,stop,unmap,vectors --seconds {seconds}"), "");
        let outcomes: Vec<_> = std::thread::scope(|scope| {
            let threads = Vec::from_iter(cores.iter().map(|core| scope.spawn(move || test(core))));
            threads.into_iter().map(|thread| thread.join().expect("a test does not panic")).collect()
        });
        let other = outcomes.into_iter().filter(|outcome| !matches!(outcome, Ok(Outcome::Passed(_))));
        other.min_by_key(Result::is_err).unwrap_or(Ok(Outcome::Passed(format!("on the cores {}", cores::list(&cores)))))
    }

    fn measure(&mut self) -> Result<Outcome> {
        let outcome;
        (self.figures, outcome) =
            figures::measure(self.host, self.options.siblings, self.lock, || self.load(Stage::Figures))?;
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn one_different_answer_fails_the_local_calls_and_no_check_is_no_pass() {
        assert!(matches!(judge_checks("wake 0 0\npoll 9 0"), Outcome::Passed(note) if note.ends_with(": poll 9")));
        assert!(matches!(judge_checks("wake 5 0\npoll 9 1"), Outcome::Failed(note) if note.ends_with(": poll 1")));
        assert!(matches!(judge_checks("wake 0 0\npoll 0 0"), Outcome::NotTried(_)));
    }

    #[test]
    fn only_a_wrong_result_is_a_fault_and_only_a_right_step_a_pass() {
        let wrong = "corectl: self-test: an unmap on a compute core gave a wrong result (core 3)";
        assert!(matches!(verdict(Err(anyhow!(wrong)), ""), Ok(Outcome::Failed(_))));
        assert!(verdict(Err(anyhow!("corectl: a quota applies\n{wrong}")), "").is_err());
        let of = |steps| verdict(Ok(format!("right on a compute core: {steps}\ntried cores: 3\n")), "").unwrap();
        assert!(matches!([of("a signal"), of("")], [Outcome::Passed(_), Outcome::NotTried(_)]));
    }

    #[test]
    fn a_stage_names_the_cores_that_it_has_not_tried() {
        let said = "right on a compute core: a signal\ntried cores: 1-3\nnot tried, because they are in use: cores 4\n";
        assert!(matches!(verdict(Ok(said.into()), ""), Ok(Outcome::Passed(note)) if note.ends_with("in use: cores 4")));
    }
}
