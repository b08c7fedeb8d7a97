//! An ordinary user's random calls to /dev/decouple, /dev/xpmem and their files, beside another user's
//! decoupled ranks.

use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_build::support::progress::Step;
use mk_build::support::tail;
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{Machine, Payload};
use std::time::Duration;

/// One core is Linux's, one belongs to a rank, and the calls have the third.
const CORES: u32 = 3;
/// Time limit for a thousand calls. It is far more than any machine needs: a longer run hangs.
const PATIENCE_PER_1000: Duration = Duration::from_secs(5);

/// Makes `calls` random calls.
pub fn run(builder: &Builder, calls: u64, seed: u64, tally: &mut Tally) -> Result<()> {
    let name = format!("driver: {calls} random calls of a user from seed {seed} reach no other user");
    tally.record(&name, fuzz(builder, calls, seed));
    Ok(())
}

fn fuzz(builder: &Builder, calls: u64, seed: u64) -> Result<()> {
    let program = super::guest::compile(builder)?.join("bin/decouple-fuzz");
    let (kernel, archive) = builder.tacet_archive()?;
    let command = format!("./decouple-fuzz {calls} {seed} >/dev/hvc0 2>&1");
    let script = Script::default().step("fuzz", &script::one_test("the random calls", &command));
    let patience = PATIENCE_PER_1000 * (calls / 1000).try_into().unwrap_or(u32::MAX);
    let machine = Machine::new(CORES, "1G");
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let image = builder.image()?;
    let files = script.with_files(&[("decouple-fuzz".into(), fs::read(program)?)]);
    let timeout = Duration::from_secs(300) + patience;
    let job = Job::new(&machine, system, &image, &files, timeout);
    let title = format!("fuzzing /dev/decouple, {calls} calls");
    let mut step = Step::begin(builder.cache(), &title, (calls / 4_000) as u32 + 20)?;
    let mut made = 0;
    let outcome = job::run(&job, |line| {
        made = line.and_then(calls_made).unwrap_or(made);
        step.tell(Some(made as f64 / calls as f64), &format!("{made} calls"));
    })?;
    script.verdict(&outcome).with_context(|| tail::lines(&outcome.console, 40))?;
    if made < calls {
        bail!("only {made} of {calls} calls were made:\n{}", outcome.console);
    }
    step.done();
    Ok(())
}

/// The number in a line `N calls of seed ...` of the fuzzer.
fn calls_made(line: &str) -> Option<u64> {
    line.split_once(" calls of seed ")?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_fuzzers_lines_are_counted() {
        assert_eq!(super::calls_made("20000 calls of seed 7 by 1 processes, 9 had an effect"), Some(20000));
        assert_eq!(super::calls_made("after 9 calls the fuzzer ended with 0x9"), None);
    }
}
