//! A QEMU with AMD's INVLPGB and SYSRET, and with parallel virtual time. No packaged emulator has these, so this one is
//! built from Debian 12's sources with the changes of mk/qemu.

use super::apt::{Apt, KEYS, mirror};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::PathBuf;
use std::process::Command;

const FILES: [(&str, &str); 6] = [
    ("build.sh", include_str!("../../qemu/build.sh")),
    ("broadcast.sh", include_str!("../../qemu/broadcast.sh")),
    ("broadcast.c", include_str!("../../qemu/broadcast.c")),
    ("parallel.sh", include_str!("../../qemu/parallel.sh")),
    ("parallel.c", include_str!("../../qemu/parallel.c")),
    ("quanta.c", include_str!("../../qemu/quanta.c")),
];

/// Builds QEMU, or finds it built. Returns a folder that has only `qemu-system-x86_64`.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let key = FILES.iter().fold(Key::new("broadcast-qemu 2"), |key, (_, text)| key.text(text));
    cache.stage("broadcast-qemu", &key.finish(), |out| {
        let mut step = Step::begin(cache, "QEMU with AMD's behaviour and parallel time", 300)?;
        let apt = Apt::new(out, &format!("deb-src [signed-by={KEYS}] {} bookworm main", mirror()?), &mut step)?;
        step.run(apt.get().args(["source", "qemu"]), "the download of QEMU's sources")?;
        for (name, text) in FILES {
            fs::write(apt.downloads().join(name), text)?;
        }
        let mut command = Command::new("sh");
        command.args(["-c", r#"cd qemu-*/ && exec sh ../build.sh "$0""#]).arg(out).current_dir(apt.downloads());
        step.run(&mut command, "the build of QEMU")?;
        step.done();
        Ok(())
    })
}
