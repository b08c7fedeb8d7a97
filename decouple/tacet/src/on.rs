//! `tacet on`.

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::arguments::On;
use crate::host::{Host, Loaded};
use crate::lock::Lock;
use crate::log::{self, Log};
use crate::stage::Stage;
use crate::terminal::warn;
use crate::{boot_mode, changes, driver, group, judge, off, probation, probe, programs, refusal, signals, unit};

/// The words of insmod and modprobe for a module whose symbols do not fit. Some kernels take a module of an earlier
/// release of their series, so the release alone is no reason for a refusal.
const OF_ANOTHER_KERNEL: [&str; 3] = ["Invalid module format", "Exec format error", "Unknown symbol"];

/// Returns the text for the user.
pub fn run(options: &On) -> Result<String> {
    if boot_mode::is_running() {
        return boot_mode::on(options);
    }
    let lock = Lock::take()?;
    signals::catch()?;
    let text = match driver::state() {
        Some(loaded) => again(&loaded, options)?,
        None => start(options, &lock).inspect_err(|error| refusal::keep(error, &lock))?,
    };
    refusal::forget(&lock);
    drop(lock);
    unit::follow_module();
    Ok(text)
}

fn wanted_group(options: &On) -> Result<Option<u32>> {
    options.group.as_deref().map(group::number).transpose()
}

/// The command can be repeated, but it changes no loaded driver, because jobs may use that driver.
fn again(loaded: &Loaded, options: &On) -> Result<String> {
    ensure!(!changes::are_unfinished(), judge::CUT_SHORT);
    if let Some(difference) = driver::difference(loaded, options, wanted_group(options)?) {
        let message = format!("it is on already, but {difference}: tacet off lets these options apply");
        ensure!(options.if_needed, message);
        warn(message);
    }
    if let Some(fault) = loaded.fault() {
        bail!("it is on already, but takes no threads: {fault}; run tacet off, and then tacet on");
    }
    group::adopt_default(loaded)?;
    Ok(summary("on already", &driver::state().context("the driver has gone")?))
}

fn start(options: &On, lock: &Lock) -> Result<String> {
    wanted_group(options)?;
    if let Some(file) = &options.module {
        std::fs::File::open(file).with_context(|| format!("--module: cannot read {}", file.display()))?;
    }
    let host = probe::host(options.module.as_deref());
    if let Some(obstacle) = judge::obstacles(&host).first() {
        bail!("{obstacle}");
    }
    judge::require_consent(&host, options)?;
    if let Some(obstacle) = judge::guard_obstacle(&host).filter(|_| options.wants_guard()) {
        bail!("no guard: {obstacle}");
    }
    let loaded = prepare(options, lock).and_then(|()| with_journal(&host, options, lock)).inspect_err(|_| {
        if !driver::is_loaded()
            && let Err(error) = changes::undo(lock)
        {
            warn(format_args!("{error:#}; tacet off tries again"));
        }
    })?;
    changes::finish()?;
    for warning in judge::warnings(&host, options) {
        warn(warning);
    }
    if options.siblings {
        warn_of_gaps_for_slurm();
    }
    Ok(summary("on", &loaded))
}

/// Slurm ignores each CPU whose number is beyond its count of CPUs, and binds that core's tasks to a wrong one.
fn warn_of_gaps_for_slurm() {
    let online = driver::read("/sys/devices/system/cpu/online").unwrap_or_default();
    if online.contains(',') && programs::is_installed("slurmd") {
        warn(format_args!(
            "Slurm binds tasks wrongly, because the numbers of Linux's CPUs have gaps ({online}): use \
             TaskPlugin=task/none with Tacet's plug-in, or do without --siblings"
        ));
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
        warn(format_args!("{error:#}; a crash of this start would leave no trace"));
        return switch_on(host, options, lock);
    }
    let loaded = switch_on(host, options, lock);
    let ended = journal.end(None, lock).and_then(|()| match options.probation {
        Some(seconds) if loaded.is_ok() => probation::begin(seconds, &mut journal, lock),
        _ => Ok(()),
    });
    ended.unwrap_or_else(warn);
    loaded
}

fn switch_on(host: &Host, options: &On, lock: &Lock) -> Result<Loaded> {
    signals::check()?;
    host.journal.lost_features().for_each(|failure| warn(failure.message()));
    let left_off = Vec::from_iter(host.journal.lost_features().map(|failure| failure.attempt.stage));
    load(host, options, &left_off, lock)?;
    let loaded = driver::state().context("the module is loaded, but is not Tacet's driver")?;
    // Nothing else would tell the administrator of slow cores and of features that are off.
    loaded.warnings.clone().unwrap_or_default().into_iter().for_each(warn);
    // Users come in only after the self-test, which needs all cores.
    let tested = signals::check().and_then(|()| self_test(lock)).and_then(|()| group::adopt_default(&loaded));
    // Ctrl-C also ends the self-test's threads, which is no fault of the machine.
    match signals::check().and(tested).map_err(|error| (error, off::unload(lock, false))) {
        Ok(()) => Ok(driver::state().unwrap_or(loaded)),
        Err((error, Ok(()))) => bail!("{error:#}; the driver is unloaded again"),
        Err((error, Err(_))) => {
            bail!("{error:#}; the driver cannot be unloaded: do not use it, and restart the machine")
        }
    }
}

fn parameters(options: &On) -> Vec<String> {
    let switches = [
        (options.iommu, "iommu=1"),
        (options.guarded && !options.iommu, "guarded=1"),
        (options.siblings, "siblings=1"),
        (options.all_users, "all_users=1"),
        (options.accept_smt_risk, "accept_smt_risk=1"),
        (options.accept_cpu_flaws, "accept_cpu_flaws=1"),
    ];
    let switches = switches.into_iter().filter(|(is_set, _)| *is_set).map(|(_, parameter)| parameter.into());
    options.cores.iter().map(|cores| format!("cores={cores}")).chain(switches).collect()
}

/// Loads the driver without the features of some stages.
pub fn load(host: &Host, options: &On, left_off: &[Stage], lock: &Lock) -> Result<()> {
    let mut command = lock.command(if options.module.is_some() { "insmod" } else { "modprobe" })?;
    command.arg(options.module.as_deref().unwrap_or("decouple".as_ref())).args(parameters(options));
    command.args(wanted_group(options)?.map(|group| format!("group={group}")));
    command.args(left_off.iter().filter_map(|stage| stage.switch()).map(|switch| format!("{switch}=0")));
    let log = Log::from_now();
    let loaded = programs::run(&mut command);
    let logged = log.map(|mut log| log::of_driver(&log.read())).unwrap_or_default();
    let Err(said) = loaded.map_err(|error| format!("{error:#}")) else { return Ok(()) };
    let release = &host.kernel.release;
    let other_kernel = host.driver.built_for.as_ref().filter(|other| *other != release);
    Err(if said.contains("not found") && options.module.is_none() {
        anyhow!("{}", judge::no_driver(host))
    } else if let Some(other) = other_kernel.filter(|_| OF_ANOTHER_KERNEL.iter().any(|text| said.contains(text))) {
        anyhow!(
            "the module was built for Linux {other}, and this is Linux {release}: install the module for this kernel"
        )
    } else if host.signing.is_required && ["Key was rejected", "not permitted"].iter().any(|text| said.contains(text)) {
        // The driver has not run if it has logged nothing.
        anyhow!("{}", logged.last().map_or(judge::advice_on_signing(host), |why| refused(why)))
    } else {
        anyhow!("{}", refused(logged.last().unwrap_or(&said)))
    })
}

fn refused(reason: &str) -> String {
    format!("the kernel refused the driver: {reason}")
}

fn self_test(lock: &Lock) -> Result<()> {
    if !programs::is_installed("corectl") {
        warn("no self-test, because corectl is not installed");
        return Ok(());
    }
    let said = programs::run(lock.test_command("corectl")?.arg("self-test")).map_err(|error| {
        anyhow!("{}", format!("{error:#}").lines().next().unwrap_or_default().trim_start_matches("corectl: "))
    })?;
    said.lines().filter_map(|line| line.strip_prefix("warning: ")).for_each(warn);
    Ok(())
}

fn summary(state: &str, loaded @ Loaded { cores, layout, trust, .. }: &Loaded) -> String {
    let harm = match trust.as_str() {
        "open" => "Linux could harm them",
        "guarded" => "a device could harm them",
        _ => "their memory is hidden",
    };
    let layout = layout.as_ref().filter(|_| loaded.has_siblings());
    let layout = layout.map(|layout| format!("layout: {layout}\n")).unwrap_or_default();
    let users = group::users(loaded);
    format!("{state}: threads can have the cores {cores}; {harm} ({trust})\n{layout}users: {users}\n")
}
