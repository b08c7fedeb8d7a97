//! `tacet trial` on right and faulty processors, and on a machine that crashes.

use crate::machine::job::{self, Job, JobFile};
use crate::machine::parallel::{self, LONG_PAUSE_NS, Launch};
use crate::machine::qemu::{Machine, System};
use crate::test::harness::script::{self, Script};
use crate::test::harness::shortcuts::Shortcuts;
use crate::test::harness::suite::Run;
use crate::test::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use std::time::Duration;

/// A function of trial.sh, and the model of the counters (mk/qemu/counters.c).
const BOOTS: [(&str, u8); 3] = [("right", 1), ("faulty", 2), ("interrupts", 1)];

/// The machine starts again after a crash, and its firmware keeps the entries of pstore.
const CRASHING: &str = "-smp cores=2,threads=2 -action reboot=reset \
    -object memory-backend-ram,id=errors,size=256K -device acpi-erst,memdev=errors";

/// A script of mk/tests, with the library of the trial's tests and the module.
pub fn files(run: &Run, path: &str) -> Result<Vec<JobFile>> {
    let module = ("decouple.ko".to_owned(), fs::read(run.builder.module()?)?);
    Ok(vec![script::file(&run.builder, path)?, script::file(&run.builder, "trial/lib.sh")?, module])
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    for (name, counters) in BOOTS.into_iter().take(if run.is_whole { 3 } else { 2 }).filter(|(name, _)| run.wants(name))
    {
        in_parallel_time(run, name, counters, tally)?;
    }
    if run.wants("crashes") { crashes(run, tally) } else { Ok(()) }
}

fn in_parallel_time(run: &Run, name: &str, counters: u8, tally: &mut Tally) -> Result<()> {
    let (builder, title) = (&run.builder, &format!("trial, {name}"));
    let mut machine = parallel::machine(2, 2, 1, 1);
    let processor =
        format!("max,-cx16,-erms,-la57,counters={counters},resctrl=on,level=0x10,xlevel=0x80000022,model=1");
    machine.extra.extend(["-cpu".into(), processor]);
    let mut files = files(run, "trial/trial.sh")?;
    files.push(builder.compile_c("control", "mk/fwq-guest", ["control.c"])?);
    files.push(("speeds.ko".into(), fs::read(builder.test_modules()?.join("speeds.ko"))?));
    let script = Script::default().step("trial", &format!("bash trial.sh {name}"));
    let launch = Launch {
        title,
        machine: &machine,
        system: System::Vendor { kernel: &builder.vendor()?, arguments: "" },
        image: &builder.vendor_image_with(&[])?,
        files: &script.with_files(&files),
        pause_ns: LONG_PAUSE_NS,
        guess_seconds: 120,
    };
    let outcome = launch.run(builder)?.outcome;
    outcome.expect_success(title)?;
    script.read(&outcome, title, &|_| true, tally);
    Ok(())
}

fn crashes(run: &Run, tally: &mut Tally) -> Result<()> {
    const TITLE: &str = "trial, crashes";
    let machine = Machine { extra: CRASHING.split_whitespace().map(String::from).collect(), ..Machine::new(4, "1G") };
    // Each of the seven boots would pay for random addresses.
    let (machine, arguments) = (Shortcuts::On.machine(&machine), &Shortcuts::On.words("tsc=reliable nokaslr"));
    let script = Script::default().step("crashes", "bash crashes.sh");
    let system = System::Vendor { kernel: &run.builder.vendor_with_workaround()?, arguments };
    let (image, files) = (run.builder.vendor_image_with(&[])?, script.with_files(&files(run, "trial/crashes.sh")?));
    let job = Job::new(&machine, system, &image, &files, Duration::from_secs(1800));
    script.read(&job::succeed(&job, TITLE)?, TITLE, &|_| true, tally);
    Ok(())
}
