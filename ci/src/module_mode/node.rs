//! The commands with which a site manages one node, under systemd: `tacet on`, `off` and `health`, and the unit.

use crate::harness::script::{self, Script};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use crate::installed::packages::TIMEOUT;
use crate::installed::site::WORDS;
use anyhow::Result;
use fs_err as fs;
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{CPU, Machine, Payload};

const TITLE: &str = "node";
/// A Skylake, which leaks data between siblings.
const PROCESSOR: &str = "vendor=GenuineIntel,family=6,model=85";

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let (builder, root) = (&run.builder, run.builder.tree().root());
    let files = [
        script::file(builder, "site/node.sh")?,
        builder.compile_c("killer.so", "ci/tests", ["-shared", "-fPIC", "killer.c"])?,
        ("decouple.ko".into(), fs::read(builder.module()?)?),
        ("decouple.tacet.service".into(), fs::read(root.join("mk/package/debian/decouple.tacet.service"))?),
        ("steering-crashed.json".into(), fs::read(root.join("decouple/tacet/tests/released/5dc8a383/stages.json"))?),
    ];
    let script = Script::default().step("node", if run.is_whole { "bash node.sh 1" } else { "bash node.sh 5" });
    let extra = ["-cpu", &format!("{CPU},{PROCESSOR}"), "-smp", "cores=2,threads=2"].map(String::from).into();
    let machine = run.shortcuts().machine(&Machine { extra, ..Machine::new(4, "1G") });
    let system = Payload::Vendor { kernel: &builder.vendor_with_workaround()?, arguments: "" };
    let (image, files) = (builder.vendor_image_with(&[])?, script.with_files(&files));
    let job = Job { words: &run.shortcuts().words(WORDS), ..Job::new(&machine, system, &image, &files, TIMEOUT) };
    script.read(&job::succeed(&job, TITLE)?, TITLE, &|name| run.wants(name), tally);
    Ok(())
}
