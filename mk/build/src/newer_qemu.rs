//! A QEMU that emulates an x2APIC, which Debian 12's own QEMU does not. It comes from
//! bookworm-backports, and is unpacked, not installed.

use crate::apt::{Apt, KEYS, mirror};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::unpack;
use anyhow::Result;
use std::path::PathBuf;

const SUITE: &str = "bookworm-backports";

/// The emulator and its firmware; the libraries are the same as those of Debian 12's QEMU.
const PACKAGES: &[&str] = &["qemu-system-x86", "qemu-system-common", "qemu-system-data", "seabios"];

/// Fetches and unpacks QEMU, or finds that done.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let mirror = mirror()?;
    let key = Key::new("newer-qemu 1").text(&mirror).text(SUITE).text(&PACKAGES.join(" "));
    let folder = cache.stage("newer-qemu", &key.finish(), |out| {
        let mut step = Step::begin(cache, "QEMU with x2APIC", 10)?;
        let apt = Apt::new(out, &format!("deb [signed-by={KEYS}] {mirror} {SUITE} main"), &mut step)?;
        let packages = PACKAGES.iter().map(|name| format!("{name}/{SUITE}"));
        step.run(apt.get().arg("download").args(packages), &format!("the download of QEMU from {SUITE}"))?;
        unpack(&mut step, &apt.downloads(), out)?;
        step.done();
        Ok(())
    })?;
    Ok(folder)
}
