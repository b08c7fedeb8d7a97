//! Suites whose scripts run in parallel time, so that their counts do not depend on the host.

use crate::harness::script::Script;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use mk_emulator::job::JobFile;
use mk_emulator::parallel;
use mk_emulator::rig::Rig;

struct Boot {
    name: &'static str,
    /// Properties of QEMU's processor.
    processor: &'static str,
    script: &'static str,
    /// The script's runs of FWQ, from number 1 on, that must lose nothing. Run 0 is on Linux, and proves that losses show.
    silent_runs: u64,
}

const BOOT_MODE: &str = "boot mode";

const COUNTERS: [Boot; 4] = [
    Boot {
        name: "AMD",
        processor: "counters=1,resctrl=on,level=0x10,xlevel=0x80000022,model=1",
        script: "counters.sh amd",
        silent_runs: 2,
    },
    Boot {
        name: "Intel",
        // The stepping is 7, because Linux does not monitor the cache of this model's early steppings.
        processor: "counters=1,resctrl=on,level=0x10,vendor=GenuineIntel,family=6,model=85,stepping=7",
        script: "counters.sh intel",
        silent_runs: 2,
    },
    Boot { name: "faulty", processor: "counters=2,xlevel=0x80000022", script: "counters.sh faulty", silent_runs: 0 },
    Boot { name: "none", processor: "counters=0", script: "counters.sh none", silent_runs: 0 },
];

pub fn counters(run: &Run, tally: &mut Tally) -> Result<()> {
    let modules = run.builder.with_series(run.settings.kernel.unwrap_or_default()).test_modules()?;
    let files = [("skylake.ko".to_owned(), fs_err::read(modules.join("skylake.ko"))?)];
    boot_all(run, "counters", &COUNTERS[..if run.is_whole { COUNTERS.len() } else { 1 }], &files, &[], tally)
}

pub fn upcalls(run: &Run, tally: &mut Tally) -> Result<()> {
    let boot = |name, script, silent_runs| Boot { name, processor: "counters=0", script, silent_runs };
    let boots = [
        boot("rules", "upcalls.sh rules", 0),
        boot("load", "upcalls.sh load", 4),
        boot(BOOT_MODE, "upcalls.sh boot", 0),
    ];
    boot_all(run, "upcalls", &boots[..if run.is_whole { boots.len() } else { 1 }], &[], &[1, 3], tally)
}

fn boot_all(
    run: &Run,
    suite: &str,
    boots: &[Boot],
    files: &[JobFile],
    timed_runs: &[u64],
    tally: &mut Tally,
) -> Result<()> {
    let builder = run.builder.with_series(run.settings.kernel.unwrap_or_default());
    let rig = Rig::build(builder, &format!("ci/tests/{suite}"))?;
    for boot in boots.iter().filter(|boot| run.wants(boot.name)) {
        let title = format!("{suite}, {}", boot.name);
        let mut machine = parallel::machine(4, 2, 2, 1);
        let option = machine.extra.iter().position(|word| word == "-cpu").expect("the machine names its processor");
        machine.extra[option + 1] += &format!(",{}", boot.processor);
        let script = Script::default().step(suite, &format!("bash {}", boot.script));
        let start = if boot.name == BOOT_MODE { Rig::run_in_boot_mode } else { Rig::run };
        let (outcome, quanta) = start(&rig, &title, &machine, &script.with_files(files))?;
        script.read(&outcome, &title, &|_| true, tally);
        if boot.silent_runs > 0 {
            tally.record(
                &format!("{title}: no decoupled quantum loses an instruction"),
                judge(&quanta, boot.silent_runs, timed_runs),
            );
        }
    }
    Ok(())
}

/// In `timed_runs` the thread has asked for a timer, whose interrupts prove that the core listens.
pub fn judge(quanta: &str, silent_runs: u64, timed_runs: &[u64]) -> Result<()> {
    let timer = format!(" vector {}", abi::UPCALL_VECTOR);
    for run in 0..=silent_runs {
        let lines = Vec::from_iter(quanta.lines().filter(|line| line.starts_with(&format!("{run} "))));
        ensure!(lines.iter().any(|line| line.ends_with(" end")), "the emulator has not seen the end of run {run}");
        let (ticks, others): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.ends_with(&timer));
        ensure!(ticks.is_empty() != timed_runs.contains(&run), "the timer's interrupts in run {run} are {ticks:?}");
        let loss = others.iter().find(|line| line.split(' ').nth(3) != Some("0"));
        ensure!(loss.is_some() == (run == 0), "the first loss of run {run} is {loss:?}");
    }
    Ok(())
}
