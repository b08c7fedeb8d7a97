//! The Debian packages on a Debian 12 that has nothing of Tacet's: installed under Secure Boot, used for a decoupled job
//! under Debian's own kernel, and removed without a trace.

use super::key_manager;
use super::output::read_suite;
use super::tally::Tally;
use crate::build::Builder;
use crate::machine::job::{self, Job, JobFile};
use crate::machine::qemu::{self, Machine, System};
use crate::package::{self, Extent, Format};
use crate::support::cache::sorted_names;
use crate::support::disk;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const TITLE: &str = "package";
const LINTIAN: &str = "package: lintian has no error and no warning beyond the listed exceptions";
const RPMLINT: &str = "package: rpmlint has no error and no warning beyond the listed exceptions";

/// The time limit of a job that installs the packages.
pub const TIMEOUT: Duration = Duration::from_secs(3600);

/// The first lines of such a job.
pub const BEGIN: &str = "cd /run/job\nexport OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1\n";

/// Removes the files that mk has put into the image. The job itself runs from /usr/local/sbin.
pub const WITHOUT_TACET: &str = r"find /usr/local/bin /usr/local/lib /usr/local/include /usr/local/sbin/tacet -type f -delete
(cd /usr/lib/x86_64-linux-gnu && rm -f lib*couple.so libgossip.so libftcoll.so libscr.so libgossip_*.so)
rm -f /usr/lib/systemd/system/gossip-mgr.service
";

const EACH_BOOT: &str = r"mount -t securityfs none /sys/kernel/security
mount -t efivarfs none /sys/firmware/efi/efivars
# DKMS makes its key for signatures when it builds the first module, whichever that is.
files() { find /boot /etc /opt /srv /usr /var -xdev | grep -v -e ^/var/lib/dpkg -e ^/var/cache -e ^/var/log -e ^/var/lib/dkms/mok | sort; }
";

/// Name and shell command, in this order.
const INSTALLATION: &[(&str, &str)] = &[
    ("Secure Boot is on", "mokutil --sb-state | grep enabled && grep -F '[integrity]' /sys/kernel/security/lockdown"),
    ("all packages are installed", "dpkg -i *.deb"),
    (
        "every command says its version",
        "for name in decouple recouple corectl cell fwq gossip-mgr; do $name --version | grep -w \"$(cat version)\" || exit 1; done",
    ),
    // The image's dpkg installs no manual pages.
    (
        "they have manual pages",
        "for deb in decouple_ gossip-mgr_ fwq_; do dpkg-deb -c $deb*.deb | grep man/man1/ || exit 1; done",
    ),
    (
        "they also take Debian 13's Open MPI",
        "dpkg-deb -f gossip-mgr_*.deb Depends | grep libopenmpi40 && ! dpkg-deb -f fwq_*.deb Depends | grep -v libopenmpi40 | grep mpi",
    ),
    ("tacet report says how to enrol DKMS's key", "tacet report | grep '^signed: .*mokutil --import'"),
    (
        "tacet on is refused, and names a command that asks for the enrolment",
        "! tacet on 2>refusal && cat refusal && cat password password | $(grep -o 'mokutil .*' refusal) && \
         mokutil --list-new | grep DKMS",
    ),
];

/// The same after the key has been confirmed.
const USE: &[(&str, &str)] = &[
    (
        "tacet report sees the driver, its key and no obstacle",
        "tacet report >said; cat said; grep '^verdict: .*can run here' said && ! grep mokutil said",
    ),
    ("tacet on loads the module that DKMS built for this kernel", "tacet on && tacet status"),
    (
        "two ranks run decoupled",
        "mpirun -n 2 decouple mpi-fwq --mode step --samples 100 --work 13 --out /tmp && \
         [ $(awk '{ sum += $1 } END { print sum }' /sys/kernel/decouple/core*/syscalls) -gt 0 ]",
    ),
    (
        "the library has its header, its SONAME and the number of the release",
        "ls /usr/include/decouple.h && ldconfig -p | grep libdecouple.so.0 && \
         readlink /usr/lib/x86_64-linux-gnu/libdecouple.so.0 | grep -F \"$(cat version)\"",
    ),
    (
        "a thread computes under the guard while Linux calls the firmware",
        "tacet off && tacet on --guarded && { decouple -c 2 sh -c 'until [ -e called ]; do :; done' & } && \
         timeout 60 sh -c 'until grep -qvx 0 /sys/kernel/decouple/core2/pid; do sleep 1; done' && \
         mokutil --sb-state && touch called && wait $!",
    ),
    ("tacet off gives the cores back", "tacet off && [ $(nproc) = 3 ]"),
    (
        "the node manager starts with a configuration",
        "printf '[advice]\\ninterval_s = 5\\n' >/etc/gossip-mgr.toml && { gossip-mgr run & sleep 5; gossip-mgr status; s=$?; kill $!; rm /etc/gossip-mgr.toml; [ $s = 0 ]; }",
    ),
    ("mk knows its sources and that it is installed", "HOME=/tmp tacet doctor | grep '^ok .*tree'"),
    (
        "removed, they leave no file and no loaded module",
        "tacet on && dpkg --purge tacet decouple decouple-dkms fwq gossip-mgr && [ ! -e /sys/module/decouple ] && \
         files >after && diff /root/before after",
    ),
];

/// Boots three times: for the installation, for the key manager, and for the use. Each boot has a QEMU of its own:
/// after a reset, the translations of Linux's code can slow the firmware down to a standstill.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    if wanted(RPMLINT) {
        tally.record(RPMLINT, rpmlint(builder));
    }
    let folder = tempfile::tempdir()?;
    package::build(builder, folder.path())?;
    if wanted(LINTIAN) {
        tally.record(LINTIAN, lintian(builder, folder.path()));
    }
    let mut files = files_of(folder.path())?;
    files.push(("version".into(), env!("CARGO_PKG_VERSION").into()));
    files.push(("password".into(), format!("{}\n", key_manager::PASSWORD).into()));

    let (disk, variables) = (folder.path().join("disk"), qemu::secure_variables(folder.path())?);
    disk::copy(&image(builder)?, &disk)?;
    let (kernel, loaders) = (builder.vendor()?, builder.signed_loaders()?);
    let job = Job {
        machine: &machine(),
        system: System::SignedVendor { kernel: &kernel, loaders: &loaders, variables: &variables },
        image: &disk,
        keep_image: true,
        files: &[],
        // On a busy host Linux would give up the TSC, and patch its code for that, which QEMU does not always survive.
        // Secure Boot keeps stale.ko out.
        words: "tsc=reliable",
        meter: None,
        timeout: TIMEOUT,
    };
    let boot = |first_lines: &str, steps: &[(&str, &str)], tally: &mut Tally| -> Result<()> {
        let files = [files.as_slice(), &[("job.sh".into(), script(first_lines, steps).into())]].concat();
        // A boot that QEMU's bug has ended must leave nothing for its repetition to find.
        let states = [&disk, &variables].map(|file| (file, file.with_extension("before")));
        states.iter().try_for_each(|(file, before)| fs::rename(file, before))?;
        let outcome = job::despite_stale_code(TITLE, || {
            states.iter().try_for_each(|(file, before)| disk::copy(before, file))?;
            job::run(&Job { files: &files, ..job }, |_| {})
        })?;
        outcome.expect_success(TITLE)?;
        read_suite(&outcome.results().join(TITLE), TITLE, false, &wanted, tally);
        Ok(())
    };
    let booted = boot(&format!("{WITHOUT_TACET}files >/root/before\n"), INSTALLATION, tally)
        .and_then(|()| key_manager::confirm(&job))
        .and_then(|()| boot("", USE, tally));
    if let Err(error) = booted {
        tally.fail("package: Debian boots with them and powers off", &format!("{error:#}"));
    }
    Ok(())
}

fn script(first_lines: &str, steps: &[(&str, &str)]) -> String {
    let mut script = format!("{BEGIN}{EACH_BOOT}{first_lines}{{\n");
    for (name, command) in steps {
        let name = job::quoted(name);
        script.push_str(&format!(
            "if ({command}) >out 2>&1; then echo ok {name}; else tail -n 30 out; echo not ok {name}; fi\n"
        ));
    }
    script + "echo status 0\n} >results/package 2>&1\nsync\nexit 0\n"
}

/// The files of a folder, for a job.
pub fn files_of(folder: &Path) -> Result<Vec<JobFile>> {
    sorted_names(folder)?.into_iter().map(|name| Ok((name.clone(), fs::read(folder.join(name))?))).collect()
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
    command.args(["--allow-root", "--fail-on", "error,warning"]).args(sorted_names(packages)?).current_dir(packages);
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
