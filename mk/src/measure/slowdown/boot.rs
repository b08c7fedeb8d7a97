//! Builds the parts of the machines, and measures one boot.

use super::plan::{Boot, Load, Pass};
use super::row::{Evidence, Row};
use crate::build::{self, Builder, Flavor, Kernel, Vendor};
use crate::machine::job::JobFile;
use crate::machine::kernel_log;
use crate::machine::parallel::{self, Ended, LONG_PAUSE_NS, Launch};
use crate::machine::qemu;
use crate::machine::split::Service;
use crate::machine::system_table::System;
use crate::support::progress::Step;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use fwq::record::Recording;
use fwq::report::StormItem;
use std::path::{Path, PathBuf};
use std::process::Command;

const GUEST: &str = "mk/fwq-guest";
/// The operations of mk/fwq-guest/loads.sh.
const OF_DAEMONS: [&str; 4] = ["scrape", "health-check", "log-message", "cron-job"];

/// All that the boots need, built.
pub struct Parts<'a> {
    /// Its cache keeps the parts from being removed.
    builder: Builder<'a>,
    image: PathBuf,
    stock: Vendor,
    boot_mode: Option<(Kernel, PathBuf)>,
    /// The files of all boots. A boot has no file for another system, so that its figures do not depend on the others.
    files: Vec<JobFile>,
    module: Option<JobFile>,
    wake_ns: u32,
}

fn guest_files(builder: &Builder) -> Result<Vec<JobFile>> {
    let (sources, folder) = (builder.tree().root().join(GUEST), tempfile::tempdir()?);
    let mut step = Step::begin(builder.cache(), "the loads", 2)?;
    let mut files = vec![("daemons.tar".to_owned(), fs::read(builder.load(build::Load::Daemons)?)?)];
    for name in ["confine.sh", "loads.sh"] {
        files.push((name.to_owned(), fs::read(sources.join(name))?));
    }
    for (name, options) in [
        ("control", "control.c"),
        ("rest.so", "-shared -fPIC rest.c"),
        ("busy", "-z noexecstack busy.c ../../fwq/asm/quantum.s"),
    ] {
        let mut command = Command::new("gcc");
        // The symbols would have the name of one of gcc's temporary files, so that no two builds would be the same.
        command.args(["-O2", "-Wall", "-s"]).args(options.split(' ')).arg("-o").arg(folder.path().join(name));
        step.run(command.current_dir(&sources), "gcc")?;
        files.push((name.to_owned(), fs::read(folder.path().join(name))?));
    }
    step.done();
    Ok(files)
}

impl<'a> Parts<'a> {
    /// The builds run side by side, because each leaves a core idle at times.
    pub fn build(builder: &Builder<'a>, systems: &[System]) -> Result<Self> {
        let builder = builder.with_flavor(Flavor::Small);
        let wants_module = systems.iter().any(|system| system.row().tacet_on.is_some());
        let wants_boot_mode = systems.iter().any(|system| system.is_boot_mode());
        let (emulator, image, module, files) = std::thread::scope(|scope| {
            let emulator = scope.spawn(|| builder.broadcast_qemu());
            let image = scope.spawn(|| builder.vendor_image_with(&[]));
            let files = guest_files(&builder);
            let module = wants_module.then(|| builder.module()).transpose();
            let [emulator, image] = [emulator, image].map(|build| build.join().expect("a build does not panic"));
            (emulator, image, module, files)
        });
        let (_, image, files) = (emulator?, image?, files?);
        let module = module?.map(fs::read).transpose()?.map(|module| ("decouple.ko".to_owned(), module));
        let boot_mode = wants_boot_mode.then(|| builder.tacet_archive()).transpose()?;
        Ok(Self { image, stock: builder.vendor()?, boot_mode, files, module, wake_ns: parallel::WAKE_NS, builder })
    }

    /// The same parts, whose boots have this price of a wake.
    pub fn with_wake_ns(self, wake_ns: u32) -> Self {
        Self { wake_ns, ..self }
    }

    /// Returns a row for each pass. The console and the ranks' recordings stay in `raw`.
    pub fn measure(&self, boot: &Boot, raw: &Path) -> Result<Vec<Row>> {
        self.run(boot, "job.sh", raw)?;
        let passes = boot.passes.iter().enumerate();
        passes.map(|(run, pass)| read_pass(boot, pass, run, raw).context(pass.load.title())).collect()
    }

    /// Runs `tacet noise` beside the daemons, in the place of the boot's passes. Returns the text of its report.json.
    pub fn advise(&self, boot: &Boot) -> Result<String> {
        let raw = tempfile::tempdir()?;
        self.run(boot, "advice.sh", raw.path())?;
        Ok(fs::read_to_string(raw.path().join("report.json"))?)
    }

    /// Boots with a script of [`GUEST`], and copies its results to `raw`.
    fn run(&self, boot: &Boot, script: &str, raw: &Path) -> Result<()> {
        fs::create_dir_all(raw)?;
        let script = fs::read_to_string(self.builder.tree().root().join(GUEST).join(script))?;
        let own = [("job.sh", script), ("settings", boot.settings()), ("rankfile", boot.rankfile())];
        let mut files =
            [self.files.clone(), own.map(|(name, text)| (name.to_owned(), text.into_bytes())).into()].concat();
        files.extend(boot.system.row().tacet_on.and(self.module.clone()));
        let arguments = boot.system.kernel_arguments(boot.ranks);
        let system = match &self.boot_mode {
            Some((kernel, archive)) if boot.system.is_boot_mode() => {
                let service = Service::first(if boot.system.decouples() { 1 } else { boot.cores() });
                qemu::System::Tacet { kernel, archive, service }
            }
            _ => qemu::System::Vendor { kernel: &self.stock, arguments: &arguments },
        };
        let seconds = boot.passes.iter().map(|pass| pass.seconds).sum::<u64>();
        let launch = Launch {
            title: &boot.title(),
            machine: &parallel::machine(boot.cores(), boot.threads(), boot.ranks, boot.seed),
            system,
            image: &self.image,
            files: &files,
            // All other CPUs spin while one goes offline. The job sets the true price before it measures.
            pause_ns: LONG_PAUSE_NS,
            wake_ns: self.wake_ns,
            guess_seconds: 30 + 2 * boot.ranks + (4 + boot.ranks) * seconds as u32,
        };
        let Ended { outcome, quanta, progress } = launch.run(&self.builder)?;
        fs::write(raw.join("causes"), quanta)?;
        fs::write(raw.join("console"), &outcome.console)?;
        for file in fs::read_dir(outcome.results())?.flatten() {
            fs::copy(file.path(), raw.join(file.file_name()))?;
        }
        outcome.expect_success(&progress)?;
        kernel_log::check(&outcome, &boot.title())
    }
}

/// A rank in another place would give a figure of another system.
fn check_places(boot: &Boot, recording: &Recording) -> Result<()> {
    for rank in &recording.ranks {
        let (place, wanted) = (&rank.placement, boot.core_of(rank.rank.into()));
        let cpu = if boot.system.decouples() { place.decoupled_core } else { place.cpu.map(|cpu| cpu as u32) };
        let core = cpu.map(|cpu| cpu / boot.threads());
        ensure!(core == Some(wanted), "rank {} was not on core {wanted}, or not decoupled: {place:?}", rank.rank);
    }
    Ok(())
}

fn read_pass(boot: &Boot, pass: &Pass, run: usize, raw: &Path) -> Result<Row> {
    let recording = Recording::read(&raw.join(format!("{run}.json")))?;
    check_places(boot, &recording)?;
    let expected = match pass.load {
        Load::Daemons | Load::SecondJob => OF_DAEMONS.map(String::from).into(),
        Load::Storm => {
            let items: Vec<StormItem> =
                serde_json::from_str(&fs::read_to_string(raw.join(format!("storm-{run}.json")))?)?;
            // The note of an activity says that the kernel lacks its facility, or that the activity has failed.
            items
                .into_iter()
                .filter(|item| item.note.is_empty() || item.note.starts_with("ended"))
                .map(|item| item.name)
                .collect()
        }
        Load::Busy | Load::Quiet => Vec::new(),
    };
    let speeds = match pass.load.other_programs() {
        0 => String::new(),
        _ => fs::read_to_string(raw.join(format!("speeds-{run}")))?,
    };
    let begin = recording.monotonic_ns as f64 / 1e9;
    let evidence = Evidence {
        run,
        log: &fs::read_to_string(raw.join("causes"))?,
        operations: &fs::read_to_string(raw.join("operations"))?,
        window: (begin, begin + recording.wall_s()),
        expected,
        speeds: speeds.lines().map(str::parse).collect::<Result<_, _>>()?,
        job_ns: recording.ranks.iter().map(|rank| rank.end).max().unwrap_or(0),
        quanta_ns: recording.ranks.into_iter().map(|rank| rank.ticks).collect(),
    };
    Row::new(boot, pass, &evidence)
}
