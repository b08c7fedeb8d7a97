//! `tacet on`.

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::arguments::On;
use crate::host::{Host, Loaded};
use crate::lock::Lock;
use crate::log::{self, Log};
use crate::stage::Stage;
use crate::{changes, driver, judge, off, probation, probe, programs};

/// Returns the text for the user.
pub fn run(options: &On) -> Result<String> {
    let lock = Lock::take()?;
    if let Some(loaded) = driver::state() {
        ensure!(!changes::are_unfinished(), judge::CUT_SHORT);
        ensure!(options.if_needed, "it is on already: cores {}", loaded.cores);
        let survey = decouple::Device::own_survey();
        if !judge::is_as_wanted(&loaded, options, |cpu| survey.as_ref().map_or(cpu, |survey| survey.linux_cpu(cpu))) {
            eprintln!("tacet: warning: it is on already, but with other options: tacet off lets these options apply");
        }
        return Ok(summary(&loaded));
    }
    if let Some(file) = &options.module {
        std::fs::File::open(file).with_context(|| format!("--module: cannot read {}", file.display()))?;
    }
    let host = probe::host(options.module.as_deref());
    if let Some(obstacle) = judge::obstacles(&host).first() {
        bail!("{obstacle}");
    }
    if let Some(obstacle) = judge::guard_obstacle(&host).filter(|_| options.wants_guard()) {
        bail!("no guard: {obstacle}");
    }
    let loaded = prepare(options, &lock).and_then(|()| with_journal(&host, options, &lock)).inspect_err(|_| {
        if !driver::is_loaded()
            && let Err(error) = changes::undo(&lock)
        {
            eprintln!("tacet: warning: {error:#}; tacet off tries again");
        }
    })?;
    changes::finish()?;
    for warning in judge::warnings(&host, options) {
        eprintln!("tacet: warning: {warning}");
    }
    if options.siblings {
        warn_of_gaps_for_slurm();
    }
    Ok(summary(&loaded))
}

/// Slurm ignores each CPU whose number is beyond its count of CPUs, and binds that core's tasks to a wrong one.
fn warn_of_gaps_for_slurm() {
    let online = driver::read("/sys/devices/system/cpu/online").unwrap_or_default();
    if online.contains(',') && programs::is_installed("slurmd") {
        eprintln!(
            "tacet: warning: Slurm binds tasks wrongly, because the numbers of Linux's CPUs have gaps ({online}): use \
             TaskPlugin=task/none with Tacet's plug-in, or do without --siblings"
        );
    }
}

/// Makes the changes that the driver needs. `changes::undo` undoes them, also after an error.
pub fn prepare(options: &On, lock: &Lock) -> Result<()> {
    if changes::any() {
        changes::undo(lock)?;
    }
    changes::begin()?;
    if options.wants_guard() {
        changes::displace_kvm(lock)?;
    }
    changes::move_channels()?;
    if !options.siblings {
        changes::keep_topology(lock)?;
    }
    Ok(())
}

/// Nodes with a read-only root must start, too, so a journal that cannot be written is only a warning.
fn with_journal(host: &Host, options: &On, lock: &Lock) -> Result<Loaded> {
    let mut journal = host.journal.clone();
    if let Err(error) = journal.begin(Stage::On, lock) {
        eprintln!("tacet: warning: {error:#}; a crash of this start would leave no trace");
        return switch_on(host, options, lock);
    }
    let loaded = switch_on(host, options, lock);
    let ended = journal.end(None, lock).and_then(|()| match options.probation {
        Some(seconds) if loaded.is_ok() => probation::begin(seconds, &mut journal, lock),
        _ => Ok(()),
    });
    ended.unwrap_or_else(|error| eprintln!("tacet: warning: {error:#}"));
    loaded
}

fn switch_on(host: &Host, options: &On, lock: &Lock) -> Result<Loaded> {
    host.journal.lost_features().for_each(|failure| eprintln!("tacet: warning: {}", failure.message()));
    let left_off = Vec::from_iter(host.journal.lost_features().map(|failure| failure.attempt.stage));
    let logged = load(host, options, &left_off, lock)?;
    let loaded = driver::state().context("the module is loaded, but is not Tacet's driver")?;
    // Nothing else would tell the administrator of slow cores and of features that are off.
    for warning in loaded.warnings.clone().unwrap_or_else(|| warnings_among(logged)) {
        eprintln!("tacet: warning: {warning}");
    }
    self_test(lock)?;
    Ok(loaded)
}

/// The warnings of a module that has no file for them.
fn warnings_among(logged: Vec<String>) -> Vec<String> {
    let is_warning = |line: &String| ["may be slow", "no kprobe", "warning: "].iter().any(|mark| line.contains(mark));
    logged.into_iter().filter(is_warning).map(|line| line.replace("warning: ", "")).collect()
}

fn parameters(options: &On) -> Vec<String> {
    let switches = [
        (options.iommu, "iommu=1"),
        (options.guarded && !options.iommu, "guarded=1"),
        (options.siblings, "siblings=1"),
        (options.accept_smt_risk, "accept_smt_risk=1"),
    ];
    let switches = switches.into_iter().filter(|(is_set, _)| *is_set).map(|(_, parameter)| parameter.into());
    options.cores.iter().map(|cores| format!("cores={cores}")).chain(switches).collect()
}

/// Loads the driver without the features of some stages. Returns the lines that the driver has logged.
pub fn load(host: &Host, options: &On, left_off: &[Stage], lock: &Lock) -> Result<Vec<String>> {
    let mut command = lock.command(if options.module.is_some() { "insmod" } else { "modprobe" })?;
    command.arg(options.module.as_deref().unwrap_or("decouple".as_ref())).args(parameters(options));
    command.args(left_off.iter().filter_map(|stage| stage.switch()).map(|switch| format!("{switch}=0")));
    let log = Log::from_now();
    let loaded = programs::run(&mut command);
    let logged = log.map(|mut log| log::of_driver(&log.read())).unwrap_or_default();
    let Err(said) = loaded.map_err(|error| format!("{error:#}")) else { return Ok(logged) };
    Err(if said.contains("not found") && options.module.is_none() {
        anyhow!("this kernel has no driver: {} decouple-dkms", judge::command_for_headers(host))
    } else if host.signing.is_required && ["Key was rejected", "not permitted"].iter().any(|text| said.contains(text)) {
        // The driver has not run if it has logged nothing.
        anyhow!("{}", logged.last().map_or(judge::advice_on_signing(host), |why| refusal(why)))
    } else {
        anyhow!("{}", refusal(logged.last().unwrap_or(&said)))
    })
}

fn refusal(reason: &str) -> String {
    format!("the kernel refused the driver: {reason}")
}

fn self_test(lock: &Lock) -> Result<()> {
    if !programs::is_installed("corectl") {
        eprintln!("tacet: warning: no self-test, because corectl is not installed");
        return Ok(());
    }
    let result = programs::run(lock.command("corectl")?.arg("self-test"));
    for warning in result.iter().flat_map(|said| said.lines()).filter(|line| line.starts_with("warning: ")) {
        eprintln!("tacet: {warning}");
    }
    let Err(error) = result else { return Ok(()) };
    let said = format!("{error:#}");
    let said = said.lines().next().unwrap_or_default().trim_start_matches("corectl: ");
    match off::unload(lock, false) {
        Ok(()) => bail!("{said}; the driver is unloaded again"),
        Err(_) => bail!("{said}; the driver cannot be unloaded: do not use it, and restart the machine"),
    }
}

fn summary(Loaded { cores, layout, trust, .. }: &Loaded) -> String {
    let harm = match trust.as_str() {
        "open" => "Linux could harm them",
        "guarded" => "a device could harm them",
        _ => "their memory is hidden",
    };
    let layout = layout.as_ref().filter(|layout| layout.starts_with("siblings"));
    let layout = layout.map(|layout| format!("layout: {layout}\n")).unwrap_or_default();
    format!("on: threads can have the cores {cores}; {harm} ({trust})\n{layout}")
}
