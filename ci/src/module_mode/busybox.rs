//! Debian's kernel with only BusyBox, Tacet's module and one script of tests. Such a machine boots in seconds.

use crate::harness::output::read_suite;
use crate::harness::script;
use crate::harness::tally::Tally;
use crate::microkernel::bochs;
use anyhow::Result;
use fs_err as fs;
use mk_build::{Builder, Entry};
use mk_emulator::emulator::Emulator;
use mk_emulator::job;
use mk_emulator::qemu::{Direct, Machine};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(600);
const CORES: u32 = 3;

/// The console has the results after these words of busybox-init.sh.
const BEGIN: &str = "the results follow";

pub struct BusyBox {
    pub vmlinuz: PathBuf,
    pub initramfs: PathBuf,
    script: &'static str,
    folder: TempDir,
}

impl BusyBox {
    /// With a `script` of linux-guest-patches/tests/module, and the further files that it uses.
    pub fn new(builder: &Builder, script: &'static str, files: &[(&str, PathBuf)]) -> Result<Self> {
        let tests = builder.tree().root().join("linux-guest-patches/tests/module");
        let (_, init) = script::file(builder, "busybox-init.sh")?;
        let mut entries: Vec<Entry> = ["bin", "dev", "proc", "sys"].map(Entry::folder).into();
        entries.push(Entry::file("init", 0o755, init));
        entries.push(Entry::file("tap.sh", 0o644, script::LIBRARY.into()));
        let common = [
            ("bin/busybox", "/bin/busybox".into()),
            ("tests.sh", tests.join(script)),
            ("busybox.sh", tests.join("busybox.sh")),
            ("decouple.ko", builder.module()?),
            ("stale.ko", builder.workaround()?),
        ];
        for (name, path) in common.iter().chain(files) {
            entries.push(Entry::file(name, 0o755, fs::read(path)?));
        }
        let folder = tempfile::tempdir()?;
        let initramfs = folder.path().join("initramfs");
        fs::write(&initramfs, mk_build::newc(&entries))?;
        Ok(Self { vmlinuz: builder.vendor()?.vmlinuz, initramfs, script, folder })
    }

    /// Boots in this emulator, with its further `options` and the kernel's `words`. Returns the console.
    pub fn boot(&self, emulator: Emulator, options: &[&str], words: &str) -> Result<String> {
        let machine = Machine { emulator, ..Machine::new(CORES, "512M").with(options) };
        let words = format!("console=ttyS0 quiet loglevel=1 panic=-1 tsc=reliable {words}");
        job::run_initramfs(&machine, &Direct::new(&self.vmlinuz, &self.initramfs, &words), BEGIN, TIMEOUT)
    }

    /// Counts the results on a console.
    pub fn read(&self, console: &str, title: &str, tally: &mut Tally) -> Result<()> {
        let begun = console.split_once(BEGIN).map_or(console, |(_, rest)| rest);
        let results = self.folder.path().join(self.script);
        fs::write(&results, begun.split(bochs::END).next().unwrap_or_default())?;
        read_suite(&results, title, &|_| true, tally);
        Ok(())
    }
}
