//! Follows a system call instruction by instruction, from a program through the microkernel into Linux and back,
//! and the way from a program to a deputy.

use crate::microkernel::steps::address;
use crate::microkernel::stub::{self, RCX, Stub};
use abi::SAFE_RETURN_OFFSET;
use anyhow::{Context, Result, bail, ensure};
use mk_build::Builder;
use mk_emulator::qemu::{CPU, Machine};
use std::ops::Range;

pub const ZEN_3: u32 = 0x19;
pub const ZEN_5: u32 = 0x1a;
const PRED_CMD: u64 = 0x49;
const MOST_STEPS: usize = 100_000;
const MOST_TRAPS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Party {
    Program,
    Microkernel,
    Linux,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Untraining,
    SafeReturn,
    Return,
    IndirectBranch,
    /// A call that returns into INT3: a part of a retpoline, or of the filling of the return predictions.
    Trap,
    Ibpb,
    Verw,
    Other,
}

/// The instructions that one party executes in a row.
type Stay = (Party, Vec<Step>);

fn step_at(stub: &mut Stub, rip: u64) -> Result<Step> {
    let (code, offset) = (stub.ask(&format!("m{rip:x},6"), "")?, rip % (2 << 20));
    let is = |begin| code.starts_with(begin);
    // Up to four prefixes, FF, and the register field 2 or 4.
    let operand = code.trim_start_matches("2e").trim_start_matches("41").strip_prefix("ff");
    let field = operand.and_then(|rest| u8::from_str_radix(rest.get(..2)?, 16).ok()).map(|byte| byte >> 3 & 7);
    Ok(match () {
        () if is("66900faee8") && offset == 0 => Step::Untraining,
        () if is("c3") && offset == SAFE_RETURN_OFFSET + 5 => Step::SafeReturn,
        () if is("c3") => Step::Return,
        () if matches!(field, Some(2 | 4)) => Step::IndirectBranch,
        () if is("e801000000cc") => Step::Trap,
        () if is("0f30") && stub.register(RCX)? == PRED_CMD => Step::Ibpb,
        () if is("0f002d") => Step::Verw,
        () => Step::Other,
    })
}

fn party_at(rip: u64, linux: &Range<u64>) -> Party {
    match rip {
        _ if rip >> 63 == 1 => Party::Microkernel,
        _ if linux.contains(&rip) => Party::Linux,
        _ => Party::Program,
    }
}

/// Stops when this core comes to the handler.
fn await_core(stub: &mut Stub, handler: u64, core: u32) -> Result<()> {
    let thread = format!("thread:{:02x}", core + 1);
    stub.ask(&format!("Z1,{handler:x},1"), "OK")?;
    while !stub.ask("c", "T05")?.contains(&thread) {
        stub.ask(&format!("z1,{handler:x},1"), "OK")?;
        stub.step()?;
        stub.ask(&format!("Z1,{handler:x},1"), "OK")?;
    }
    stub.ask(&format!("z1,{handler:x},1"), "OK").map(drop)
}

/// The microkernel's steps from a trap of core 0 to Linux, for the first trap that passes `deputy`.
fn follow_to_deputy(stub: &mut Stub, handler: u64, deputy: u64, linux: &Range<u64>) -> Result<Vec<Step>> {
    for _ in 0..MOST_TRAPS {
        await_core(stub, handler, 0)?;
        let (mut steps, mut rip, mut has_passed) = (Vec::new(), handler, false);
        while party_at(rip, linux) == Party::Microkernel {
            ensure!(steps.len() < MOST_STEPS, "core 0 stays in the microkernel");
            has_passed |= rip == deputy;
            steps.push(step_at(stub, rip)?);
            stub.ask("vCont;s:1", "T05")?;
            rip = stub.rip()?;
        }
        if has_passed && linux.contains(&rip) {
            return Ok(steps);
        }
    }
    bail!("none of {MOST_TRAPS} traps has led to a deputy")
}

/// The stays of one system call of the program on this core: the microkernel's, Linux's, and so on until the program runs.
fn follow(stub: &mut Stub, handler: u64, linux: &Range<u64>, core: u32) -> Result<Vec<Stay>> {
    let step = format!("vCont;s:{:x}", core + 1);
    await_core(stub, handler, core)?;
    let mut stays: Vec<Stay> = Vec::new();
    for _ in 0..MOST_STEPS {
        let rip = stub.rip()?;
        let party = party_at(rip, linux);
        if stays.last().is_none_or(|stay| stay.0 != party) {
            // The first call was under way already.
            if let Some(first) =
                stays.iter().position(|stay| stay.0 == Party::Program).filter(|_| party == Party::Program)
            {
                return Ok(stays.split_off(first + 1));
            }
            stays.push((party, Vec::new()));
        }
        let taken = step_at(stub, rip)?;
        stays.last_mut().context("a stay")?.1.push(taken);
        stub.ask(&step, "T05")?;
    }
    bail!("the program has not run twice within {MOST_STEPS} instructions")
}

/// Lets `watch` use the stub while the `programs` run, on a processor of one of AMD's families. It gets the place of Linux's code.
fn observe<T>(
    builder: &Builder,
    (cores, family, words): (u32, u32, &str),
    programs: &str,
    watch: impl Fn(&mut Stub, &Range<u64>) -> Result<T>,
) -> Result<T> {
    let folder = tempfile::tempdir()?;
    let socket = folder.path().join("gdb");
    let machine =
        Machine::new(cores, "512M").with(["-cpu", &format!("{CPU},family={family}")]).with(stub::options(&socket));
    // The guest's clock stands while the trace is taken.
    let script = format!(
        "text=$(sed -n 's/ . _[se]text$//p' /proc/kallsyms | xargs)
         {programs} & sleep 2; echo text $text; sleep 3; kill $!"
    );
    let mut seen = None;
    let outcome = super::boot(builder, &machine, words, &script, |line| {
        let Some((start, end)) = line.and_then(|line| line.strip_prefix("text ")?.split_once(' ')) else { return };
        let [start, end] = [start, end].map(|hex| u64::from_str_radix(hex, 16).unwrap_or(0));
        seen = Some(Stub::connect(&socket).and_then(|mut stub| {
            let watched = watch(&mut stub, &(start..end));
            stub.send("D").and(watched)
        }));
    })?;
    seen.with_context(|| format!("the job has not begun:\n{}\n{}", outcome.console, outcome.log))?
}

/// A call of a program that `prefix` starts.
fn trace(builder: &Builder, family: u32, words: &str, prefix: &str) -> Result<Vec<Stay>> {
    let (core, handler) = (u32::from(!prefix.is_empty()), address(&builder.kernel()?, "handle_user_syscall")?);
    let program = format!("{prefix} dd if=/dev/zero of=/dev/null bs=1");
    let stays =
        observe(builder, (core + 1, family, words), &program, |stub, linux| follow(stub, handler, linux, core))?;
    let parties = Vec::from_iter(stays.iter().map(|stay| stay.0));
    ensure!(parties.starts_with(&[Party::Microkernel, Party::Linux]), "the call has not reached Linux: {parties:?}");
    Ok(stays)
}

fn count(steps: &[Step], kind: Step) -> usize {
    steps.iter().filter(|&&step| step == kind).count()
}

/// The steps before a party's first return.
fn before_return((_, steps): &Stay) -> &[Step] {
    steps.split(|step| matches!(step, Step::Return | Step::SafeReturn)).next().unwrap_or_default()
}

pub fn zen_3(builder: &Builder, prefix: &str) -> Result<()> {
    let stays = trace(builder, ZEN_3, "", prefix)?;
    // A safe return uses only the prediction that it has just made, so the program's ones need no replacement.
    for (party, steps) in &stays {
        ensure!(count(steps, Step::Return) + count(steps, Step::IndirectBranch) == 0, "{party:?} leaves its thunks");
    }
    for stay in &stays[..2] {
        ensure!(before_return(stay).contains(&Step::Untraining), "{:?} returns before its untraining", stay.0);
    }
    let last = stays.last().and_then(|(_, steps)| steps.iter().nth_back(1));
    ensure!(last == Some(&Step::Verw), "the last instruction before the return to the program is no VERW");
    Ok(())
}

pub fn zen_5(builder: &Builder, prefix: &str) -> Result<()> {
    let stays = trace(builder, ZEN_5, "", prefix)?;
    ensure!(count(&stays[0].1, Step::Ibpb) == 1, "there is not one IBPB before Linux");
    ensure!(count(before_return(&stays[1]), Step::Trap) >= 32, "Linux keeps the program's predictions of returns");
    Ok(())
}

/// A deputy can go on in the middle of Linux's code, and so pass none of the defences of Linux's entry.
pub fn deputy(builder: &Builder, family: u32) -> Result<()> {
    let kernel = builder.kernel()?;
    let (handler, deputy) = (address(&kernel, "handle_trap")?, address(&kernel, "microkernel::deputy::leave")?);
    // The ticks of the decoupled program go to the core of the other one.
    let programs = "timeout 6 taskset -c 0 sh -c 'while :; do :; done' & decouple --now sh -c 'while :; do :; done'";
    let steps =
        observe(builder, (2, family, ""), programs, |stub, linux| follow_to_deputy(stub, handler, deputy, linux))?;
    ensure!(steps.contains(&Step::Ibpb), "no IBPB lies before the deputy");
    Ok(())
}

pub fn without_defences(builder: &Builder) -> Result<()> {
    for (party, steps) in trace(builder, ZEN_3, "mitigations=off", "")? {
        let is_defence = |step: &&Step| !matches!(step, Step::Return | Step::IndirectBranch | Step::Other);
        let defences = Vec::from_iter(steps.iter().filter(is_defence));
        ensure!(defences.is_empty(), "{party:?}: {defences:?}");
    }
    Ok(())
}
