//! The Debian packages on a Debian 12 that has nothing of Tacet's: installed, used for a decoupled job under Debian's own kernel,
//! and removed without a trace.

use super::output::read_suite;
use super::tally::Tally;
use crate::build::Builder;
use crate::machine::job::{self, Job, JobFile, Outcome};
use crate::machine::qemu::{Machine, System};
use crate::package;
use crate::support::cache::sorted_names;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const TITLE: &str = "package";
const LINTIAN: &str = "package: lintian has no error and no warning beyond the listed exceptions";

/// Before: what mk has put into the image goes, and a list of all files is made. The job itself runs from /usr/local/sbin.
pub const BEGIN: &str = r"cd /run/job
find /usr/local/bin /usr/local/lib /usr/local/include /usr/local/sbin/tacet -type f -delete
cd /usr/lib && rm -f x86_64-linux-gnu/lib*couple.so x86_64-linux-gnu/libgossip.so x86_64-linux-gnu/libftcoll.so
rm -f x86_64-linux-gnu/libscr.so x86_64-linux-gnu/libgossip_*.so systemd/system/gossip-mgr.service
cd /run/job
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
# DKMS makes its key for signatures when it builds the first module, whichever that is.
files() { find /boot /etc /opt /srv /usr /var -xdev | grep -v -e ^/var/lib/dpkg -e ^/var/cache -e ^/var/log -e ^/var/lib/dkms/mok | sort; }
files >before
";

/// Name and shell command, in this order.
const STEPS: &[(&str, &str)] = &[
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
    ("tacet report sees the driver and no obstacle", "tacet report | grep '^verdict: .*can run here'"),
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
    ("tacet off gives the cores back", "tacet off && [ $(nproc) = 3 ]"),
    (
        "the node manager starts with a configuration",
        "printf '[advice]\\ninterval_s = 5\\n' >/etc/gossip-mgr.toml && { gossip-mgr run & sleep 5; gossip-mgr status; s=$?; kill $!; rm /etc/gossip-mgr.toml; [ $s = 0 ]; }",
    ),
    ("mk knows its sources and that it is installed", "HOME=/tmp tacet doctor | grep '^ok .*tree'"),
    (
        "removed, they leave nothing",
        "dpkg --purge tacet decouple decouple-dkms fwq gossip-mgr && files >after && diff before after",
    ),
];

/// Boots once.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let folder = tempfile::tempdir()?;
    package::build(builder, folder.path())?;
    if filter.is_none_or(|filter| LINTIAN.contains(filter)) {
        tally.record(LINTIAN, lintian(builder, folder.path()));
    }
    let mut files = files_of(folder.path())?;
    files.push(("version".into(), env!("CARGO_PKG_VERSION").into()));
    let mut script = format!("{BEGIN}{{\n");
    for (name, command) in STEPS {
        let name = job::quoted(name);
        script.push_str(&format!(
            "if ({command}) >out 2>&1; then echo ok {name}; else tail -n 30 out; echo not ok {name}; fi\n"
        ));
    }
    script.push_str("echo status 0\n} >results/package 2>&1\nsync\nexit 0\n");
    files.push(("job.sh".into(), script.into_bytes()));

    match boot(builder, &files, None)? {
        Ok(outcome) => {
            let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
            read_suite(&outcome.results().join(TITLE), TITLE, false, &wanted, tally);
        }
        Err(error) => tally.fail("package: Debian boots with them and powers off", &format!("{error:#}")),
    }
    Ok(())
}

/// The files of a folder, for a job.
pub fn files_of(folder: &Path) -> Result<Vec<JobFile>> {
    sorted_names(folder)?.into_iter().map(|name| Ok((name.clone(), fs::read(folder.join(name))?))).collect()
}

/// Runs a job on a Debian that has what the packages depend on. The inner error is the job's.
pub fn boot(builder: &Builder, files: &[JobFile], meter: Option<(&Path, &[(&str, &Path)])>) -> Result<Result<Outcome>> {
    let vendor = builder.vendor()?;
    let control = fs::read_to_string(builder.tree().root().join("mk/package/debian/control"))?;
    let mut needed = dependencies(&control, "tacet");
    needed.extend(["dkms".to_owned(), format!("linux-headers-{}", vendor.version)]);
    let job = Job {
        machine: &Machine::new(3, "2G"),
        system: System::Vendor { kernel: &vendor, arguments: "" },
        image: &builder.vendor_image_with(&needed)?,
        keep_image: false,
        files,
        words: "",
        meter,
        timeout: Duration::from_secs(3600),
    };
    Ok(job::succeed(&job, TITLE))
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
