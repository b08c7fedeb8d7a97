//! The changes that `tacet on` makes beside loading the driver, and their undoing.
//!
//! Each change is recorded before it is made, and its record is removed after it is undone. Undoing a change that was
//! never made does no harm.

use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::driver::read;
use crate::lock::Lock;
use crate::terminal::warn;
use crate::{programs, unit};

const DIRECTORY: &str = "/run/tacet-on";
/// Exists while `on` or `off` works, and after one of them was killed.
const UNFINISHED: &str = "/run/tacet-on/unfinished";
/// The name of KVM's module, while the guard has taken its place.
const DISPLACED: &str = "/run/tacet-displaced";
/// A line `CPU FILE` for each channel of Hyper-V that was moved.
const CHANNELS: &str = "/run/tacet-on/channels";
const TOPOLOGY: &str = "/run/tacet-on/root";
const FOR_SLURMD: &str = "/run/systemd/system/slurmd.service.d/tacet.conf";

/// Appends a line to a record.
fn record(path: &str, line: &str) -> Result<()> {
    let made = Path::new(path).parent().map_or(Ok(()), fs::create_dir_all);
    let file = made.and_then(|()| File::options().create(true).append(true).open(path));
    file.and_then(|mut file| file.write_all(line.as_bytes())).with_context(|| format!("cannot write {path}"))
}

fn forget(path: &str) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context(format!("cannot remove {path}")),
        _ => Ok(()),
    }
}

pub fn begin() -> Result<()> {
    record(UNFINISHED, "")
}

pub fn finish() -> Result<()> {
    forget(UNFINISHED)?;
    // The directory stays while it has other records.
    let _ = fs::remove_dir(DIRECTORY);
    Ok(())
}

pub fn are_unfinished() -> bool {
    Path::new(UNFINISHED).exists()
}

pub fn any() -> bool {
    [UNFINISHED, DISPLACED, CHANNELS, FOR_SLURMD].iter().any(|record| Path::new(record).exists())
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// KVM and the guard cannot both have the processor's virtualisation.
pub fn displace_kvm(lock: &Lock) -> Result<()> {
    for kvm in
        ["kvm_amd", "kvm_intel"].into_iter().filter(|kvm| Path::new(&format!("/sys/module/{kvm}/refcnt")).exists())
    {
        record(DISPLACED, &format!("{kvm}\n"))?;
        if programs::run(lock.command("rmmod")?.arg(kvm)).is_err() {
            bail!("KVM's guests run: end them, or do without --guarded");
        }
    }
    Ok(())
}

/// Hyper-V keeps each CPU online that has a channel of a device.
pub fn move_channels() -> Result<()> {
    let devices = entries(Path::new("/sys/bus/vmbus/devices"));
    for file in devices.flat_map(|device| entries(&device.join("channels"))).map(|channel| channel.join("cpu")) {
        let Some(cpu) = read(&file).filter(|cpu| cpu != "0") else { continue };
        record(CHANNELS, &format!("{cpu} {}\n", file.display()))?;
        if fs::write(&file, "0").is_err() {
            warn(format_args!("a channel of Hyper-V stays on CPU {cpu}, so no thread can have that CPU"));
        }
    }
    Ok(())
}

/// A slurmd that starts during a job would count too few CPUs, and Slurm would give the node up. So its hwloc reads a
/// copy of today's topology.
pub fn keep_topology(lock: &Lock) -> Result<()> {
    if !unit::has_systemd() || !programs::is_installed("slurmd") {
        return Ok(());
    }
    let cpus = entries(Path::new("/sys/devices/system/cpu")).filter(|cpu| cpu.join("topology").is_dir());
    let sources = ["/proc/cpuinfo", "/proc/meminfo", "/sys/devices/system/cpu/online", "/sys/devices/system/node"];
    for source in cpus.flat_map(|cpu| [cpu.join("topology"), cpu.join("cache")]).chain(sources.map(PathBuf::from)) {
        copy_for_all(&source).with_context(|| format!("cannot copy {} to {TOPOLOGY}", source.display()))?;
    }
    let variables = format!("HWLOC_FSROOT={TOPOLOGY} HWLOC_THISSYSTEM=1 HWLOC_COMPONENTS=-x86");
    record(FOR_SLURMD, &format!("[Service]\nEnvironment={variables}\n"))?;
    reload_units(lock)
}

/// Copies a file, a link or a directory to its place below [`TOPOLOGY`], where every user may read it.
fn copy_for_all(source: &Path) -> std::io::Result<()> {
    if source.is_dir() && !source.is_symlink() {
        return entries(source).try_for_each(|entry| copy_for_all(&entry));
    }
    let copy = Path::new(TOPOLOGY).join(source.strip_prefix("/").unwrap_or(source));
    if let Some(parent) = copy.parent().filter(|parent| !parent.exists()) {
        fs::create_dir_all(parent)?;
        for directory in parent.ancestors().take_while(|directory| directory.starts_with(DIRECTORY)) {
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        }
    }
    if let Ok(target) = fs::read_link(source) {
        return if copy.is_symlink() { Ok(()) } else { std::os::unix::fs::symlink(target, copy) };
    }
    // Some files of sysfs cannot be read.
    let Ok(content) = fs::read(source) else { return Ok(()) };
    fs::write(&copy, content)?;
    fs::set_permissions(copy, Permissions::from_mode(0o644))
}

fn reload_units(lock: &Lock) -> Result<()> {
    programs::run(lock.command("systemctl")?.arg("daemon-reload")).map(drop).context("systemctl daemon-reload")
}

/// Undoes all recorded changes. The driver must not be loaded.
pub fn undo(lock: &Lock) -> Result<()> {
    begin()?;
    for kvm in read(DISPLACED).unwrap_or_default().lines() {
        if let Err(error) = programs::run(lock.command("modprobe")?.arg(kvm)) {
            warn(format_args!("{kvm} cannot be loaded again: {error:#}"));
        }
    }
    forget(DISPLACED)?;
    for (cpu, file) in read(CHANNELS).unwrap_or_default().lines().filter_map(|line| line.split_once(' ')) {
        if read(file).is_some_and(|now| now != cpu) && fs::write(file, cpu).is_err() {
            warn(format_args!("a channel of Hyper-V does not return to CPU {cpu}"));
        }
    }
    forget(CHANNELS)?;
    // The empty directory is the record of the reload. The copy of the topology stays, because a slurmd that has started
    // meanwhile goes on reading it.
    let has_settings = Path::new(FOR_SLURMD).exists();
    let directory = Path::new(FOR_SLURMD).parent().filter(|directory| directory.exists());
    if let Some(directory) = directory.filter(|directory| has_settings || entries(directory).next().is_none()) {
        forget(FOR_SLURMD)?;
        reload_units(lock)?;
        // Other files keep the directory.
        let _ = fs::remove_dir(directory);
    }
    finish()
}
