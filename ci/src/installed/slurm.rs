//! A site's cluster: three nodes boot one read-only image that has Tacet's packages, systemd, munge and Slurm.
//!
//! A first machine makes the image (ci/tests/site/image.sh). Each boot of a node is then a job of its own. The first node
//! has the controller, and runs the tests: cluster.sh, or upgrade.sh in a cluster that begins with an image of 0.4.0.
//! The other nodes' jobs only wait for the first node's word, which ends them or makes them boot again.

use super::site::WORDS;
use crate::harness::script::{self, Script};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use crate::installed::packages::{TIMEOUT, WITHOUT_TACET, files_of};
use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::earlier::{self, NO_HISTORY};
use mk_build::package::{self, Extent, Format, prebuilt};
use mk_build::support::{cpu_time, disk};
use mk_emulator::cluster::switch;
use mk_emulator::job::{self, Job, JobFile, Outcome};
use mk_emulator::qemu::{self, Machine, Payload};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

const CLUSTER: &str = "slurm, cluster";
const UPGRADE: &str = "slurm, upgrade";
const PACKAGES: [&str; 3] = ["dbus", "slurmctld", "slurmd"];
/// The page from which the scripts take their settings and the batch script.
const PAGE: &str = "docs/cluster.md";
const SCRIPTS: [&str; 7] = [
    "site/lib.sh",
    "site/image.sh",
    "site/controller.sh",
    "site/cluster.sh",
    "site/upgrade.sh",
    "site/member.sh",
    WITHOUT_TACET,
];
/// The time limit of a boot in the short form, which must end within CI's own limit.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1800);
/// member.sh leaves this result if its node is to boot again.
const AGAIN: &str = "again";
const SOCKET: &str = "network";

/// Runs the clusters whose title contains the filter.
pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let (has_cluster, has_upgrade) = (run.wants(CLUSTER), run.is_whole && run.wants(UPGRADE));
    ensure!(has_cluster || has_upgrade, "the suite slurm has the part `cluster`, and when whole also `upgrade`");
    let (builder, folder) = (&run.builder, tempfile::tempdir()?);
    let [image, earlier_image, packages] = ["image", "earlier", "packages"].map(|name| folder.path().join(name));
    package::build_as(builder, Format::Deb, Extent::Module, &packages)?;
    prebuilt::pack(builder, &builder.module()?, &builder.vendor()?.version, Format::Deb, &packages)?;
    let packages = files_of(&packages)?;
    make_image(run, "this", &packages, &image, tally)?;
    if has_cluster {
        let command = if run.is_whole { "bash cluster.sh whole" } else { "bash cluster.sh short" };
        Cluster::new(run, CLUSTER, [&image, &image])?.test(command, &[], tally);
    }
    if has_upgrade {
        let Some(earlier) = earlier::packages(builder.tree(), builder.cache())? else {
            tally.leave_out(UPGRADE, NO_HISTORY);
            return Ok(());
        };
        let mut files = files_of(&earlier)?;
        files.push(("decouple.ko".into(), fs::read(earlier::module(builder.cache(), &earlier, &builder.headers()?)?)?));
        make_image(run, "earlier", &files, &earlier_image, tally)?;
        Cluster::new(run, UPGRADE, [&earlier_image, &image])?.test("bash upgrade.sh", &packages, tally);
    }
    Ok(())
}

/// A job gets the script's own files, the suite's scripts, the manual's page, and `more`.
fn files(run: &Run, script: &Script, more: &[JobFile]) -> Result<Vec<JobFile>> {
    let mut files = script.with_files(more);
    files.push(("cluster.md".into(), fs::read(run.builder.tree().root().join(PAGE))?));
    for path in SCRIPTS {
        files.push(script::file(&run.builder, path)?);
    }
    Ok(files)
}

/// `release` is the argument of image.sh.
fn make_image(run: &Run, release: &str, packages: &[JobFile], image: &Path, tally: &mut Tally) -> Result<()> {
    let (builder, title) = (&run.builder, &format!("slurm, image of {release} release"));
    let base = builder.vendor_image_with(&PACKAGES.map(String::from))?;
    let script = Script::default().step("image", &format!("bash image.sh {release}"));
    let (machine, files) = (run.shortcuts().machine(&Machine::new(1, "1G")), files(run, &script, packages)?);
    let system = Payload::Vendor { kernel: &builder.vendor_with_workaround()?, arguments: "pti=off" };
    let job = Job {
        keep_image: true,
        words: &run.shortcuts().words(""),
        ..Job::new(&machine, system, image, &files, SHORT_TIMEOUT)
    };
    disk::copy(&base, image)?;
    script.read(&job::succeed(&job, title)?, title, &|_| true, tally);
    Ok(())
}

struct Cluster<'a> {
    run: &'a Run<'a>,
    title: &'a str,
    /// The images of a node's first boot and of its second one.
    images: [&'a Path; 2],
    /// The folder of the network's socket.
    folder: tempfile::TempDir,
    _keeps_switch: UnixStream,
}

impl<'a> Cluster<'a> {
    fn new(run: &'a Run, title: &'a str, images: [&'a Path; 2]) -> Result<Self> {
        let folder = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o700)).tempdir()?;
        Ok(Self { run, title, images, _keeps_switch: switch::start(&folder.path().join(SOCKET))?, folder })
    }

    /// Boots all nodes. The first one gets the files `more`, and runs the command.
    fn test(&self, command: &str, more: &[JobFile], tally: &mut Tally) {
        let [tests, member] = [command, "bash member.sh"].map(|command| Script::default().step("script", command));
        let nodes = [(1, &tests, more), (2, &member, &[]), (3, &member, &[])];
        let outcomes = std::thread::scope(|scope| {
            nodes
                .map(|(number, script, more)| {
                    scope.spawn(move || (self.boots(number, script, more), cpu_time::of_this_thread()))
                })
                .map(|thread| thread.join().expect("a boot does not panic"))
        });
        for ((number, script, _), (outcomes, time)) in nodes.into_iter().zip(outcomes) {
            cpu_time::add(time);
            let title = format!("{}, node{number}", self.title);
            match outcomes {
                Ok(outcomes) => outcomes.iter().for_each(|outcome| script.read(outcome, &title, &|_| true, tally)),
                Err(error) => tally.fail(&format!("{title}: the machine boots and powers off"), &format!("{error:#}")),
            }
        }
    }

    fn boots(&self, number: u8, script: &Script, more: &[JobFile]) -> Result<Vec<Outcome>> {
        let files = files(self.run, script, more)?;
        let first = self.boot(number, self.images[0], &files)?;
        match first.results().join(AGAIN).exists() {
            true => Ok(vec![first, self.boot(number, self.images[1], &files)?]),
            false => Ok(vec![first]),
        }
    }

    /// A node has one core with two hardware threads. MPI libraries need CMPXCHG16B.
    fn boot(&self, number: u8, image: &Path, files: &[JobFile]) -> Result<Outcome> {
        let (run, machine) = (self.run, Machine::new(2, "1G").with(["-cpu", "max", "-smp", "cores=1,threads=2"]));
        let machine =
            run.shortcuts().machine(&machine.with(qemu::private_network(&self.folder.path().join(SOCKET), number)));
        let system = Payload::Vendor { kernel: &run.builder.vendor_with_workaround()?, arguments: "" };
        let words = format!("{WORDS} init=/usr/local/sbin/read-only-init systemd.hostname=node{number}");
        let words = &run.shortcuts().words(&words);
        let timeout = if run.is_whole { TIMEOUT } else { SHORT_TIMEOUT };
        let job = Job { words, ..Job::new(&machine, system, image, files, timeout) };
        job::succeed(&job, &format!("{}, node{number}", self.title))
    }
}
