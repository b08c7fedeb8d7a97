//! `mk run`: compares the noise of several systems. Each boots on the same emulated machine and
//! runs the same program, and the same meter counts its instructions.

mod nodes;
mod plan;
mod storm;

use crate::reports::{describe, output_folder};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use fwq::host::Hardware;
use fwq::live::{self, Live};
use fwq::meter::Meter as Counts;
use fwq::ops::Operations;
use fwq::quantum::own_instructions;
use fwq::record::Recording;
use fwq::report::{Activity, Measure, Report, Run, System, Verdict};
use fwq::timeline::Timeline;
use mk_build::split::Split;
use mk_build::support::child::{Running, interrupted};
use mk_build::support::progress::{Step, duration};
use mk_build::{Builder, Flavor, Manager, Meter, Series};
use mk_emulator::failure::Failure;
use mk_emulator::job::VENDOR_BOOTS;
use mk_emulator::kernel_log;
use mk_emulator::kvm_probe;
use mk_emulator::names;
use mk_emulator::qemu::{self, Accelerator, Direct, Machine};
use mk_emulator::rig::{Metered, Rig};
use plan::{Mode, Plan, Single};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Greatest number of threads in all ranks of a run together.
const RANKS_MAX: usize = 256;

/// Time between two looks at the ranks while they run.
const LOOK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Disturbance {
    /// No other work beside the ranks
    Quiet,
    /// Administrators' and other people's work on the service core
    Storm,
    /// Three node managers (gossip-mgr) on the service core that gossip every 256 ms
    Gossip,
    /// One more thread of each rank, on the service core, that takes 16 KiB and gives them back every millisecond
    Free,
}

impl From<Disturbance> for Activity {
    fn from(disturbance: Disturbance) -> Self {
        match disturbance {
            Disturbance::Quiet => Self::Quiet,
            Disturbance::Storm => Self::Storm,
            Disturbance::Gossip => Self::Gossip,
            Disturbance::Free => Self::Free,
        }
    }
}

#[derive(clap::Args)]
#[command(after_help = "\
Prints a table and writes report.json and report.html. Exit status: 0 if the decoupled ranks met no stolen instruction and \
no kernel entry in any measured quantum, 1 if they did, 2 on any other error, 130 if interrupted. The systems of \
the stock kernel are measured first, and shown before the guest Linux is compiled. With --measure time the clock \
judges instead (docs/meter.md has the rules), and the systems are booted in turn for each mode and activity.

Examples:
  mk run                              the whole comparison
  mk run --quick                      1000 samples, StepSync, decoupled (both ways) against vendor Linux
  mk run --quick --systems vendor,vendor-decoupled      nothing that needs a build of Linux
  mk run --systems tacet-decoupled --samples 100000
  mk run --cores 5 --ranks 2 --threads 2
  mk run --nodes 1,2,4 --samples 500 --systems vendor,vendor-tuned,tacet-decoupled
  mk run --nodes 2 --shared-memory    steps without a message
  mk run --cores 5 --ranks 4 -- -m 2G
  mk run --quick --top                what each rank has met so far, while it runs
  mk run --quick --trace run.json     to be opened at ui.perfetto.dev
  mk run --accel kvm                  by the clock, where KVM can be used")]
pub struct Arguments {
    #[command(flatten)]
    split: Split,
    /// MPI ranks [default: as many as the compute cores are enough for]
    #[arg(long)]
    ranks: Option<u32>,
    /// Threads of each rank, each on a core of its own
    #[arg(long, default_value_t = 1)]
    threads: u32,
    /// Measured quanta of each rank [default: 10000 and --whole-storm; with --quick 1000]
    #[arg(long)]
    samples: Option<u32>,
    /// Under the storm measure more quanta, until each of its activities has run within them. For one node
    #[arg(long)]
    whole_storm: bool,
    /// Length of a quantum: 2^WORK turns of the loop of 66 instructions
    #[arg(long, default_value_t = 16)]
    work: u32,
    /// Quanta before the measured ones
    #[arg(long, default_value_t = 100)]
    warmup: u32,
    /// Modes of MPI-FWQ [default: step,start]
    #[arg(long, value_delimiter = ',')]
    modes: Vec<Mode>,
    /// Systems to compare [default: all]
    #[arg(long, value_delimiter = ',', value_parser = names::all())]
    systems: Vec<System>,
    /// Other work on the machine during the runs [default: quiet,storm]
    #[arg(long, value_delimiter = ',')]
    activity: Vec<Disturbance>,
    /// How QEMU executes
    #[arg(long, value_enum, default_value_t = Accelerator::Tcg)]
    accel: Accelerator,
    /// Unit in which the time taken from a rank is measured [default: instructions with tcg, time
    /// with kvm]
    #[arg(long, value_enum)]
    measure: Option<Measure>,
    /// Show the noise that each rank has met so far while it runs
    #[arg(long)]
    top: bool,
    /// Write all quanta, and what Linux's events tell of the ranks' cores, to a file for ui.perfetto.dev. On systems other than decoupled
    /// Tacet the events themselves cost the ranks instructions
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Folder for the report [default: out/run-DATE in the checkout; without one, in the current folder]
    #[arg(long)]
    out: Option<PathBuf>,
    /// 1000 samples, StepSync, decoupled (both ways) against vendor Linux
    #[arg(long)]
    quick: bool,
    /// Memory of each emulated machine
    #[arg(long, default_value = "1G")]
    memory: String,
    /// Over how many machines with one network the ranks are spread, each of which has --ranks of them; several numbers are
    /// measured one after the other
    #[arg(long, value_delimiter = ',', value_name = "N,...", default_value = "1")]
    nodes: Vec<u32>,
    /// The machines have common memory, where libftcoll has the barriers: steps without a message
    #[arg(long)]
    shared_memory: bool,
    /// Debian's kernel with the module runs under the guard, as after `tacet on --guarded`
    #[arg(long)]
    guarded: bool,
    /// For the systems whose names begin with "vendor": Debian's 6.1, 6.12 or 7.3, debug, or the directory of a built kernel
    #[arg(long, value_name = "SERIES", default_value = Series::default().number())]
    kernel: Series,
    /// Boot mode gets the guest Linux that users install, which takes far longer to build than the small one. Implied by
    /// --nodes, --trace, --measure time, --activity gossip and arguments for QEMU
    #[arg(long)]
    full_linux: bool,
    /// Passed to QEMU unchanged
    #[arg(last = true)]
    qemu: Vec<String>,
}

/// The given values, or the default if there are none.
pub fn or<T: Clone>(given: &[T], default: &[T]) -> Vec<T> {
    if given.is_empty() { default.to_vec() } else { given.to_vec() }
}

impl Arguments {
    fn plan(&self) -> Result<Plan> {
        let disturbances = or(&self.activity, &[Disturbance::Quiet, Disturbance::Storm]);
        let plan = Plan {
            split: self.split,
            ranks: self.ranks.unwrap_or(self.split.compute().len() as u32 / self.threads.max(1)),
            threads: self.threads,
            samples: self.samples.unwrap_or(if self.quick { 1000 } else { 10_000 }),
            storm_seconds: (self.whole_storm || self.samples.is_none() && !self.quick && self.nodes == [1])
                .then_some(storm::SECONDS),
            work: self.work,
            warmup: self.warmup,
            modes: or(&self.modes, if self.quick { &[Mode::Step] } else { &[Mode::Step, Mode::Start] }),
            activities: disturbances.into_iter().map(Activity::from).collect(),
            events: self.trace.is_some(),
            shared_memory: self.shared_memory,
            guarded: self.guarded,
        };
        plan.check()?;
        if self.whole_storm && self.nodes != [1] {
            bail!("--whole-storm is for one node: leave out --nodes");
        }
        if self.systems.contains(&System::VendorSiblings) && !self.allows_siblings() {
            bail!(
                "--systems vendor-siblings is measured on one node, by the meter, and without --trace or --activity free"
            );
        }
        if self.shared_memory && self.nodes == [1] {
            bail!("--shared-memory is for ranks on several machines: --nodes 2");
        }
        for &nodes in &self.nodes {
            let ranks = nodes as usize * plan.all_threads();
            if nodes == 0 || ranks > RANKS_MAX {
                bail!(
                    "--nodes {nodes}: 1 to {}; the meter tells {RANKS_MAX} threads apart",
                    RANKS_MAX / plan.all_threads()
                );
            }
        }
        if self.nodes.iter().any(|nodes| *nodes > 1)
            && (self.top || self.trace.is_some() || self.measure() == Measure::Time)
        {
            bail!(
                "--nodes: over several machines there is only what the noise meter counts; not --top, --trace or --measure time"
            );
        }
        if self.accel == Accelerator::Kvm && self.measure == Some(Measure::Instructions) {
            bail!(
                "--measure instructions: the noise meter counts them with --accel tcg only; with kvm time is the measure"
            );
        }
        if self.guarded && (self.accel == Accelerator::Kvm || !self.systems().contains(&System::VendorDecoupled)) {
            bail!("--guarded is for the system vendor-decoupled, and the guard does not start under KVM");
        }
        if self.systems.contains(&System::VendorPartition) && !self.allows_partition() {
            bail!("--systems vendor-partition is measured on one node, and without --activity free");
        }
        if self.top && self.measure() == Measure::Time {
            bail!("--top shows what the noise meter counts, and --measure time runs without it");
        }
        Ok(plan)
    }

    fn measure(&self) -> Measure {
        let default = if self.accel == Accelerator::Kvm { Measure::Time } else { Measure::Instructions };
        self.measure.unwrap_or(default)
    }

    fn systems(&self) -> Vec<System> {
        let all = [
            System::Bare,
            System::Vendor,
            System::VendorPartition,
            System::VendorTuned,
            System::VendorDecoupled,
            System::VendorSiblings,
            System::TacetStd,
            System::TacetDecoupled,
        ];
        let quick = [System::Vendor, System::VendorDecoupled, System::TacetDecoupled];
        let default: &[System] = if self.quick { &quick } else { &all };
        let possible = |system: &System| match system {
            System::VendorPartition => self.allows_partition(),
            System::VendorSiblings => self.allows_siblings(),
            _ => true,
        };
        or(&self.systems, default).into_iter().filter(possible).collect()
    }

    /// The small guest Linux has only the devices and features for metered runs on one node.
    fn needs_full_linux(&self) -> bool {
        self.full_linux
            || self.nodes != [1]
            || self.trace.is_some()
            || self.measure() == Measure::Time
            || self.activity.contains(&Disturbance::Gossip)
            || !self.qemu.is_empty()
    }

    /// This system has its own numbers of CPUs, and the clock would see the host's siblings instead of its own.
    fn allows_siblings(&self) -> bool {
        self.allows_partition() && self.trace.is_none() && self.measure() == Measure::Instructions
    }

    /// A partition holds whole processes, so a rank's freeing thread could not run on a service core.
    fn allows_partition(&self) -> bool {
        self.nodes == [1] && !self.activity.contains(&Disturbance::Free)
    }
}

/// Checks the options, so that a mistake is reported before anything is installed or compiled.
pub fn check(options: &Arguments) -> Result<()> {
    options.plan().map(drop)
}

/// Whether a Linux is to be built from its sources.
pub fn compiles_linux(options: &Arguments) -> bool {
    let is_guest = |system: &System| matches!(system, System::TacetStd | System::TacetDecoupled);
    options.kernel == Series::Debug || options.systems().iter().any(is_guest)
}

/// Measures, prints a table, writes the report, and returns the verdict as exit status.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let (builder, plan) = (&builder.with_series(options.kernel), options.plan()?);
    let systems = options.systems();
    let out = output_folder(builder.tree(), options.out.as_deref(), "run")?;
    if options.accel == Accelerator::Kvm
        && let Err(reason) = kvm_probe::time(builder)?
    {
        bail!("--accel kvm: {reason}; --accel tcg needs no KVM, and counts instructions instead of time");
    }
    let timeline = options.trace.as_deref().map(Timeline::create).transpose()?;
    let accelerator = match options.nodes[..] {
        [1] => options.accel,
        _ if qemu::meters_one_thread()? => Accelerator::TcgOwnTime,
        _ => Accelerator::Tcg,
    };
    let machine = Machine { accelerator, ..Machine::new(plan.split.cores, &options.memory).with(&options.qemu) };
    let mut report = Report::new(describe(builder, &machine)?);
    report.machine.measure = options.measure();
    let is_guest = |system: &System| matches!(system, System::TacetStd | System::TacetDecoupled);
    let has_port = systems.iter().any(is_guest);
    // The packages bring the full kernel ready-built.
    let (flavor, configuration) = match options.needs_full_linux() || builder.tree().built("linux").is_some() {
        true => (Flavor::Full, "the full configuration"),
        false => (Flavor::Small, "the small configuration; --full-linux measures the one that users install"),
    };
    if has_port {
        report.machine.notes.push(format!("Boot mode's guest Linux has {configuration}."));
    }
    let builder =
        &builder.with_manager(Manager::if_needed(options.nodes != [1] || plan.needs_manager())).with_flavor(flavor);
    let started = Instant::now();
    if options.nodes != [1] && accelerator == Accelerator::Tcg {
        report.machine.notes.push(format!(
            "With QEMU {} the nodes' clocks are the host's: the more nodes share it, the more ticks meet an instruction. QEMU 7.2 can do better.",
            report.machine.qemu
        ));
    } else if options.nodes != [1] && systems.contains(&System::VendorTuned) {
        let note = "The nodes' clocks go by their own instructions; those of tuned vendor Linux are the host's, as QEMU does not bear the other there.";
        report.machine.notes.push(note.into());
    }
    if plan.guarded {
        report.machine.notes.push("Debian's kernel with the module has run under the guard.".into());
    }
    report.operations = operations(&builder.cache().root_file(OPERATIONS));
    let mut results = Results { report, timeline };
    // By the clock all systems take turns, so all are built first.
    let (later, first): (Vec<System>, Vec<System>) =
        systems.iter().partition(|system| is_guest(system) && options.measure() == Measure::Instructions);
    let ended = try_all(&[&first, &later], |group| {
        if group.is_empty() {
            return Ok(());
        }
        if !results.report.runs.is_empty() {
            println!("{}\nreport: {}/report.html   Boot mode follows.", results.report.table(), out.display());
        }
        let bench = Bench::prepare(builder, machine.clone(), group, options.measure(), options.top)?;
        try_all(&boots(&plan, group, bench.measure), |(plan, system)| {
            match &options.nodes[..] {
                [1] => bench.system(builder, plan, *system, &out, &mut results)?,
                counts => counts
                    .iter()
                    .try_for_each(|nodes| nodes::system(&bench, builder, plan, *system, *nodes, &out, &mut results))?,
            }
            write_interim(&results.report, &out)
        })
    });
    let Results { mut report, timeline } = results;
    if let Err(error) = &ended {
        report.machine.notes.push(format!("incomplete: {error:#}"));
    }
    if let (Some(timeline), Some(path)) = (timeline, &options.trace) {
        timeline.finish()?;
        println!("trace: {}   open it at ui.perfetto.dev", path.display());
    }
    if !report.runs.is_empty() {
        report.write(&out)?;
        println!("{}", report.table());
        println!("report: {}/report.html   measured in {}", out.display(), duration(started.elapsed().as_secs_f64()));
    }
    ended?;
    let verdict = report.verdict();
    for warning in &verdict.warnings {
        println!("note: {warning}");
    }
    if !systems.iter().any(|system| system.decouples()) {
        println!("no verdict: the decoupled system was not measured");
        return Ok(ExitCode::SUCCESS);
    }
    tell(&report, &verdict);
    Ok(if verdict.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

fn boots(plan: &Plan, systems: &[System], measure: Measure) -> Vec<(Plan, System)> {
    match measure {
        Measure::Instructions => systems.iter().map(|system| (plan.clone(), *system)).collect(),
        // The systems take turns, so that a host that is busy for a while slows all of them. The
        // floor knows no activity.
        Measure::Time => {
            let all = plan.parts().flat_map(|part| systems.iter().map(move |system| (part.clone(), *system)));
            all.filter(|(part, system)| *system != System::Bare || part.activities[0] == plan.activities[0]).collect()
        }
    }
}

/// Goes on after a failure, so that one system does not cost the others. The error names all failures.
fn try_all<T>(items: &[T], mut each: impl FnMut(&T) -> Result<()>) -> Result<()> {
    let mut failures = Vec::new();
    for item in items {
        match each(item) {
            Ok(()) => {}
            Err(error) if interrupted() => return Err(error),
            Err(error) => {
                let failure = format!("{error:#}");
                eprintln!("mk: FAILED, details at the end: {}", failure.lines().next().unwrap_or_default());
                failures.push(failure);
            }
        }
    }
    if failures.is_empty() { Ok(()) } else { bail!("{}", failures.join("\n")) }
}

/// Saves the finished systems, which then outlive a failed build or a killed mk.
fn write_interim(report: &Report, out: &Path) -> Result<()> {
    if report.runs.is_empty() {
        return Ok(());
    }
    let mut report = report.clone();
    report.machine.notes.push("incomplete: this report was written while the measurement went on".into());
    Ok(report.write(out)?)
}

fn tell(report: &Report, verdict: &Verdict) {
    for failure in &verdict.failures {
        println!("FAILED: {failure}");
    }
    if verdict.failures.is_empty() {
        println!("{}", verdict.sentence(report));
    }
}

/// The file in the cache with the figures of `mk bench linux` for the report.
pub const OPERATIONS: &str = "operations.json";

/// `None` if the figures were not measured yet, or if another version of mk wrote them in another
/// form.
fn operations(path: &Path) -> Option<Operations> {
    serde_json::from_str(&fs::read_to_string(path).ok()?).ok()
}

/// The results of the runs so far.
struct Results {
    report: Report,
    timeline: Option<Timeline>,
}

impl Results {
    /// Adds a run, with what Linux's events tell of it.
    fn add(&mut self, run: Run, recording: &Recording, counts: Option<&Counts>, events: &str) -> Result<()> {
        if let Some(timeline) = &mut self.timeline {
            let title = format!("{}, {}, {}", run.system.title(), run.mode.title(), run.activity.title());
            timeline.add(&title, recording, counts, events)?;
        }
        self.report.push(run);
        Ok(())
    }
}

/// The built parts and settings of a measurement.
struct Bench<'a> {
    machine: Machine,
    measure: Measure,
    /// Whether the ranks are shown while they run.
    top: bool,
    meter: Meter,
    rig: Rig<'a>,
}

impl<'a> Bench<'a> {
    fn prepare(
        builder: &Builder<'a>,
        machine: Machine,
        systems: &[System],
        measure: Measure,
        top: bool,
    ) -> Result<Self> {
        Ok(Self { machine, measure, top, meter: builder.meter()?, rig: Rig::metered(builder, systems, &[])? })
    }

    /// Measures one system in all planned modes and activities.
    fn system(&self, builder: &Builder, plan: &Plan, system: System, out: &Path, results: &mut Results) -> Result<()> {
        let mut raw = out.join("raw").join(format!("{system:?}").to_lowercase());
        if self.measure == Measure::Time {
            raw = raw.join(format!("{}-{}", plan.modes[0].name(), plan.activities[0].title()));
        }
        fs::create_dir_all(&raw)?;
        let boot = |plan: &Plan, raw: &Path, results: &mut Results| {
            storm::until_whole(plan, |plan| self.boot(builder, plan, system, raw, results))
        };
        match system {
            System::Bare => self.floor(builder, plan, &raw, results),
            System::TacetStd | System::TacetDecoupled => boot(plan, &raw, results),
            _ => boot_vendor(plan, system, &raw, results, boot),
        }
    }

    /// The bare-metal floor: one boot for each mode.
    fn floor(&self, builder: &Builder, plan: &Plan, raw: &Path, results: &mut Results) -> Result<()> {
        for mode in &plan.modes {
            let mut step = Step::begin(builder.cache(), &format!("bare metal, {}", mode.name()), plan.samples / 500)?;
            let started = Instant::now();
            let serial = raw.join(format!("{}.log", mode.name()));
            let counts = raw.join(format!("{}.csv", mode.name()));
            let live = raw.join("live");
            let Plan { samples, work, warmup, .. } = plan;
            let words = &format!("mode={} samples={samples} work={work} warmup={warmup} run=0", mode.name());
            let files = [("out", counts.as_path()), ("live", &live)];
            let meter = (self.measure == Measure::Instructions).then_some((self.meter.plugin.as_path(), &files[..]));
            let mut command =
                self.machine.direct(&Direct { kernel: &self.meter.bare, archive: None, words, meter }, &serial);
            let host = Hardware::of_all_cores();
            let running = Running::start(&mut command, "QEMU")?;
            let status = running.wait_unless(stalled(&live, timeout(plan, 1)), || step.tell(None, ""))?;
            match status.map(|status| status.code()) {
                Some(Some(1)) => {}
                Some(code) => {
                    bail!("the bare-metal floor ended with QEMU status {code:?}; its log is {}", serial.display())
                }
                None => bail!("the bare-metal floor did not end; its log is {}", serial.display()),
            }
            let recording = fwq::bare::read(&serial)?;
            if recording.ranks.iter().any(|rank| rank.summary.min == 0) {
                bail!("the bare-metal floor has lost samples; give the machine more --memory");
            }
            let meter = self.counts(&counts)?;
            let mut run = Run::merge(System::Bare, Activity::Quiet, &recording, meter.as_ref(), Vec::new())?;
            run.wall_s = started.elapsed().as_secs_f64();
            run.host = Hardware::of_all_cores().since(&host);
            results.add(run, &recording, meter.as_ref(), "")?;
            step.done();
        }
        Ok(())
    }

    /// Reads the meter's counts. `None` without a meter.
    fn counts(&self, path: &Path) -> Result<Option<Counts>> {
        let metered = self.measure == Measure::Instructions;
        Ok(metered.then(|| Counts::read(path)).transpose()?)
    }

    /// One boot of one system with all its runs.
    fn boot(&self, builder: &Builder, plan: &Plan, system: System, raw: &Path, results: &mut Results) -> Result<()> {
        let singles = plan.singles();
        let name = format!("{}, {} × {} samples", system.title(), singles.len(), plan.samples);
        let mut step = Step::begin(builder.cache(), &name, 15 + singles.len() as u32 * plan.samples / 300)?;
        let (counts, live) = (raw.join("meter.csv"), raw.join("live"));
        let files: &[(&str, &Path)] = &[("out", &counts), ("live", &live)];
        let arguments = plan.kernel_arguments(system);
        let mut script = vec![("job.sh".to_owned(), plan.script(system).into_bytes())];
        let mut machine = self.machine.clone();
        if system == System::VendorSiblings {
            script.push(("decouple.ko".to_owned(), fs::read(builder.module()?)?));
            machine.extra.extend(["-smp".to_owned(), format!("cores={},threads=2", machine.cores)]);
            machine.cores *= 2;
        }
        let start = Metered {
            system,
            split: &plan.split,
            machine: &machine,
            arguments: &arguments,
            words: "",
            files: &script,
            meter: (self.measure == Measure::Instructions).then_some(files),
            timeout: timeout(plan, singles.len()),
        };
        let mut now = String::from("boot");
        let mut begun: Vec<Instant> = Vec::new();
        let mut seen = (Instant::now(), Vec::new());
        let host = Hardware::of_all_cores();
        let outcome = self.rig.meter(&start, |line| {
            if let Some(what) = line.and_then(|line| line.strip_prefix("tacet-run: ")) {
                now = what.to_owned();
                begun.push(Instant::now());
            }
            if self.top && seen.0.elapsed() >= LOOK {
                let now = Live::read(&live);
                if !now.is_empty() {
                    step.show_below(&live::table(&now, &seen.1, own_instructions(1 << plan.work)));
                }
                seen = (Instant::now(), now);
            }
            // A run that has begun counts as half done; the boot is a small part of the whole.
            let fraction = (begun.len() as f64 - 0.5).max(0.0) / singles.len() as f64;
            step.tell(Some(fraction), &now);
        })?;
        let ended = Instant::now();
        fs::write(raw.join("console"), &outcome.console)?;
        fs::write(raw.join("log"), &outcome.log)?;
        copy_results(&outcome.results(), raw)?;
        outcome.expect_success(system.title())?;
        kernel_log::check(&outcome, system.title())?;
        let host = Hardware::of_all_cores().since(&host);
        let meter = self.counts(&counts)?;
        // A boot that is repeated must have added no run.
        let read = |single: &Single| {
            let recording = Recording::read(&raw.join(format!("run-{}.json", single.id)))?;
            let is_storm = single.activity == Activity::Storm;
            let storm = is_storm.then(|| storm::within_quanta(plan, raw, single.id, &recording)).transpose()?;
            Ok((recording, storm.unwrap_or_default()))
        };
        let recorded = singles.iter().map(read).collect::<Result<Vec<_>>>()?;
        for (position, (single, (recording, storm))) in singles.iter().zip(recorded).enumerate() {
            let mut run = Run::merge(system, single.activity, &recording, meter.as_ref(), storm)?;
            run.host = host;
            let end = begun.get(position + 1).copied().unwrap_or(ended);
            run.wall_s = begun.get(position).map_or(0.0, |start| (end - *start).as_secs_f64());
            let events = raw.join(format!("events-{}", single.id));
            let events = if plan.events { fs::read(events)? } else { Vec::new() };
            results.add(run, &recording, meter.as_ref(), &String::from_utf8_lossy(&events))?;
        }
        step.done();
        Ok(())
    }
}

/// A boot for each activity by `boot`. QEMU sometimes runs a stale translation of code
/// that the kernel patches while another CPU translates it, and the kernel panics or stands still.
/// In the storm, tracing, kprobes and modules patch vendor Linux in this way. Such a boot is
/// repeated, up to [`VENDOR_BOOTS`] boots in all, and the report mentions it.
fn boot_vendor(
    plan: &Plan,
    system: System,
    raw: &Path,
    results: &mut Results,
    boot: impl Fn(&Plan, &Path, &mut Results) -> Result<()>,
) -> Result<()> {
    for activity in &plan.activities {
        let part = Plan { activities: vec![*activity], ..plan.clone() };
        let raw = raw.join(activity.title());
        for attempt in 1..=VENDOR_BOOTS {
            fs::create_dir_all(&raw)?;
            let Err(error) = boot(&part, &raw, results) else { break };
            let Some(what) = Failure::of_qemu(system, &error).filter(|_| !interrupted()) else { return Err(error) };
            // The next boot would write over the console of this one.
            let kept = raw.with_file_name(format!("{}-failed-{attempt}", activity.title()));
            if kept.exists() {
                fs::remove_dir_all(&kept)?;
            }
            fs::rename(&raw, &kept)?;
            let place = format!("{}, {}", system.title(), activity.title());
            if attempt == VENDOR_BOOTS {
                bail!("{place}: not measured: in each of {attempt} boots {what}; see {}", kept.display());
            }
            let note = format!("{place}: under QEMU {what}, booted again");
            eprintln!("mk: {note}; its files are in {}", kept.display());
            results.report.machine.notes.push(note);
        }
    }
    Ok(())
}

/// A check that turns true when `limit` has passed since now, and since the last quantum in the meter's file `live`.
fn stalled(live: &Path, limit: Duration) -> impl Fn() -> bool {
    let started = Instant::now();
    move || started.elapsed() > limit && !live::has_advanced(live, limit)
}

/// The time that a boot may take without visible progress. It is enough for the whole boot, because only the meter
/// shows progress.
fn timeout(plan: &Plan, runs: usize) -> Duration {
    let quantum = 2f64.powi(plan.work as i32) * 66.0 / 2e9;
    let run = f64::from(plan.samples + plan.warmup) * plan.all_threads() as f64 * (quantum * 40.0 + 0.01);
    let storm = 10.0 * f64::from(plan.storm_seconds.unwrap_or(0));
    Duration::from_secs_f64(240.0 + runs as f64 * (120.0 + run + storm))
}

fn copy_results(from: &Path, to: &Path) -> Result<()> {
    for name in mk_build::support::cache::sorted_names(from)? {
        let (source, target) = (from.join(&name), to.join(&name));
        if source.is_dir() {
            fs::create_dir_all(&target)?;
            copy_results(&source, &target)?;
        } else {
            fs::copy(&source, &target).with_context(|| format!("cannot write {}", target.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    #[test]
    fn the_full_guest_linux_is_built_only_for_options_that_need_it() {
        let needs_it = |line: &str| {
            let command = Arguments::augment_args(clap::Command::new("run").no_binary_name(true));
            let matches = command.try_get_matches_from(line.split_whitespace()).unwrap();
            Arguments::from_arg_matches(&matches).unwrap().needs_full_linux()
        };
        assert!(!["", "--quick", "--systems tacet-decoupled"].into_iter().any(needs_it));
        let full = ["--full-linux", "--nodes 2", "--trace t", "--accel kvm", "--activity gossip", "-- -device e1000"];
        assert!(full.into_iter().all(needs_it));
    }

    #[test]
    fn an_activity_whose_every_boot_has_failed_is_an_error() {
        let (raw, mut boots) = (tempfile::tempdir().unwrap(), std::cell::Cell::new(0));
        let mut results = Results { report: Report::default(), timeline: None };
        let boot = |plan: &Plan, _: &Path, _: &mut Results| match plan.activities[..] {
            [Activity::Storm] => {
                Err(anyhow::anyhow!("boot {}", boots.replace(boots.get() + 1)).context(Failure::StaleCode))
            }
            _ => Ok(()),
        };
        let error =
            boot_vendor(&plan::tests::plan(), System::VendorDecoupled, raw.path(), &mut results, boot).unwrap_err();
        assert!(error.to_string().contains("storm: not measured") && *boots.get_mut() == VENDOR_BOOTS, "{error}");
    }

    #[test]
    fn the_systems_after_a_failed_one_are_measured_and_all_failures_are_told() {
        let mut finished = Vec::new();
        let ended = try_all(&[1, 2, 3, 4], |system| {
            anyhow::ensure!(system % 2 == 0, "{system} failed");
            finished.push(*system);
            Ok(())
        });
        assert_eq!((finished, ended.unwrap_err().to_string()), (vec![2, 4], "1 failed\n3 failed".into()));
    }
}
