//! The Debian packages on a Debian 12 that has nothing of Tacet's: installed under Secure Boot, used for a decoupled job
//! under Debian's own kernel, and removed without a trace.

use super::key_manager;
use crate::harness::script::{self, Script};
use crate::harness::shortcuts::Shortcuts;
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::Builder;
use mk_build::package::{self, Extent, Format};
use mk_build::support::cache::sorted_names;
use mk_build::support::disk;
use mk_build::support::progress::Step;
use mk_emulator::job::{self, Job, JobFile};
use mk_emulator::qemu::{self, Accelerator, Machine, Payload};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const TITLE: &str = "package";
const LINTIAN: &str = "package: lintian has no error and no warning beyond the listed exceptions";
const RPMLINT: &str = "package: rpmlint has no error and no warning beyond the listed exceptions";

/// The time limit of a job that installs the packages.
pub const TIMEOUT: Duration = Duration::from_secs(3600);

/// The script that removes mk's files from the image.
pub const WITHOUT_TACET: &str = "package/without-tacet.sh";

/// Boots three times: for the installation, for the key manager, and for the use. Each boot has a QEMU of its own:
/// after a reset, the translations of Linux's code can slow the firmware down to a standstill.
pub fn run(builder: &Builder, shortcuts: Shortcuts, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    if wanted(RPMLINT) {
        tally.record(RPMLINT, rpmlint(builder));
    }
    if filter == Some("rpmlint") {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    package::build(builder, shortcuts.compression(), folder.path())?;
    if wanted(LINTIAN) {
        tally.record(LINTIAN, lintian(builder, folder.path()));
    }
    if filter == Some("lintian") {
        return Ok(());
    }
    let mut files = files_of(folder.path())?;
    files.extend([script::file(builder, WITHOUT_TACET)?, script::file(builder, "package/secure-boot.sh")?]);
    files.push(("password".into(), format!("{}\n", key_manager::PASSWORD).into()));
    if shortcuts == Shortcuts::On {
        // The emulator needs twelve minutes for the module's compilation, which `make dkms` tests.
        files.push(("decouple.ko".into(), fs::read(builder.module()?)?));
    }

    let (disk, variables) = (folder.path().join("disk"), qemu::secure_variables(folder.path())?);
    disk::copy(&image(builder)?, &disk)?;
    let (kernel, loaders) = (builder.vendor()?, builder.signed_loaders()?);
    let job = Job {
        machine: &shortcuts.machine(&machine()),
        system: Payload::SignedVendor { kernel: &kernel, loaders: &loaders, variables: &variables },
        image: &disk,
        keep_image: true,
        files: &[],
        // On a busy host Linux would give up the TSC, and patch its code for that, which QEMU does not always survive.
        words: &shortcuts.words("tsc=reliable"),
        meter: None,
        timeout: TIMEOUT,
    };
    // Secure Boot keeps stale.ko out, and without it most boots that load the module meet QEMU's stale code.
    let in_turn = Machine { accelerator: Accelerator::TcgInTurn, ..job.machine.clone() };
    let boot = |part: &str, machine: &Machine, tally: &mut Tally| -> Result<()> {
        let script = Script::default().step(part, &format!("bash secure-boot.sh {part} {}", env!("CARGO_PKG_VERSION")));
        let files = script.with_files(&files);
        // A boot that QEMU's bug has ended must leave nothing for its repetition to find.
        let states = [&disk, &variables].map(|file| (file, file.with_extension("before")));
        states.iter().try_for_each(|(file, before)| fs::rename(file, before))?;
        let outcome = job::despite_stale_code(TITLE, || {
            states.iter().try_for_each(|(file, before)| disk::copy(before, file))?;
            job::run(&Job { machine, files: &files, ..job }, job::show_progress(TITLE))
        })?;
        outcome.expect_success(TITLE)?;
        script.read(&outcome, TITLE, &wanted, tally);
        Ok(())
    };
    let booted = boot("install", job.machine, tally)
        .and_then(|()| key_manager::confirm(&job))
        .and_then(|()| boot("use", &in_turn, tally));
    if let Err(error) = booted {
        tally.fail("package: Debian boots with them and powers off", &format!("{error:#}"));
    }
    Ok(())
}

/// The files of a folder, without mk's record of them.
fn names_in(folder: &Path) -> Result<impl Iterator<Item = String>> {
    Ok(sorted_names(folder)?.into_iter().filter(|name| name != fwq::earlier::RECORD))
}

/// The files of a folder, for a job.
pub fn files_of(folder: &Path) -> Result<Vec<JobFile>> {
    names_in(folder)?.map(|name| Ok((name.clone(), fs::read(folder.join(name))?))).collect()
}

/// The machine on which the packages are installed.
pub fn machine() -> Machine {
    Machine::new(3, "2G")
}

/// A Debian that has what the packages depend on.
pub fn image(builder: &Builder) -> Result<PathBuf> {
    let control = fs::read_to_string(builder.tree().root().join("mk/package/debian/control"))?;
    let mut needed = dependencies(&control, "tacet");
    // Debian installs mokutil on every machine with Secure Boot.
    needed.extend(["dkms".into(), "mokutil".into(), format!("linux-headers-{}", builder.vendor()?.version)]);
    builder.vendor_image_with(&needed)
}

/// The exceptions are in mk/package/debian/*.lintian-overrides, each with its reason.
fn lintian(builder: &Builder, packages: &Path) -> Result<()> {
    let mut step = Step::begin(builder.cache(), "lintian", 90)?;
    let mut command = Command::new("lintian");
    command.args(["--allow-root", "--fail-on", "error,warning"]).args(names_in(packages)?).current_dir(packages);
    step.run(&mut command, "lintian")?;
    step.done();
    Ok(())
}

/// The exceptions are in mk/package/rpmlintrc, each with its reason.
fn rpmlint(builder: &Builder) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let rpms = package::build_as(builder, Format::Rpm, Extent::Module, directory.path())?;
    let mut step = Step::begin(builder.cache(), "rpmlint", 10)?;
    let exceptions = builder.tree().root().join("mk/package/rpmlintrc");
    step.run(Command::new("rpmlint").args(["--strict", "-r"]).arg(exceptions).args(rpms), "rpmlint")?;
    step.done();
    Ok(())
}

/// The packages of Debian's that one of the project's packages depends on: the machine of the test has no network to get them.
fn dependencies(control: &str, package: &str) -> Vec<String> {
    let paragraph = control.split("\n\n").find(|text| text.starts_with(&format!("Package: {package}\n")));
    let (_, list) = paragraph.and_then(|text| text.split_once("Depends: ")).unwrap_or_default();
    let list = list.split_once("\nDescription:").map_or(list, |(list, _)| list);
    let names = list.split(',').map(str::trim).filter(|name| !name.starts_with("${") && !name.contains('('));
    names.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn dependencies_are_those_of_debian() {
        let control = "Package: a\nDepends: x\n\nPackage: b\nDepends: ${shlibs:Depends}, a (= 1),\n cpio, xz-utils\nDescription: c, d\n";
        assert_eq!(super::dependencies(control, "b"), ["cpio", "xz-utils"]);
    }
}
