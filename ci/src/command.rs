//! `mk test`: a line for each test, and at the end the count.

use crate::harness::choice::Choice;
use crate::harness::ledger::{self, Form, Ledger};
use crate::harness::schedule::Task;
use crate::harness::settings::Settings;
use crate::harness::suite::{Run, Slice, Suite, Tier};
use crate::harness::tally::Tally;
use crate::harness::{changes, paths, schedule};
use crate::module_mode::module;
use crate::programs::modes;
use crate::table::SUITES;
use anyhow::{Context, Result, bail, ensure};
use clap::builder::{PossibleValue, PossibleValuesParser};
use mk_build::support::child::interrupted;
use mk_build::support::cpu_time;
use mk_build::{Builder, Manager, Series};
use mk_emulator::kvm_probe;
use mk_emulator::qemu::Accelerator;
use mk_emulator::{kernel_log, kvm};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

#[derive(clap::Args)]
#[command(mut_arg("cores", |cores| cores.default_value("4")), mut_arg("service", |service| service.default_value("4")))]
#[command(after_help = "\
Prints one line for each test, each suite's time, `N skipped`, and then `N passed, N failed` alone on a line. Exit status: 0 if none failed, 1 if one did, \
2 if a suite could not be run. A tier goes on after such a suite. A suite that has passed with the same sources and options is \
shown as cached, and does not run again.

Examples:
  mk test --quick         the suites that boot no Linux
  mk test                 also the microkernel, jobs in boot mode, and the module's threads in both layouts
  mk test --accel kvm     the same on this machine's processor, in virtual machines
  mk test --changed main  the suites for the files that differ from a commit
  mk test --due           the further suites that CI runs; with --list it only names them
  mk test --record        note in .ci/passed which suites have passed with this commit
  mk test --slice module  one slice of the next tier
  mk test --full          `mk test` and all slices
  mk test --all           every suite, for hours; after Ctrl-C the same command goes on
  mk test --all site      one piece of that tier; several pieces can run at once
  mk test host            one suite
  mk test host acpi       the tests of a suite whose name contains `acpi`
  mk test calls --system boot-mode   a suite in one setting
  mk test fuzz --calls 100000000 --seed 7
  mk test driver --calls 10000000
  mk test module --kernel 6.1 --count 1000 life
  mk test jobs --count 200 --seed 7
  mk test smp --cores 16 --service 8
  mk test torture --cores 4 --service 2 --seconds 120 stress-ng
  mk test torture --checker lockdep
  mk test guest tools     one group of a suite that has groups: module, site, guest, guest-small
  mk test guest --checker lockdep
  mk test kernel NAME     one of the kernel's tests; an unknown NAME prints those that there are
  mk test --programs FOLDER --only NAME   programs of any folder, in four modes
  mk test module --programs FOLDER        the same under Debian's kernels")]
pub struct Arguments {
    /// Only this suite, whole
    #[arg(value_parser = suite_names())]
    suite: Option<String>,
    /// Only tests whose name contains this (kernel: only the test of exactly this name, if there is
    /// one)
    name: Option<String>,
    /// Only the suites that boot no Linux
    #[arg(long, conflicts_with_all = ["suite", "programs", "full", "all"])]
    quick: bool,
    /// The suites of `mk test`, and all slices
    #[arg(long, conflicts_with_all = ["suite", "programs", "all"])]
    full: bool,
    /// Only this slice of --full
    #[arg(long, value_name = "NAME", conflicts_with_all = ["suite", "programs", "quick", "full", "all"])]
    slice: Option<Slice>,
    /// The suites of --full that check the files that differ from this commit [default: HEAD]
    #[arg(long, value_name = "COMMIT", num_args = 0..=1, default_missing_value = "HEAD")]
    #[arg(conflicts_with_all = ["suite", "programs", "quick", "full", "all", "slice", "due"])]
    changed: Option<String>,
    /// The files that differ from that commit.
    #[arg(skip)]
    changed_files: Vec<String>,
    /// The suites of the slices that the changes since their last pass concern most, as far as CI's time goes
    #[arg(long, conflicts_with_all = ["suite", "programs", "quick", "full", "all", "slice"])]
    due: bool,
    /// The suites of `--due`.
    #[arg(skip)]
    choice: Option<Choice>,
    /// With --due: run nothing, and print the chosen suites, each with its reason, and the stale ones that are left out
    #[arg(long, requires = "due")]
    list: bool,
    /// Run nothing, and enter this commit in .ci/passed for each suite that has passed with its sources on this machine
    #[arg(long, exclusive = true)]
    pub record: bool,
    /// Run nothing, and refuse a release of this commit while a suite of .ci/passed is stale
    #[arg(long, exclusive = true)]
    release: bool,
    /// Run nothing, and write the table of suites into docs/reference/mk.md
    #[arg(long, exclusive = true)]
    pub write_table: bool,
    /// Every suite, and the module under two kernels and in both layouts. With SUITE: that piece of the tier
    #[arg(long, conflicts_with_all = ["short", "programs"])]
    all: bool,
    /// With SUITE: only the part that the tiers run, and with their builds, which take less time
    #[arg(long, requires = "suite")]
    short: bool,
    /// Also run the suites that have passed before. The variable CI=true does the same
    #[arg(long)]
    no_cache: bool,
    /// Instead of a suite: run every C and Python program and every shell script of this folder in
    /// the guest Linux, in four modes: undecoupled, decoupled, with all threads on one compute core,
    /// and moved to and fro. A C program that includes mpi.h runs as two ranks. Exit status 0 passes,
    /// and 77 is a skip. With the suite `module`: under Debian's kernels, where threads cannot share a core
    #[arg(long, value_name = "FOLDER", conflicts_with = "name")]
    programs: Option<PathBuf>,
    /// With --programs: only those whose name and mode contain this
    #[arg(long, requires = "programs")]
    only: Option<String>,
    #[command(flatten)]
    settings: Settings,
}

/// The runs that `--record` looks for: of `--all`, of a named suite, and of a tier. Each has `Run::is_whole`,
/// `Run::is_thorough`, and the form that it proves.
const RECORDED_RUNS: [(bool, bool, Form); 3] =
    [(true, true, Form::Whole), (true, false, Form::Short), (false, false, Form::Short)];

/// The first words of the table's names. The help of a suite with groups lists the groups.
fn suite_names() -> PossibleValuesParser {
    let mut values: Vec<PossibleValue> = Vec::new();
    for family in SUITES.iter().map(Suite::family) {
        let about =
            |row: &Suite| row.group().map_or(row.about.to_owned(), |group| format!("Group {group}: {}", row.about));
        let rows: Vec<_> = SUITES.iter().filter(|row| row.family() == family).map(about).collect();
        if values.iter().all(|value| value.get_name() != family) {
            values.push(PossibleValue::new(family).help(rows.join(". ")));
        }
    }
    PossibleValuesParser::new(values)
}

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        let suite = self.suite.as_deref();
        if self.settings.checker.is_some() && !matches!(suite, Some("guest" | "torture")) {
            bail!("--checker is for the suites `guest` and `torture`: mk test guest --checker lockdep");
        }
        if self.programs.is_some() && suite.is_some_and(|suite| suite != "module") {
            bail!("--programs goes without a suite, or with the suite `module`: mk test module --programs FOLDER");
        }
        if let (Some(suite), Some(system), []) = (suite, self.settings.system, &self.suites()[..]) {
            bail!("the suite `{suite}` has no tests of {}: leave --system out", system.title());
        }
        if self.settings.accel == Accelerator::Kvm {
            if self.settings.guarded {
                bail!("--guarded needs the emulator, because the guard does not start under KVM");
            }
            kvm::check_access()?;
        }
        self.settings.split.check()
    }

    /// Asks git for the files of `--changed` and `--due`. To call before the suites are chosen.
    pub fn find_changes(&mut self, root: &Path) -> Result<()> {
        if let Some(commit) = &self.changed {
            self.changed_files = changes::since(root, commit)
                .with_context(|| format!("--changed {commit}: name a commit of this clone"))?;
        }
        if self.due {
            self.choice = Some(Choice::among(&Ledger::read(root)?.stale(SUITES.iter(), Form::Short)));
        }
        Ok(())
    }

    /// Carries out the options that run no suite and need no package, and returns their output.
    pub fn answer_without_a_run(&self, builder: &Builder) -> Result<Option<String>> {
        let ledger = || Ledger::read(builder.tree().root());
        Ok(Some(match self {
            Self { list: true, choice: Some(choice), .. } => format!("{choice}{}", choice.left_out()),
            // A run without a test is a failure otherwise.
            Self { choice: Some(choice), .. } if choice.is_empty() => {
                format!("{choice}{}0 passed, 0 failed\n", choice.left_out())
            }
            Self { record: true, .. } => {
                let names = ledger()?.record(&SUITES, |suite| self.passed_form(builder, suite))?;
                format!("passed: {}\nnow commit {}\n", names.join(", "), ledger::FILE)
            }
            Self { release: true, .. } => format!("{} can be released\n", ledger()?.allow_release(&SUITES)?),
            _ => return Ok(None),
        }))
    }

    /// The longest form in which this machine has a record of the suite.
    fn passed_form(&self, builder: &Builder, suite: &'static Suite) -> Result<Option<Form>> {
        for (is_whole, is_thorough, form) in RECORDED_RUNS {
            ensure!(!interrupted(), "interrupted");
            if self.task_as(builder, suite, is_whole, is_thorough).has_passed()? {
                return Ok(Some(form));
            }
        }
        Ok(None)
    }

    /// Whether `--changed` runs the suite. The first tiers are short, so it suffices there that a suite uses a file.
    fn is_for_the_change(&self, suite: &Suite) -> bool {
        match suite.tier {
            Tier::Quick => true,
            Tier::Default => self.is_affected(suite),
            Tier::Full(_) => self.changed_files.iter().any(|file| suite.closeness(file).is_some()),
            Tier::All => false,
        }
    }

    fn is_affected(&self, suite: &Suite) -> bool {
        self.changed_files.iter().any(|file| suite.depends_on(file))
    }

    /// The lines with the suites that a choice has left out.
    fn left_out(&self) -> Option<String> {
        let left = SUITES.iter().filter(|suite| self.is_affected(suite) && !self.is_for_the_change(suite));
        match (&self.choice, self.slice, Vec::from_iter(left.map(|suite| suite.name)).join(", ")) {
            (Some(choice), ..) => Some(choice.left_out()),
            (_, Some(slice), _) => Some(slice.left_out()),
            (.., names) => (!names.is_empty()).then(|| format!("left out, though they use a changed file: {names}\n")),
        }
    }

    /// The rows of the table that are to run.
    fn suites(&self) -> Vec<&'static Suite> {
        let has_tier = |tier: Tier| match self {
            Self { quick: true, .. } => tier == Tier::Quick,
            Self { slice: Some(slice), .. } => tier == Tier::Full(*slice),
            Self { full: true, .. } => tier < Tier::All,
            Self { all: true, .. } => true,
            _ => tier <= Tier::Default,
        };
        let is_chosen = |suite: &&Suite| match (&self.suite, self.group()) {
            (Some(family), group) => suite.family() == family && group.is_none_or(|group| suite.group() == Some(group)),
            (None, _) if self.changed.is_some() => self.is_for_the_change(suite),
            (None, _) if let Some(choice) = &self.choice => choice.has(suite),
            (None, _) => has_tier(suite.tier),
        };
        let has_system = |suite: &&Suite| self.settings.system.is_none_or(|system| suite.has_system(system));
        SUITES.iter().filter(is_chosen).filter(has_system).collect()
    }

    /// NAME, if it is a group that has a row of its own.
    fn group(&self) -> Option<&str> {
        let mut rows = SUITES.iter().filter(|suite| Some(suite.family()) == self.suite.as_deref());
        self.name.as_deref().filter(|&name| rows.any(|suite| suite.group() == Some(name)))
    }

    fn is_whole(&self) -> bool {
        self.all || (self.suite.is_some() && !self.short)
    }

    fn trusts_records(&self) -> bool {
        !self.no_cache && std::env::var_os("CI").is_none_or(|value| value.is_empty() || value == "false")
    }

    /// The names of the lists of packages that the chosen suites need.
    pub fn packages(&self) -> Vec<&'static str> {
        let suites = match (&self.programs, &self.suite) {
            (Some(_), None) => SUITES.iter().filter(|suite| suite.name == "guest").collect(),
            _ => self.suites(),
        };
        let mut lists: Vec<_> = suites.iter().flat_map(|suite| suite.lists(self.is_whole())).collect();
        if self.settings.kernel == Some(Series::Debug) {
            lists.push("linux");
        }
        lists.sort_unstable();
        lists.dedup();
        lists
    }

    fn task<'a>(&'a self, builder: &Builder<'a>, suite: &'static Suite) -> Task<'a> {
        self.task_as(builder, suite, self.is_whole(), self.all || (self.is_whole() && suite.is_long()))
    }

    fn task_as<'a>(
        &'a self,
        builder: &Builder<'a>,
        suite: &'static Suite,
        is_whole: bool,
        is_thorough: bool,
    ) -> Task<'a> {
        let run = Run {
            builder: suite.builder(builder, is_thorough),
            settings: &self.settings,
            filter: self.name.as_deref().filter(|_| self.group().is_none()),
            short: if is_whole { &[] } else { suite.short },
            is_whole,
            is_thorough,
        };
        Task { suite, run }
    }
}

/// Runs the chosen suites and prints the count.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let (mut tally, start) = (Tally::default(), Instant::now());
    kernel_log::be_strict();
    if options.settings.accel == Accelerator::Kvm {
        kvm_probe::require(builder)?;
        kvm::choose();
    }
    if let Some(folder) = &options.programs {
        run_programs(builder, folder, options, &mut tally)?;
        return Ok(tally.conclude(options.only.as_deref()));
    }
    if let Some(choice) = &options.choice {
        println!("{choice}");
    }
    if options.suite.is_none() && options.suites().iter().any(|suite| suite.tier == Tier::Quick) {
        let root = builder.tree().root();
        paths::check(root, &SUITES, &mut tally);
        let name = format!("table: each line of {} belongs to a suite", ledger::FILE);
        tally.record(&name, Ledger::read(root).and_then(|ledger| ledger.check(&SUITES)));
    }
    let tasks = options.suites().into_iter().map(|suite| options.task(builder, suite)).collect();
    let open = schedule::open(tasks, options.trusts_records(), &mut tally)?;
    if options.suite.is_some() {
        open.iter().try_for_each(|suite| suite.run(false, &mut tally))?;
    } else {
        schedule::run_tier(&open, &mut tally)?;
        tally.end_suite("all, with builds", start.elapsed(), cpu_time::of_all());
    }
    if let Some(lines) = options.left_out() {
        print!("\n{lines}");
    }
    Ok(tally.conclude(options.name.as_deref()))
}

fn run_programs(builder: &Builder, folder: &Path, options: &Arguments, tally: &mut Tally) -> Result<()> {
    let filter = options.only.as_deref();
    if options.suite.is_none() {
        return modes::run(builder, folder, filter, tally);
    }
    // A user's own programs may depend on random addresses, so they get no shortcuts.
    let (builder, settings) = (builder.with_manager(Manager::Unoptimised), &options.settings);
    let run = Run { builder, settings, filter, short: &[], is_whole: true, is_thorough: true };
    module::Tests::each(&run, |tests| tests.folder(folder, tally))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Parser, ValueEnum};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn parse(line: &str) -> Arguments {
        Line::try_parse_from(["test"].into_iter().chain(line.split_whitespace())).unwrap().arguments
    }

    fn names(line: &str) -> Vec<&'static str> {
        parse(line).suites().iter().map(|suite| suite.name).collect()
    }

    #[test]
    fn the_default_tier_and_the_slices_run_each_suite_of_the_full_tier_once() {
        let slices = Slice::value_variants().iter().flat_map(|slice| names(&format!("--slice {}", slice.name())));
        assert_eq!(Vec::from_iter(names("").into_iter().chain(slices)), names("--full"));
        for family in ["lint", "host", "gossip", "kernel", "command-lines", "guest-small", "module", "site", "noise"] {
            assert!(names(family).iter().all(|name| names("--full").contains(name)), "{family}");
        }
        assert_eq!(names("--all").len(), SUITES.len());
    }

    #[test]
    fn a_change_runs_the_suites_that_check_it_and_names_those_that_use_it() {
        let after = |file: &str| Arguments { changed_files: vec![file.into()], ..parse("--changed") };
        let names = |file| Vec::from_iter(after(file).suites().iter().map(|suite| suite.name));
        assert_eq!(names("docs/noise.md"), ["host", "lint", "guides", "browser", "command-lines"]);
        let (module, port) = (names("linux-guest-patches/module/main.c"), names("linux-guest-patches/config"));
        assert!(
            module.contains(&"calls module") && module.contains(&"module threads") && !module.contains(&"guest-small")
        );
        assert!(port.contains(&"guest-small") && port.contains(&"noise") && !port.contains(&"calls module"));
        assert!(after("linux-guest-patches/config").left_out().unwrap().contains(" calls module,"));
        assert_eq!(parse("").left_out(), None);
    }

    #[test]
    fn a_slice_compiles_only_the_programs_that_its_suites_use() {
        let tree = mk_build::support::tree::Tree::at(Path::new("none"), Path::new("none"));
        for (line, is_debug, has_manager) in [
            ("", true, false),
            ("--slice module", true, false),
            ("--slice parallel-time", true, false),
            ("--slice figures", false, false),
        ] {
            let options = parse(line);
            for suite in options.suites() {
                let builder = options.task(&Builder::new(&tree), suite).run.builder;
                assert_eq!(
                    (builder.has_debug_tools(), builder.has_manager()),
                    (is_debug, has_manager),
                    "{}",
                    suite.name
                );
            }
        }
    }

    #[test]
    fn a_short_form_has_only_the_tests_of_its_names_and_a_stale_name_fails() {
        let tree = mk_build::support::tree::Tree::at(Path::new("none"), Path::new("none"));
        let suite = SUITES.iter().find(|suite| suite.name == "guard").unwrap();
        for (line, wants_vmx) in [("--slice machines", false), ("guard", true), ("guard --short VMX", true)] {
            let options = parse(line);
            let run = options.task(&Builder::new(&tree), suite).run;
            assert_eq!(run.wants("guard, VMX on Bochs"), wants_vmx, "{line}");
            assert_eq!(run.for_each_name(&mut Tally::default(), |_, _| Ok(())).is_ok(), wants_vmx, "{line}");
        }
    }

    #[test]
    fn a_name_chooses_a_group_or_filters_all_groups() {
        assert_eq!(names("module kernel"), ["module kernel"]);
        assert_eq!(names("module rseq"), names("module"));
        assert_eq!(names("kernel threads"), ["kernel"]);
    }

    #[test]
    fn one_option_chooses_the_setting_of_any_subject() {
        for subject in ["commands", "conformance"] {
            for system in ["boot-mode", "siblings", "whole-cores"] {
                assert_eq!(names(&format!("{subject} --system {system}")), [format!("{subject} {system}")]);
            }
        }
        assert_eq!(names("calls --system siblings"), ["calls module"]);
        assert_eq!(names("loads --system boot-mode"), ["loads"]);
        assert_eq!(names("--system boot-mode"), ["commands boot-mode"]);
        assert!(parse("module --system boot-mode").check().unwrap_err().to_string().contains("no tests of boot mode"));
    }

    #[test]
    fn a_run_installs_only_the_lists_of_its_suites() {
        assert_eq!(parse("module").packages(), ["compiler", "machine", "rust", "tools"]);
        assert!(!parse("").packages().contains(&"gossip") && !parse("--slice module").packages().contains(&"debian"));
        assert!(parse("site").packages().contains(&"debian") && parse("--full").packages().contains(&"qemu"));
        assert!(!parse("site --short").packages().contains(&"debian"));
        assert!(parse("module --kernel debug").packages().contains(&"linux"));
        for name in parse("--all").packages() {
            assert!(!mk_build::support::setup::list(name).is_empty());
        }
    }

    #[test]
    fn a_suite_lists_the_packages_of_its_builds() {
        use crate::harness::suite::Build::{DebugLinux, Qemu, SmallLinux, SmallServerLinux};
        let lists = [(Qemu, "qemu"), (SmallLinux, "linux"), (SmallServerLinux, "linux"), (DebugLinux, "linux")];
        for (build, list) in lists {
            for suite in SUITES.iter().filter(|suite| suite.builds.contains(&build)) {
                assert!(suite.lists(false).contains(&list), "{} lacks the list {list}", suite.name);
            }
        }
    }

    #[test]
    fn a_piece_of_the_last_tier_has_the_record_that_the_tier_looks_for() {
        let tree = mk_build::support::tree::Tree::at(Path::new("none"), Path::new("none"));
        for suite in SUITES.iter() {
            let identity = |line: &str| parse(line).task(&Builder::new(&tree), suite).run.identity().unwrap();
            assert_eq!(identity(&format!("--all {}", suite.name)), identity("--all"));
            assert_ne!(identity(&format!("--short {}", suite.name)), identity("--all"));
        }
    }

    #[test]
    fn the_usual_runs_are_recorded_and_only_a_thorough_one_as_whole() {
        let tree = mk_build::support::tree::Tree::at(Path::new("none"), Path::new("none"));
        let (builder, recorder) = (&Builder::new(&tree), parse("--record"));
        let suite = SUITES.iter().find(|suite| suite.name == "calls module").unwrap();
        for (line, expected) in [
            ("--all", Some(Form::Whole)),
            ("calls", Some(Form::Short)),
            ("--due --no-cache --listed-skips", Some(Form::Short)),
            ("calls --seed 2", None),
            ("calls futex", None),
        ] {
            let identity = parse(line).task(builder, suite).run.identity();
            let found = RECORDED_RUNS.into_iter().find(|&(is_whole, is_thorough, _)| {
                recorder.task_as(builder, suite, is_whole, is_thorough).run.identity() == identity
            });
            assert!(found.map(|(.., form)| form) == expected, "{line}");
        }
    }

    #[test]
    fn a_run_with_other_options_has_another_record() {
        let identity = |line| parse(line).settings.identity();
        assert_eq!(identity("module"), identity("module --seed 1 --no-cache"));
        for line in ["module --guarded", "module --kernel 6.1", "fuzz --seed 2", "smp --cores 8"] {
            assert_ne!(identity("module"), identity(line), "{line}");
        }
        assert!(!parse("--no-cache").trusts_records());
    }
}
