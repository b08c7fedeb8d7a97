//! Boots the microkernel with its tests, without Linux, and returns the log.

use anyhow::{Result, bail};
use fs_err as fs;
use mk_build::support::child::Running;
use mk_build::{Kernel, newc_archive};
use mk_emulator::qemu::{Direct, Machine};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// QEMU's status after a panic of the kernel.
pub const KERNEL_PANIC: i32 = 201;
/// Time limit of a test run. It takes seconds, but minutes on a busy machine with 80 emulated
/// cores.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The boot archive of the tests.
pub fn archive(kernel: &Kernel) -> Result<Vec<u8>> {
    Ok(newc_archive(&[("root", &fs::read(&kernel.ktest)?), ("symbols", &fs::read(&kernel.symbols)?)]))
}

/// Boots the kernel with an archive; QEMU's exit status and the log.
pub fn boot(
    kernel: &Kernel,
    archive: Option<&[u8]>,
    cores: u32,
    memory: &str,
    words: &str,
) -> Result<(Option<i32>, String)> {
    boot_on(&Machine::new(cores, memory), kernel, archive, words)
}

/// Boots the kernel on a given machine; QEMU's exit status and the log.
pub fn boot_on(
    machine: &Machine,
    kernel: &Kernel,
    archive: Option<&[u8]>,
    words: &str,
) -> Result<(Option<i32>, String)> {
    let folder = tempfile::tempdir()?;
    let serial = folder.path().join("log");
    let path = folder.path().join("archive.cpio");
    fs::write(&path, archive.unwrap_or_default())?;
    let direct = Direct { kernel: &kernel.microkernel, archive: archive.map(|_| path.as_path()), words, meter: None };
    let command = machine.direct(&direct, &serial);
    to_the_end(command, &serial)
}

/// Runs a machine until it ends; QEMU's exit status and the log.
pub fn to_the_end(mut command: Command, serial: &Path) -> Result<(Option<i32>, String)> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let ended = Running::start(&mut command, "QEMU")?.wait_until(Instant::now() + TIMEOUT, || {})?;
    let log = fs::read(serial).map(|bytes| String::from_utf8_lossy(&bytes).replace('\r', "")).unwrap_or_default();
    match ended {
        Some(status) => Ok((status.code(), log)),
        None => bail!("the machine did not end within {} s; its log:\n{log}", TIMEOUT.as_secs()),
    }
}
