//! Boot mode's defences. No emulator speculates, so these tests show only that each defence is in its place.

mod code;
mod trace;

use super::devices::TIMEOUT;
use crate::harness::tally::Tally;
use anyhow::{Context, Result, ensure};
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::{self, Job, Outcome};
use mk_emulator::qemu::{Machine, Payload};

type Test = fn(&Builder) -> Result<()>;

const TESTS: [(&str, Test); 11] = [
    ("the microkernel returns and branches only by its thunks", code::microkernel),
    ("Linux and its modules return and branch only by their thunks", code::linux),
    ("on Zen 3 each border has the safe return's untraining, and VERW", |builder| trace::zen_3(builder, "")),
    ("a decoupled thread's call on Zen 3 has them, too", |builder| trace::zen_3(builder, "decouple --now")),
    ("on Zen 5 IBPB lies between a program and Linux", |builder| trace::zen_5(builder, "")),
    ("a decoupled thread's call on Zen 5 has it, too", |builder| trace::zen_5(builder, "decouple --now")),
    ("on Zen 3 IBPB lies between a program and a deputy", |builder| trace::deputy(builder, trace::ZEN_3)),
    ("so it does on Zen 5", |builder| trace::deputy(builder, trace::ZEN_5)),
    ("with mitigations=off no border has a defence", trace::without_defences),
    ("sysfs follows the command line, and Linux's address changes", command_line),
    ("each task has its own secret canary", canary),
];

/// Linux's reports of a page fault in ring 3, by the processor's error code.
const READ_OF_NO_PAGE: &str = "Exception in kernel code: trap 14 error 4 ";
const WRITE: &str = "Exception in kernel code: trap 14 error 7 ";
const FETCH: &str = "Exception in kernel code: trap 14 error 15 ";

/// The faults that the module `harm` commits, each with the words of Linux's report.
const FAULTS: [(&str, &str); 15] = [
    ("code", WRITE),
    ("constant", WRITE),
    ("late-constant", WRITE),
    ("module-code", WRITE),
    ("module-constant", WRITE),
    ("alias", WRITE),
    ("freed-alias", READ_OF_NO_PAGE),
    ("filter", WRITE),
    ("vdso", WRITE),
    ("data", FETCH),
    ("heap", FETCH),
    ("stack", FETCH),
    ("module-data", FETCH),
    ("depth", "stack overflow"),
    ("overrun", "stack-protector"),
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) {
    let mut record = |name: &str, test: &dyn Fn() -> Result<()>| {
        let name = format!("defences: {name}");
        if filter.is_none_or(|filter| name.contains(filter)) {
            tally.record(&name, test());
        }
    };
    for (name, test) in TESTS {
        record(name, &|| test(builder));
    }
    for (fault, report) in FAULTS {
        record(&format!("harm by {fault} ends in a report"), &|| harm(builder, fault, report));
    }
}

/// Runs a script on a machine with one service core. `each` gets the lines of the console.
fn boot(
    builder: &Builder,
    machine: &Machine,
    words: &str,
    script: &str,
    each: impl FnMut(Option<&str>),
) -> Result<Outcome> {
    let (kernel, archive) = builder.tacet_archive()?;
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let (image, files) = (builder.image()?, [("job.sh".to_owned(), script.into())]);
    job::run(&Job { words, ..Job::new(machine, system, &image, &files, TIMEOUT) }, each)
}

fn harm(builder: &Builder, fault: &str, report: &str) -> Result<()> {
    let script = format!("modprobe harm by=nothing && rmmod harm && echo harmless && modprobe harm by={fault}");
    let Outcome { console, log, status, .. } = boot(builder, &Machine::new(1, "512M"), "", &script, |_| {})?;
    let text = console + &log;
    ensure!(status.is_none() && text.contains("harmless") && text.contains(report), "status {status:?}:\n{text}");
    Ok(())
}

fn canary(builder: &Builder) -> Result<()> {
    let outcome = boot(builder, &Machine::new(1, "512M"), "", "modprobe harm by=canary", |_| {})?;
    ensure!(outcome.status == Some(0), "{}", outcome.console);
    Ok(())
}

fn command_line(builder: &Builder) -> Result<()> {
    let script = "grep ' _stext$' /proc/kallsyms; grep . /sys/devices/system/cpu/vulnerabilities/*";
    let look = |words| boot(builder, &Machine::new(1, "512M"), words, script, |_| {});
    let (unknown, off) = (look("mitigations=of")?, look("mitigations=off")?);
    ensure!(unknown.console.contains("spectre_v2:Mitigation: Retpolines"), "{}", unknown.console);
    ensure!(unknown.log.contains("mitigations=of"), "the log lacks the unknown value:\n{}", unknown.log);
    ensure!(off.console.contains("spectre_v2:Vulnerable"), "{}", off.console);
    let address = |outcome: &Outcome| {
        outcome.console.lines().find(|line| line.ends_with("_stext")).map(str::to_owned).context("no address")
    };
    // Two boots have the same address once in about a thousand runs.
    let first = address(&unknown)?;
    ensure!(first != address(&off)? || first != address(&look("")?)?, "three boots have {first}");
    Ok(())
}
