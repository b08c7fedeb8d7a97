//! `--account`: the watcher reads the driver's events and the program's waits in each round, and keeps the rank's file.
//!
//! A failure costs only the account.

use super::process::Voice;
use crate::driver::sysfs::Sysfs;
use crate::driver::{Device, abi};
use crate::mpi::rank::{Launch, own_variable};
use decouple_account::cause::{Cause, Setting};
use decouple_account::job::Job;
use decouple_account::launcher;
use decouple_account::rank::{Identity, Rank};
use decouple_account::recorder::{Event, Recorder, What};
use decouple_account::waits::{self, Ring};
use nix::errno::Errno;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

/// A batch system kills the watcher with its job. So the file is also written at the start, whenever the job's age has doubled,
/// and at least so often.
const SAVED_EVERY_NS: u64 = 30_000_000_000;
const LEAST_PAUSE_NS: u64 = 1_000_000_000;
/// Rank 0 waits so long for the other ranks' files. The driver holds the rank's exit for two seconds.
const PATIENCE: Duration = Duration::from_millis(1200);
/// A larger job has too many files for that time.
const MOST_JOINED: u32 = 256;
/// Linux has no call from this number on. All count as one, so that the file stays small.
const UNKNOWN_CALL: u16 = 512;
/// The causes and the steps that the terminal gets.
const TOLD: usize = 6;

pub struct Ledger {
    folder: PathBuf,
    identity: Identity,
    recorder: Recorder,
    /// The number by which the program finds the ring of its waits.
    pub ring_id: i32,
    ring: &'static Ring,
    next_wait: u64,
    /// The driver's clock at the begin.
    began: abi::Events,
    /// The job's age at the last reading.
    age_ns: u64,
    save_at_ns: u64,
}

/// Makes a ring in System V's shared memory. Linux removes it with its last user, and the program needs no descriptor for it.
fn make_ring() -> io::Result<(i32, &'static Ring)> {
    // SAFETY: the calls take numbers, and make a new mapping of the ring's size, which stays for ever. Zeros are valid atomics.
    unsafe {
        let id = Errno::result(libc::shmget(libc::IPC_PRIVATE, size_of::<Ring>(), 0o600))?;
        let address = Errno::result(libc::shmat(id, std::ptr::null(), 0));
        libc::shmctl(id, libc::IPC_RMID, std::ptr::null_mut());
        Ok((id, &*address?.cast()))
    }
}

fn identify(program: &str, launch: Launch, setting: Setting) -> io::Result<Identity> {
    let (pid, host) = (std::process::id(), std::fs::read_to_string("/proc/sys/kernel/hostname")?.trim().to_owned());
    let began_ns =
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_err(io::Error::other)?.as_nanos() as u64;
    let starter = launch.launcher(&Sysfs::default(), pid as i32);
    let words = starter.and_then(|starter| std::fs::read_to_string(format!("/proc/{starter}/cmdline")).ok());
    let named = launch.local.and_then(|_| launcher::place(own_variable, &words.unwrap_or_default()));
    // The ranks of an unknown launcher join only within their node.
    let local = launch.local.zip(starter).map(|(local, starter)| (format!("{host}.{starter}"), local.rank, local.of));
    let (job, rank, ranks) =
        named.or(local).unwrap_or_else(|| (format!("{host}.{pid}.{}", began_ns / 1_000_000_000), 0, Some(1)));
    Ok(Identity { job, rank, ranks, program: program.into(), host, began_ns, setting })
}

fn what(event: &abi::Event) -> What {
    let cause = match u32::from(event.kind) {
        abi::EVENT_CAME => return What::Came,
        abi::EVENT_LEFT => return What::Left,
        abi::EVENT_CALL => Cause::Call(event.number.min(UNKNOWN_CALL)),
        abi::EVENT_FAULT => Cause::PageFault,
        abi::EVENT_TRAP => Cause::Trap,
        abi::EVENT_STOP => Cause::Stop,
        abi::EVENT_OWN_THREAD => Cause::OwnThread,
        abi::EVENT_OTHER_PROCESS => Cause::OtherProcess,
        abi::EVENT_RECLAIM => Cause::Reclaim,
        abi::EVENT_SIBLING => Cause::Sibling,
        _ => Cause::Unrecorded,
    };
    match (event.end, u32::from(event.flags) & abi::EVENT_DIVERTED) {
        (0, _) => What::Unfinished(cause),
        (_, 0) => What::Lost(cause),
        _ => What::Diverted(cause),
    }
}

impl Ledger {
    /// Has the driver log the job that `device` follows, before any of its threads has a core.
    pub fn open(device: &Device, folder: &Path, program: &str, launch: Launch, setting: Setting) -> io::Result<Self> {
        let (folder, identity) = (std::path::absolute(folder)?, identify(program, launch, setting)?);
        let began = device.events(&mut Vec::new()).map_err(|error| match error.kind() {
            io::ErrorKind::QuotaExceeded => io::Error::other("you have too many jobs with an account on this node"),
            _ => error,
        })?;
        let file = identity.file(&folder);
        // A requeued job has its former name.
        if file.exists() {
            std::fs::rename(&file, file.with_extension(format!("json.before-{}", identity.began_ns)))?;
        }
        std::fs::create_dir_all(identity.folder(&folder))?;
        let (ring_id, ring) = make_ring()?;
        let recorder = Recorder::new(identity.clone());
        Ok(Self { folder, identity, recorder, ring_id, ring, next_wait: 0, began, age_ns: 0, save_at_ns: 0 })
    }

    fn read(&mut self, device: &Device) -> io::Result<()> {
        let abi::Events { now: origin, ns_per_billion, .. } = self.began;
        let ns = |ticks: u64| (ticks.saturating_sub(origin) as f64 * ns_per_billion as f64 / 1e9) as u64;
        let (mut batch, mut events) = (waits::read(self.ring, &mut self.next_wait), Vec::new());
        let now = device.events(&mut events)?.now;
        batch.waits.iter_mut().for_each(|wait| (wait.begin, wait.end) = (ns(wait.begin), ns(wait.end)));
        let event = |event: &abi::Event| Event {
            what: what(event),
            thread: event.tid,
            begin: ns(event.begin),
            end: ns(event.end),
        };
        self.recorder.add(batch, events.iter().map(event));
        self.age_ns = ns(now);
        Ok(())
    }

    /// The account so far, with the calls that have not returned.
    fn account(&mut self, device: &Device, has_ended: bool) -> io::Result<Rank> {
        device.log_unfinished()?;
        self.read(device)?;
        Ok(self.recorder.account(self.age_ns, has_ended))
    }

    pub fn round(&mut self, device: &Device) -> io::Result<()> {
        if self.age_ns < self.save_at_ns {
            return self.read(device);
        }
        // A full disk may have room again at the job's end, where a failure is told.
        let _ = self.account(device, false)?.write(&self.folder);
        self.save_at_ns = self.age_ns + self.age_ns.clamp(LEAST_PAUSE_NS, SAVED_EVERY_NS);
        Ok(())
    }

    /// The job was only a script around a launcher, whose ranks have accounts of their own.
    pub fn discard(self) -> io::Result<()> {
        std::fs::remove_file(self.identity.file(&self.folder))?;
        std::fs::remove_dir(self.identity.folder(&self.folder))
    }

    /// Writes the file. Rank 0 also tells the job's account.
    pub fn close(mut self, device: &Device, voice: &Voice) -> io::Result<()> {
        let own = self.account(device, true)?;
        own.write(&self.folder)?;
        if self.identity.rank == 0 {
            let lines = self.join(own).map_or(Vec::new(), |job| job.lines(TOLD));
            let folder = self.identity.folder(&self.folder);
            let lines = lines.into_iter().chain([format!("the whole account: fwq report {}", folder.display())]);
            lines.for_each(|line| voice.say(Some(line)));
        }
        Ok(())
    }

    /// The ranks have had their files since their start. So a rank without one writes to another disk, and is not waited for.
    fn join(&self, own: Rank) -> Option<Job> {
        let (size, deadline) = (self.identity.ranks.filter(|&ranks| ranks <= MOST_JOINED)?, Instant::now() + PATIENCE);
        let other = |rank| loop {
            let found = Rank::read(&Identity { rank, ..self.identity.clone() }.file(&self.folder)).ok();
            if found.as_ref().is_none_or(|rank| rank.has_ended) || Instant::now() >= deadline {
                return found;
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        Some(Job { ranks: [own].into_iter().chain((1..size).filter_map(other)).collect() })
    }
}
