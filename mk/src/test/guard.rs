//! Tests of the module's guard: stray accesses of Linux and of a device, on machines that have only BusyBox.

use super::output::read_suite;
use super::tally::Tally;
use super::{bochs, modes};
use crate::build::{self, Builder, Entry, Series};
use crate::machine::qemu::{CPU, Iommu, Machine};
use crate::support::child::Running;
use anyhow::Result;
use fs_err as fs;
use std::path::Path;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(600);

/// The console has the results between these two words. The kernel hands the argument of guard.sh on from its command line.
const BEGIN: &str = "the results follow";
const INIT: &str = "\
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs none /dev; mount -t proc none /proc; mount -t sysfs none /sys
echo BEGIN
insmod stale.ko && sh guard.sh \"$@\"
echo END
poweroff -f
";

/// Runs the machines whose title contains `filter`.
pub fn run(builder: &Builder, series: Series, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let (builder, folder) = (builder.with_series(series), tempfile::tempdir()?);
    let (vmlinuz, initramfs) = (builder.vendor()?.vmlinuz, folder.path().join("initramfs"));
    fs::write(&initramfs, make_initramfs(&builder, folder.path())?)?;
    // On QEMU 7.2 without SVM, Debian's kernel cannot read its own memory with five levels of page tables.
    let without_svm = format!("{CPU},-svm,-la57");
    // Debian's kernels for clouds have no driver for AMD's IOMMU.
    let devices = [&Iommu::Intel.arguments()[..], &["-device", "edu,dma_mask=0xffffffffffffffff"]].concat();
    let machines: [(&str, &dyn Fn() -> Result<String>); 5] = [
        ("SVM", &|| qemu(&vmlinuz, &initramfs, &[], "")),
        ("SVM and an IOMMU", &|| qemu(&vmlinuz, &initramfs, &devices, "intel_iommu=on -- devices")),
        ("no SVM", &|| qemu(&vmlinuz, &initramfs, &["-cpu", &without_svm], "-- lacking")),
        // Linux clears this feature in the same way when it finds SVM switched off by the firmware.
        ("SVM switched off", &|| qemu(&vmlinuz, &initramfs, &[], "clearcpuid=svm -- switched-off")),
        ("VMX on Bochs", &|| bochs::linux(&vmlinuz, &initramfs)),
    ];
    for (machine, boot) in machines {
        let title = format!("guard, Linux {}, {machine}", series.number());
        if filter.is_none_or(|filter| title.contains(filter)) {
            let (console, results) = (boot()?, folder.path().join("guard.sh"));
            let begun = console.split_once(BEGIN).map_or(&*console, |(_, rest)| rest);
            fs::write(&results, begun.split(bochs::END).next().unwrap_or_default())?;
            read_suite(&results, &title, false, &|_| true, tally);
        }
    }
    Ok(())
}

fn make_initramfs(builder: &Builder, folder: &Path) -> Result<Vec<u8>> {
    let (root, strays) = (builder.tree().root(), builder.test_modules()?);
    let tests = root.join("linux-guest-patches/tests");
    let mut files: Vec<Entry> = ["bin", "dev", "proc", "sys"].map(Entry::folder).into();
    files.push(Entry::file("init", 0o755, INIT.replace("BEGIN", BEGIN).replace("END", bochs::END).into()));
    for (name, path) in [
        ("bin/busybox", "/bin/busybox".into()),
        ("guard.sh", tests.join("module/guard.sh")),
        ("in-mode", modes::compile(root, &tests.join("in-mode.c"), folder)?),
        ("decouple.ko", builder.module()?),
        ("stray.ko", strays.join("stray.ko")),
        ("stale.ko", builder.workaround()?),
        ("edu.ko", strays.join("edu.ko")),
    ] {
        files.push(Entry::file(name, 0o755, fs::read(path)?));
    }
    Ok(build::newc(&files))
}

/// Returns the console.
fn qemu(vmlinuz: &Path, initramfs: &Path, options: &[&str], words: &str) -> Result<String> {
    let serial = initramfs.with_file_name("serial");
    let mut command = Machine::new(3, "512M").command(&serial);
    let words = format!("console=ttyS0 quiet loglevel=1 panic=-1 tsc=reliable {words}");
    command.args(options);
    command.arg("-kernel").arg(vmlinuz).arg("-initrd").arg(initramfs).args(["-append", &words]);
    Running::start(&mut command, "QEMU")?.wait_within(TIMEOUT)?;
    Ok(String::from_utf8_lossy(&fs::read(serial)?).replace('\r', ""))
}
