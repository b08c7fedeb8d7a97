//! `corectl self-test`: one thread goes every way between each compute core and Linux, before a user's job does.
//!
//! Processors and hypervisors differ where emulators do not. Each step begins with a system call, so that the thread has
//! the state that SYSRET leaves.

mod counters;
mod probes;
mod traps;
mod vectors;

use crate::driver::{Device, Driver};
use crate::error::Error;
use crate::place::{self, Target};
use crate::reservation;
use crate::state::Sysfs;
use crate::tool::system;
use cores::CoreList;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork};
use std::time::{Duration, Instant};

/// A step takes milliseconds on a real machine, and seconds in an emulator on a busy host.
const TIMEOUT: Duration = Duration::from_secs(30);

// The exit statuses of a step's process.
const RIGHT: i32 = 0;
const WRONG: i32 = 1;
const FEATURE_IS_OFF: i32 = 2;
const CORE_IS_BUSY: i32 = 3;
const REFUSED: i32 = 4;

/// A name for messages, and the work of the thread on a core. The work tells whether all was right, or returns `None`
/// if the machine lacks the feature.
type Step = (&'static str, fn(&Sysfs, u32) -> Option<bool>);

const ON_EACH_CORE: [Step; 8] = [
    ("a system call", |_, _| Some(traps::call())),
    ("a page fault", |_, _| Some(traps::fault())),
    ("a signal", |_, _| Some(traps::catch())),
    ("a stop", |_, _| Some(traps::stop())),
    ("an unmap", |_, _| Some(traps::unmap())),
    ("vector registers", |_, _| Some(vectors::travel())),
    ("a cleared huge page", |_, _| traps::huge_page()),
    ("a local call", |_, core| probes::local_call(core)),
];
/// These steps try Linux's side, which all cores share.
const ON_ONE_CORE: [Step; 3] = [
    ("a futex wake", |_, core| probes::futex(core)),
    ("a barrier", probes::barrier),
    ("a count of instructions", |_, _| counters::check()),
];

/// Waits for a step's process, and continues it if it stops. Returns its status, or what went wrong.
fn supervise(child: Pid) -> Result<Result<i32, String>, Error> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        let flags = WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED;
        match waitpid(child, Some(flags)).map_err(system("cannot wait for the test"))? {
            WaitStatus::Exited(_, status @ (RIGHT | FEATURE_IS_OFF | CORE_IS_BUSY)) => return Ok(Ok(status)),
            WaitStatus::Exited(_, WRONG) => return Ok(Err("gave a wrong result".into())),
            WaitStatus::Exited(..) => return Ok(Err("could not begin".into())),
            WaitStatus::Signaled(_, signal, _) => return Ok(Err(format!("ended the thread by {signal}"))),
            WaitStatus::Stopped(..) => kill(child, Signal::SIGCONT).map_err(system("cannot continue the test"))?,
            _ => std::thread::sleep(Duration::from_millis(2)),
        }
    }
    let _ = kill(child, Signal::SIGKILL);
    Ok(Err(format!("did not end within {} s", TIMEOUT.as_secs())))
}

fn list_of(core: u32) -> CoreList {
    CoreList::new(vec![core]).unwrap_or_default()
}

struct Test<'a> {
    device: Device,
    sysfs: &'a Sysfs,
    /// The cores that have passed all steps.
    passed: Vec<u32>,
    /// The names of the steps that were right on some core.
    right: Vec<&'static str>,
}

impl Test<'_> {
    /// The work of a step's process. Returns its status.
    fn work(&self, (_, work): Step, core: u32, may_be_busy: bool) -> i32 {
        let _ = nix::sys::prctl::set_pdeathsig(Signal::SIGKILL);
        match place::attach(&self.device, self.sysfs, Target::Caller, &list_of(core), None) {
            // The detach fails if the thread has lost its core on the way.
            Ok(_) => match (traps::call(), work(self.sysfs, core), self.device.detach(0, 0)) {
                (true, Some(true), Ok(())) => RIGHT,
                (true, None, Ok(())) => FEATURE_IS_OFF,
                _ => WRONG,
            },
            Err(Error::Busy { .. }) if may_be_busy => CORE_IS_BUSY,
            Err(error) => {
                eprintln!("corectl: {error}");
                REFUSED
            }
        }
    }

    /// Leaves out a core that Linux or a job needs, unless no other core can pass.
    fn try_core(&mut self, core: u32, is_last: bool) -> Result<(), Error> {
        let is_first = self.passed.is_empty();
        for step @ (name, _) in ON_EACH_CORE.into_iter().chain(ON_ONE_CORE.into_iter().filter(|_| is_first)) {
            // SAFETY: this program has one thread, so the child may do everything.
            let ForkResult::Parent { child } = unsafe { fork() }.map_err(system("cannot start the test"))? else {
                let status = self.work(step, core, !(is_first && is_last));
                // SAFETY: ends the child without the parent's exit handlers.
                unsafe { libc::_exit(status) }
            };
            let failure = |what| Error::Usage(format!("self-test: {name} on a compute core {what} (core {core})"));
            match supervise(child)?.map_err(failure)? {
                CORE_IS_BUSY => return Ok(()),
                RIGHT if !self.right.contains(&name) => self.right.push(name),
                _ => {}
            }
        }
        self.passed.push(core);
        Ok(())
    }

    fn report(&self, all: &[u32]) {
        println!("right on a compute core: {}", self.right.join(", "));
        println!("tried cores: {}", cores::list(&self.passed));
        let others: Vec<u32> = all.iter().copied().filter(|core| !self.passed.contains(core)).collect();
        if !others.is_empty() {
            println!("not tried, because they are in use or outside of the cpuset: cores {}", cores::list(&others));
        }
        for (name, _) in ON_EACH_CORE.iter().chain(&ON_ONE_CORE).filter(|(name, _)| !self.right.contains(name)) {
            println!("not tried, because the feature is off here: {name}");
        }
    }
}

/// Runs the steps on each of the `free` cores.
pub fn run(sysfs: &Sysfs, free: &CoreList) -> Result<(), Error> {
    let mut test = Test { device: Device::open()?, sysfs, passed: Vec::new(), right: Vec::new() };
    // A reservation of root's counts even if root's shell is confined to the service cores.
    if test.device.survey(0, false).is_ok_and(|survey| survey.is_some_and(|survey| survey.usable().is_empty())) {
        reservation::reserve(&test.device, sysfs, free, false)?;
    }
    for core in free.as_slice() {
        let result = test.try_core(*core, free.as_slice().last() == Some(core));
        // Linux forgets the settings of a socket or a cache that loses all its CPUs, so each core returns at once.
        let _ = test.device.give_back();
        result?;
    }
    test.report(sysfs.machine()?.compute_list().as_slice());
    Ok(())
}
