//! The module under each series of Debian's kernels: it compiles, finds all its functions, and runs a thread in
//! both layouts.

use crate::harness::tally::Tally;
use crate::module_mode::busybox::BusyBox;
use crate::programs::modes;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use mk_build::{Builder, Headers, Root, Series, debian_kernels};
use mk_emulator::emulator::Emulator;
use std::path::Path;
use std::process::Command;

const LOST_EOI: &str = "kernels, after QEMU has lost an EOI";

/// Tests the kernel `only`, or else those of Debian whose title contains `filter`.
pub fn run(builder: &Builder, only: Option<Series>, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wants = |title: &str| filter.is_none_or(|filter| title.contains(filter));
    let mut kernels = Vec::from_iter(only);
    for suite in debian_kernels::SUITES.into_iter().filter(|_| only.is_none()) {
        let title = format!("kernels: the module needs no export from the patches of Debian {suite}");
        if wants(&title) {
            tally.record(&title, check_imports(builder, suite));
        }
        kernels.extend(debian_kernels::fetch(builder.cache(), suite)?);
    }
    if only.is_none() && wants(LOST_EOI) {
        lose_eoi(builder, tally)?;
    }
    for series in kernels {
        let title = format!("kernels, Linux {}", series.number());
        if wants(&title) {
            let booted = boot(&builder.with_series(series), &title, tally);
            tally.record(&format!("{title}: the module compiles, and the machine powers off"), booted);
        }
    }
    Ok(())
}

fn boot(builder: &Builder, title: &str, tally: &mut Tally) -> Result<()> {
    let (root, folder) = (builder.tree().root(), tempfile::tempdir()?);
    let test = modes::compile(root, &root.join("linux-guest-patches/tests/module/flush-test.c"), folder.path())?;
    let system = BusyBox::new(builder, "kernels.sh", &[("flush-test", test)])?;
    tally.record(&format!("{title}: the guard's code uses no function of Linux"), check_guard(builder));
    tally.record(&format!("{title}: each TLBSYNC of the module is repeated"), check_tlbsync(builder));
    if let Headers::Root(debian) = builder.vendor()?.headers {
        tally
            .record(&format!("{title}: each bug of processors that it knows has a verdict"), check_bugs(root, &debian));
    }
    let with_smt = ["-smp", "4,sockets=2,threads=2"];
    system.read(&system.boot(Emulator::default(), &with_smt, "cryptomgr.notests")?, title, tally)
}

fn lose_eoi(builder: &Builder, tally: &mut Tally) -> Result<()> {
    let system = BusyBox::new(builder, "lost-eoi.sh", &[("deaf.ko", builder.test_modules()?.join("deaf.ko"))])?;
    // Keep tasks and grace periods off CPU 1, whose timer stands still until the lost EOI is repeated.
    let words = "cryptomgr.notests isolcpus=1 rcupdate.rcu_expedited=1";
    system.read(&system.boot(Emulator::default(), &[], words)?, LOST_EOI, tally)
}

/// The symbols that the module takes from Linux, one in each line.
fn imports(builder: &Builder) -> Result<String> {
    let imports = String::from_utf8(Command::new("nm").arg("-uj").arg(builder.module()?).output()?.stdout)?;
    ensure!(!imports.is_empty(), "nm lists no import");
    Ok(imports)
}

fn disassembly(builder: &Builder) -> Result<String> {
    Ok(String::from_utf8(Command::new("objdump").arg("-dr").arg(builder.module()?).output()?.stdout)?)
}

/// No emulator has the erratum that the second one works around.
fn check_tlbsync(builder: &Builder) -> Result<()> {
    let is_tlbsync = Vec::from_iter(disassembly(builder)?.lines().map(|line| line.contains("\t0f 01 ff ")));
    let runs = Vec::from_iter(is_tlbsync.chunk_by(PartialEq::eq).filter(|run| run[0]).map(<[_]>::len));
    ensure!(!runs.is_empty() && runs.iter().all(|&length| length == 2), "they come in runs of {runs:?}");
    Ok(())
}

fn check_bugs(root: &Path, debian: &Root) -> Result<()> {
    const VERDICTS: &str = "linux-guest-patches/processor-bugs";
    let verdicts = fs::read_to_string(root.join(VERDICTS))?;
    let lines = verdicts.lines().filter(|line| !line.starts_with('#'));
    let judged = Vec::from_iter(lines.filter_map(|line| line.split_once(": ")).flat_map(|(names, _)| names.split(' ')));
    let headers = format!("linux-headers-{}-common", debian.version.trim_end_matches("-cloud-amd64"));
    let header = debian.folder.join("usr/src").join(headers).join("arch/x86/include/asm/cpufeatures.h");
    let header = fs::read_to_string(header)?;
    let definitions = header.lines().filter_map(|line| line.strip_prefix("#define X86_BUG_"));
    let mut names = Vec::from_iter(definitions.filter_map(|text| text.split_whitespace().next()));
    ensure!(!names.is_empty(), "cpufeatures.h defines no X86_BUG_*");
    names.retain(|name| !judged.contains(name));
    ensure!(names.is_empty(), "{VERDICTS} lacks {}", names.join(", "));
    Ok(())
}

/// A kernel's configuration can make the compiler add calls, such as UBSAN's. They would crash beneath Linux.
/// The return thunk is allowed: it needs per-CPU data only with retbleed=stuff, which the guard refuses.
fn check_guard(builder: &Builder) -> Result<()> {
    let listing = disassembly(builder)?;
    let guard = listing.split_once("<guard_code>:").and_then(|(_, rest)| rest.split_once("<guard_code_end>:"));
    let words: Vec<_> =
        guard.context("objdump does not show the guard's code")?.0.split(['\t', '\n', '+', '-']).collect();
    let imports = imports(builder)?;
    let used: Vec<_> = imports.lines().filter(|name| words.contains(name) && *name != "__x86_return_thunk").collect();
    ensure!(used.is_empty(), "it uses {}", used.join(", "));
    Ok(())
}

/// The module may import such a symbol only if its Makefile asks each kernel for it.
fn check_imports(builder: &Builder, suite: &str) -> Result<()> {
    let makefile = fs::read_to_string(builder.module_sources()?.join("Makefile"))?;
    let patched = debian_kernels::exports_by_patches(builder.cache(), suite)?;
    let imports = imports(builder)?;
    let is_optional = |name: &str| makefile.contains(&format!(" {name} $(objtree)/Module.symvers"));
    let needed: Vec<_> = imports.lines().filter(|name| patched.contains(*name) && !is_optional(name)).collect();
    ensure!(needed.is_empty(), "other distributions do not export {}", needed.join(", "));
    Ok(())
}
