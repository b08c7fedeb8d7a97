//! A QEMU with AMD's INVLPGB and SYSRET, parallel virtual time, counters and resctrl. No packaged emulator has these,
//! so this one is built from Debian 12's sources with the changes of mk/qemu.

use crate::apt::{Apt, KEYS, mirror};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const BUILD: &str = include_str!("../../qemu/build.sh");
const FILES: [(&str, &str); 10] = [
    ("build.sh", BUILD),
    ("edit.sh", include_str!("../../qemu/edit.sh")),
    ("counters.sh", include_str!("../../qemu/counters.sh")),
    ("counters.c", include_str!("../../qemu/counters.c")),
    ("resctrl.c", include_str!("../../qemu/resctrl.c")),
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
        let mut step = Step::begin(cache, "QEMU with AMD's behaviour and parallel time", 450)?;
        // The tree keeps its objects until build.sh changes. The lock of the outer stage keeps other builds out.
        let tree = cache.stage("qemu-tree", &Key::new(BUILD).finish(), |tree| download(tree, &mut step))?;
        for (name, text) in FILES {
            fs::write(tree.join(name), text)?;
        }
        step.run(Command::new("sh").arg("build.sh").arg(out).current_dir(tree), "the build of QEMU")?;
        step.done();
        Ok(())
    })
}

fn download(tree: &Path, step: &mut Step) -> Result<()> {
    let apt = Apt::new(tree, &format!("deb-src [signed-by={KEYS}] {} bookworm main", mirror()?), step)?;
    step.run(apt.get().args(["source", "qemu"]), "the download of QEMU's sources")?;
    let mut command = Command::new("sh");
    command.args(["-c", r#"mv qemu-*/ "$0"/built"#]).arg(tree).current_dir(apt.downloads());
    step.run(&mut command, "the unpacking of QEMU's sources")
}
