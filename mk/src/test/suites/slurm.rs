//! A site's cluster: three nodes boot one read-only image that has Tacet's packages, systemd, munge and Slurm.
//!
//! A first machine makes the image (mk/tests/site/image.sh). Each node is then a job of its own. The first node has the
//! controller, and runs the tests (cluster.sh); the other jobs only wait for its word to end. The third node boots twice.

use super::site::WORDS;
use crate::machine::job::{self, Job, JobFile, Outcome};
use crate::machine::qemu::{self, Machine, System};
use crate::package::{self, Extent, Format, prebuilt};
use crate::support::{cpu_time, disk};
use crate::test::harness::script::{self, Script};
use crate::test::harness::suite::Run;
use crate::test::packages::{TIMEOUT, WITHOUT_TACET, files_of};
use crate::test::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

const TITLE: &str = "slurm";
const PACKAGES: [&str; 3] = ["dbus", "slurmctld", "slurmd"];
/// The page from which the scripts take their settings and the batch script.
const PAGE: &str = "docs/cluster.md";
/// Each node's number, and how often it boots.
const NODES: [(u8, usize); 3] = [(1, 1), (2, 1), (3, 2)];

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let (builder, folder) = (&run.builder, tempfile::tempdir()?);
    let (image, packages) = (folder.path().join("image.ext4"), folder.path().join("packages"));
    package::build_as(builder, Format::Deb, Extent::Module, &packages)?;
    prebuilt::pack(builder, &builder.module()?, &builder.vendor()?.version, Format::Deb, &packages)?;
    let mut files = files_of(&packages)?;
    files.push(("cluster.md".into(), fs::read(builder.tree().root().join(PAGE))?));
    for path in ["site/lib.sh", "site/image.sh", "site/cluster.sh", "site/member.sh", WITHOUT_TACET] {
        files.push(script::file(builder, path)?);
    }
    make_image(run, &files, &image, tally)?;

    // A free port makes this cluster's network unique on the host.
    let network = UdpSocket::bind("127.0.0.1:0")?.local_addr()?.port();
    let tests =
        Script::default().step("cluster", if run.is_whole { "bash cluster.sh whole" } else { "bash cluster.sh short" });
    let member = Script::default().step("member", "bash member.sh");
    let script_of = |number| if number == 1 { &tests } else { &member };
    let boots = |(number, count)| -> Result<Vec<Outcome>> {
        let files = script_of(number).with_files(&files);
        (0..count).map(|_| boot(run, number, network, &image, &files)).collect()
    };
    let outcomes = std::thread::scope(|scope| {
        NODES
            .map(|node| scope.spawn(move || (boots(node), cpu_time::of_this_thread())))
            .map(|thread| thread.join().expect("a boot does not panic"))
    });
    for ((number, _), (outcomes, time)) in NODES.into_iter().zip(outcomes) {
        cpu_time::add(time);
        let title = format!("{TITLE}, node{number}");
        match outcomes {
            Ok(outcomes) => outcomes
                .iter()
                .for_each(|outcome| script_of(number).read(outcome, &title, &|name| run.wants(name), tally)),
            Err(error) => tally.fail(&format!("{title}: the machine boots and powers off"), &format!("{error:#}")),
        }
    }
    Ok(())
}

fn make_image(run: &Run, files: &[JobFile], image: &Path, tally: &mut Tally) -> Result<()> {
    let (builder, title) = (&run.builder, &format!("{TITLE}, image"));
    let base = builder.vendor_image_with(&PACKAGES.map(String::from))?;
    let script = Script::default().step("image", "bash image.sh");
    let (machine, files) = (run.shortcuts().machine(&Machine::new(1, "1G")), script.with_files(files));
    let system = System::Vendor { kernel: &builder.vendor_with_workaround()?, arguments: "pti=off" };
    let job = Job {
        keep_image: true,
        words: &run.shortcuts().words(""),
        ..Job::new(&machine, system, image, &files, TIMEOUT)
    };
    disk::copy(&base, image)?;
    script.read(&job::succeed(&job, title)?, title, &|name| run.wants(name), tally);
    Ok(())
}

/// A node has one core with two hardware threads. MPI libraries need CMPXCHG16B.
fn boot(run: &Run, number: u8, network: u16, image: &Path, files: &[JobFile]) -> Result<Outcome> {
    let mut devices = Command::new("qemu-system-x86_64");
    qemu::private_network(devices.args(["-cpu", "max", "-smp", "cores=1,threads=2"]), network, number);
    let extra = devices.get_args().map(|word| word.to_string_lossy().into_owned()).collect();
    let machine = run.shortcuts().machine(&Machine { extra, ..Machine::new(2, "1G") });
    let system = System::Vendor { kernel: &run.builder.vendor_with_workaround()?, arguments: "" };
    let words = &run.shortcuts().words(&format!("{WORDS} systemd.hostname=node{number}"));
    job::succeed(&Job { words, ..Job::new(&machine, system, image, files, TIMEOUT) }, &format!("{TITLE}, node{number}"))
}
