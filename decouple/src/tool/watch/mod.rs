//! The watcher of a job: a process beside the command that sleeps in the driver until the job computes on Linux, or ends.
//!
//! The watcher needs nothing inside the command, so it also works behind scripts and containers that lose the preload
//! library. It moves the thread that does the work, and says at the end if the work ran on Linux all the same.

mod follow;
mod round;
mod steady;

use crate::abi::{self, JobState, Member};
use crate::auto::Placer;
use crate::driver::{Device, Driver};
use crate::error::Error;
use crate::mode::Mode;
use crate::place::{self, Target};
use crate::plan::{Plan, Threads, When};
use crate::rank::{Launch, LocalRank};
use crate::state::Sysfs;
use crate::tool::report::{now_ns, siblings};
use crate::tool::{sibling, system};
use crate::{rank, reservation};
use cores::CoreList;
use nix::errno::Errno;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork};
use round::{Move, Rounds};
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Write;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// Less processor time on Linux is not worth a line.
const WORTH_TELLING_NS: u64 = 500_000_000;
/// Values of the plan's mark: the preload library has reached the moment of the move; the watcher has moved a thread.
const BY_LIBRARY: u8 = 1;
const BY_WATCHER: u8 = 2;

/// Makes the caller and all that it starts a job, and starts its watcher. Does nothing where no watcher can run.
pub fn start(plan: &Plan, name: &str, sysfs: &Sysfs) -> Result<(), Error> {
    // The watcher would become a child of the command, which may wait for all its children.
    let adopts_orphans = plan.pid == 1 || nix::sys::prctl::get_child_subreaper().unwrap_or(false);
    let mut device = Device::open()?;
    device.set_manner(plan.manner);
    match if adopts_orphans { Err(std::io::Error::from_raw_os_error(libc::ENOTTY)) } else { device.follow() } {
        Ok(()) => {}
        Err(source) if source.raw_os_error() != Some(libc::ENOTTY) => {
            return Err(Error::Refused { what: "follow the job", source });
        }
        Err(_) if plan.steady => {
            let text = "--when steady needs this release's module, and a parent process: in a container, start an init";
            return Err(Error::Usage(text.into()));
        }
        Err(_) => return Ok(()),
    }
    let failed = |errno: Errno| {
        let error = system("cannot start the job's watcher (see ulimit -u and pids.max)")(errno);
        if plan.steady {
            return Err(error);
        }
        eprintln!("decouple: {name}: warning: {error}");
        Ok(())
    };
    // SAFETY: this program has one thread, so its children may do everything.
    match unsafe { fork() } {
        Ok(ForkResult::Child) => {}
        Ok(ForkResult::Parent { child }) => match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, errno @ 1..)) => return failed(Errno::from_raw(errno)),
            _ => return Ok(()),
        },
        Err(errno) => return failed(errno),
    }
    // SAFETY: as above.
    let forked = unsafe { fork() };
    if let Ok(ForkResult::Child) = forked {
        leave_command([device.as_raw_fd(), plan.mark.fd]);
        // SAFETY: the plan's descriptor is open, and nothing else in this process uses it.
        let mark = unsafe { File::from_raw_fd(plan.mark.fd) };
        let mut watcher =
            Watcher { device, plan, sysfs, mark, refusal: None, busiest: None, with_library: HashMap::new() };
        let started_ns = now_ns();
        let line = watcher.run().unwrap_or_else(|error| Some(format!("warning: the watcher has failed: {error}")));
        for line in line.into_iter().chain(watcher.loss_to_siblings(started_ns)) {
            // One write, so that the lines of several ranks do not mix.
            let _ = std::io::stderr().write_all(format!("decouple: {name}: {line}\n").as_bytes());
        }
    }
    // SAFETY: ends the child without the parent's exit handlers.
    unsafe { libc::_exit(forked.map_or_else(|errno| errno as i32, |_| 0)) }
}

/// Gives up the command's pipes, directory and signals. Standard error and the descriptors `kept` stay.
fn leave_command(kept: [i32; 2]) {
    let _ = nix::sys::prctl::set_name(c"decouple-watch");
    let _ = nix::unistd::setpgid(Pid::from_raw(0), Pid::from_raw(0));
    let _ = std::env::set_current_dir("/");
    for ignored in [Signal::SIGTTOU, Signal::SIGUSR1, Signal::SIGUSR2] {
        // SAFETY: no handler is installed.
        let _ = unsafe { signal(ignored, SigHandler::SigIgn) };
    }
    let mut kept = [libc::STDERR_FILENO, kept[0], kept[1], i32::MAX];
    kept.sort_unstable();
    let mut first = 0;
    for fd in kept {
        if first < fd {
            // SAFETY: the owners of these descriptors are never dropped in this process.
            unsafe { libc::syscall(libc::SYS_close_range, first, fd - 1, 0) };
        }
        first = fd.saturating_add(1);
    }
}

struct Watcher<'a> {
    device: Device,
    plan: &'a Plan,
    sysfs: &'a Sysfs,
    mark: File,
    /// The reason why the last move failed.
    refusal: Option<Error>,
    /// The name and time of the thread that has computed longest on Linux.
    busiest: Option<(String, u64)>,
    /// The processes that will decouple themselves, with their programs.
    with_library: HashMap<i32, Option<PathBuf>>,
}

impl Watcher<'_> {
    /// Returns the line for the end of the job, if there is one.
    fn run(&mut self) -> std::io::Result<Option<String>> {
        let capacity = if self.plan.threads == Threads::Main { 1 } else { self.plan.cores.as_slice().len() };
        let (mut rounds, mut follow) = (Rounds::new(now_ns()), follow::Follow::new(capacity));
        let mut steady = self.plan.steady.then(|| steady::Steady::new(capacity, self.price_ns(capacity)));
        let flags = if self.plan.steady { abi::JOB_WAIT | abi::JOB_EACH } else { abi::JOB_WAIT };
        let mut start_ns = 0;
        loop {
            let (state, mut members) = self.device.job(flags)?;
            if state.events & abi::JOB_RECOUPLED != 0 {
                return Ok(None);
            }
            if state.events & (abi::JOB_RETURNED | abi::JOB_ENDED) != 0 {
                return Ok(self.verdict(&state, start_ns));
            }
            if state.events & abi::JOB_DECOUPLED == 0 {
                start_ns = state.linux_ns;
            }
            self.keep_movable(&state, &mut members);
            self.note_busiest(&members);
            let round = rounds.next(now_ns(), &members);
            match &mut steady {
                Some(steady) => self.perform(&steady.decide(&round)),
                None if self.plan.follows_work => self.perform(&follow.decide(&round)),
                None => {}
            }
        }
    }

    /// The time that the job loses when all its threads move and return.
    fn price_ns(&self, threads: usize) -> u64 {
        const HOTPLUG_NS: u64 = 5_000_000;
        if self.sysfs.mode() == Mode::Siblings {
            return HOTPLUG_NS;
        }
        // Cores change hands one after the other, and all ranks wait for the last.
        let all = || self.sysfs.split().map_or(1, |(_, compute)| compute.len());
        let cores = launch().local.map_or(threads, |local| local.of.map_or_else(all, |of| of as usize * threads));
        HOTPLUG_NS * cores as u64
    }

    fn mark(&self) -> u8 {
        let mut byte = [0];
        self.mark.read_at(&mut byte, 0).map_or(0, |_| byte[0])
    }

    /// Before the moment of the move, only processes that have lost the preload library are the watcher's business.
    fn keep_movable(&mut self, state: &JobState, members: &mut Vec<Member>) {
        if self.mark() == BY_LIBRARY || (self.plan.when == When::Now && state.events & abi::JOB_DECOUPLED != 0) {
            return;
        }
        // The mappings of a rank are long, and the watcher reads them on the rank's own CPU. So it does that once.
        let earlier = std::mem::take(&mut self.with_library);
        let has_library = |maps: Vec<u8>| String::from_utf8_lossy(&maps).contains("/libdecouple");
        for pid in members.iter().map(|thread| thread.pid).collect::<HashSet<_>>() {
            let program = self.sysfs.executable(pid);
            if earlier.get(&pid) == Some(&program)
                || program == std::env::current_exe().ok()
                || std::fs::read(format!("/proc/{pid}/maps")).map_or(true, has_library)
            {
                self.with_library.insert(pid, program);
            }
        }
        members.retain(|thread| thread.core >= 0 || !self.with_library.contains_key(&thread.pid));
    }

    fn note_busiest(&mut self, members: &[Member]) {
        let found = members.iter().filter(|thread| thread.core < 0).max_by_key(|thread| thread.run_ns);
        if let Some(thread) = found.filter(|thread| self.busiest.as_ref().is_none_or(|(_, ns)| *ns < thread.run_ns)) {
            self.busiest = Some((self.sysfs.process(thread.tid).comm, thread.run_ns));
        }
    }

    fn perform(&mut self, moves: &[Move]) {
        let mut vacated = None;
        for step in moves {
            match *step {
                // This fails only for a thread that has left its core by itself.
                Move::ToLinux(thread) => vacated = self.device.hand_over(thread.pid, thread.tid).ok().map(|()| thread),
                Move::ToCore(thread) => {
                    let former = vacated.take();
                    let core = former.map(|former| former.core as u32);
                    self.refusal = self.attach(thread, core).err();
                    if let (Some(former), Some(_)) = (former, &self.refusal) {
                        let _ = self.attach(former, core);
                    }
                }
            }
        }
        // A thread that returns for a phase of system calls wants its own CPU for them.
        if vacated.is_some() {
            let _ = self.device.give_back();
        }
    }

    fn attach(&self, thread: Member, vacated: Option<u32>) -> Result<(), Error> {
        let (plan, sysfs) = (self.plan, self.sysfs);
        let target = Target::Thread { pid: thread.pid, tid: thread.tid };
        let foreign = plan.reservation.filter(|&holder| !sysfs.descends(thread.pid, holder));
        let adopted = foreign.map(|holder| reservation::adopt(sysfs, holder)).transpose()?;
        let driver = adopted.as_ref().unwrap_or(&self.device);
        let core = if plan.auto {
            let near = CoreList::new(vacated.into_iter().collect()).unwrap_or_default();
            let block = if plan.threads == Threads::Main { &near } else { &plan.cores };
            Placer { driver, sysfs, launch: launch(), reservation: plan.reservation }.attach(target, block)?.core
        } else {
            place::attach(driver, sysfs, target, &plan.cores, plan.reservation)?
        };
        if self.mark() == 0 {
            let _ = self.mark.write_at(&[BY_WATCHER], 0);
        }
        if plan.verbose {
            let (tid, process) = (thread.tid, sysfs.process(thread.pid));
            let _ = writeln!(
                std::io::stderr(),
                "decouple: thread {tid} of {process} computes, and is decoupled onto core {core}"
            );
        }
        Ok(())
    }

    /// The first rank of a node speaks for all.
    fn loss_to_siblings(&self, started_ns: u64) -> Option<String> {
        let Launch { local, mpi, .. } = launch();
        let ranks = match local.filter(|_| mpi) {
            Some(LocalRank { rank: 0, of: Some(ranks) }) => ranks as usize,
            Some(LocalRank { of: Some(_), .. }) => return None,
            _ => 1,
        };
        if now_ns() - started_ns < sibling::MIN_NS || self.sysfs.mode() != Mode::Siblings {
            return None;
        }
        let (service, compute) = self.sysfs.split().ok()?;
        sibling::loss(&siblings(self.sysfs, &compute), self.plan.pid, ranks, service.as_slice().len())
    }

    /// `start_ns`: the job's processor time before its first move.
    fn verdict(&self, state: &JobState, start_ns: u64) -> Option<String> {
        let percent = |part: u64, rest: u64| u128::from(part) * 100 / u128::from(part + rest).max(1);
        let refusal = self.refusal.as_ref().filter(|error| error.errno() != libc::ESRCH).map(Error::to_string);
        if self.plan.steady {
            let share = percent(state.decoupled_ns, state.linux_ns + start_ns);
            let cause = refusal.map(|cause| format!(": {cause}")).unwrap_or_default();
            return Some(format!("decoupled for {share} % of its processor time{cause}"));
        }
        if state.events & abi::JOB_DECOUPLED == 0 {
            let lost = "a container, a script or a static program lost the preload library, and no thread computed long \
                        enough to be moved; put decouple right before the program";
            let cause = refusal.unwrap_or_else(|| lost.into());
            // The library and a program that fails have said their reasons.
            let is_silent = self.plan.when == When::AfterInit && self.mark() == 0 && state.status == 0;
            return is_silent.then(|| format!("warning: it ran on Linux: {cause}"));
        }
        if state.linux_ns <= state.decoupled_ns || state.linux_ns < WORTH_TELLING_NS {
            return None;
        }
        let name = self.busiest.as_ref().map(|(name, _)| format!(", such as {name:?},")).unwrap_or_default();
        let cause = refusal.unwrap_or_else(|| match self.plan.threads {
            Threads::Main => format!("other threads or processes{name} did the work; use --threads all, or put decouple before each program"),
            _ => format!("further threads or processes{name} got none of the cores {}; start fewer, or put decouple before each program", self.plan.cores),
        });
        Some(format!(
            "warning: {} % of its processor time was spent on Linux: {cause}",
            percent(state.linux_ns, state.decoupled_ns)
        ))
    }
}

/// `decouple` has checked these variables before it started the watcher.
fn launch() -> rank::Launch {
    rank::detect(|name| std::env::var(name).ok()).unwrap_or_default()
}
