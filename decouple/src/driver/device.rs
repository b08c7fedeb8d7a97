//! The driver's interface, which tests replace by a fake.

use crate::driver::abi;
use crate::driver::survey::Survey;
use crate::error::Error;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// How decoupled threads use their cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Manner {
    /// Whether threads answer system calls themselves that do not need Linux (getpid, sched_yield).
    pub local_calls: bool,
    /// Whether boot mode's Linux executes the other calls on a service core, and not on the thread's own.
    pub remote_calls: bool,
    /// Number of threads that take turns on a core; 1: each has its own.
    pub per_core: u32,
    /// Time slice in microseconds, after which a thread must let others on its core run, even if it
    /// makes no system call; 0: none.
    pub slice_us: u32,
}

impl Manner {
    /// Longest time slice that the driver accepts, in microseconds.
    pub const LONGEST_SLICE: u32 = u32::MAX >> abi::SLICE_SHIFT;

    fn flags(self) -> u32 {
        let calls = if self.local_calls { 0 } else { abi::ALL_CALLS };
        let share = if self.per_core > 1 { abi::SHARE | self.slice_us << abi::SLICE_SHIFT } else { 0 };
        let remote = if self.remote_calls { abi::REMOTE_CALLS } else { 0 };
        calls | share | remote
    }
}

impl Default for Manner {
    fn default() -> Self {
        Self { local_calls: true, remote_calls: false, per_core: 1, slice_us: 0 }
    }
}

/// The requests of `/dev/decouple`. Errors are the driver's errno; [`crate::driver::moves`] puts them into words.
pub trait Driver {
    /// Decouples a thread; returns the core that it took. See [`abi::Attach`].
    fn attach(&self, pid: i32, tid: i32, core: Option<u32>) -> io::Result<u32>;
    /// Sets how threads that are decoupled from now on use their cores.
    fn set_manner(&mut self, manner: Manner);
    /// Brings a thread back.
    fn detach(&self, pid: i32, tid: i32) -> io::Result<()>;
    /// Reserves cores for this open file; bit c is core c. `occupied`: also cores that a thread
    /// has.
    fn reserve(&self, cores: abi::Cores, occupied: bool) -> io::Result<()>;
    /// Gives back cores that this open file reserved.
    fn release(&self, cores: abi::Cores) -> io::Result<()>;
    /// All CPUs as thread `tid` sees them (0: the caller). With `others` the survey tells to which CPUs other processes
    /// are bound.
    fn survey(&self, tid: i32, others: bool) -> io::Result<Survey>;
}

/// The open device.
#[derive(Debug)]
pub struct Device {
    file: File,
    manner: Manner,
}

impl Device {
    /// Opens `/dev/decouple`.
    pub fn open() -> Result<Self, Error> {
        let file = OpenOptions::new().read(true).write(true).open(abi::DEVICE).map_err(|error| {
            match error.raw_os_error() {
                Some(libc::ENOENT | libc::ENXIO | libc::ENODEV) => Error::NotTacet,
                Some(libc::EACCES) => Error::NotAdmitted,
                _ => Error::Device(error),
            }
        })?;
        Ok(Self { file, manner: Manner::default() })
    }

    /// The CPUs from the view of the calling thread; `None` if the caller cannot open the device.
    pub fn own_survey() -> Option<Survey> {
        Self::open().ok()?.survey(0, false).ok()
    }

    /// Takes over a descriptor of the device, for instance one that holds a reservation.
    ///
    /// # Safety
    /// `fd` is open and nobody else owns it.
    pub unsafe fn from_raw(fd: i32) -> Result<Self, Error> {
        // SAFETY: the caller gives up the descriptor.
        let device = Self { file: File::from(unsafe { OwnedFd::from_raw_fd(fd) }), manner: Manner::default() };
        // This request only checks that the file is the device, whatever version the kernel has.
        device.call(abi::VERSION, &mut abi::Version::default()).map_err(Error::Device)?;
        Ok(device)
    }

    /// Lets the descriptor live on across exec.
    pub fn keep_across_exec(&self) -> io::Result<()> {
        // SAFETY: fcntl on a descriptor that we own; F_SETFD takes an int.
        match unsafe { libc::fcntl(self.file.as_raw_fd(), libc::F_SETFD, 0) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }

    /// Maps memory of process `pid` into the caller's; returns where. Check the mark before and after each use; see [`abi::Window`].
    pub fn window(&self, pid: i32, address: u64, size: u64, write: bool) -> io::Result<u64> {
        let flags = if write { abi::WINDOW_WRITE } else { 0 };
        let mut request = abi::Window { pid, flags: flags | abi::WINDOW_BRIEF, address, size, window: 0 };
        self.call(abi::WINDOW, &mut request)?;
        Ok(request.window)
    }

    /// Sets the table of turns of a core that threads share; see [`abi::Turns`].
    pub fn set_turns(&self, core: u32, tids: &[i32]) -> io::Result<()> {
        let invalid = |_| io::Error::from_raw_os_error(libc::EINVAL);
        let core = i32::try_from(core).map_err(invalid)?;
        let mut request = abi::Turns { core, count: tids.len() as u32, tids: [0; abi::TURNS_MAX] };
        match request.tids.get_mut(..tids.len()) {
            Some(table) => table.copy_from_slice(tids),
            None => return Err(io::Error::from_raw_os_error(libc::EINVAL)),
        }
        self.call(abi::TURNS, &mut request)
    }

    /// Waits until Linux has the free cores again that the module has borrowed.
    pub fn give_back(&self) -> io::Result<()> {
        self.call(abi::GIVE_BACK, &mut ())
    }

    /// Makes the calling thread and all that it starts a job, as long as this file is open.
    pub fn follow(&self) -> io::Result<()> {
        self.call(abi::FOLLOW, &mut ())
    }

    /// Adds a running thread to the job of this file. The first one begins the job, which ends with its process.
    pub fn adopt(&self, tid: i32) -> io::Result<()> {
        self.call_with_number(abi::ADOPT, tid as libc::c_ulong)
    }

    /// Ends the watchers of all jobs, or else those of the jobs whose first process has ended.
    pub fn dismiss_watchers(&self, all: bool) -> io::Result<()> {
        self.call_with_number(abi::DISMISS, all.into())
    }

    /// Makes later moves of the calling process cheaper. Call it while the process has few mappings.
    pub fn prepare(&self) -> io::Result<()> {
        self.call(abi::PREPARE, &mut ())
    }

    /// Tells the driver how the threads of the calling process get cores; see [`abi::Team`].
    pub fn set_team(&self, flags: u32, limit: u32, cores: &[u32], helper: i32) -> io::Result<()> {
        let (count, cores) = (cores.len() as u32, cores.as_ptr() as u64);
        self.call(abi::TEAM, &mut abi::Team { flags, limit, count, helper, cores })
    }

    /// The job that this file follows, or else the caller's, with its first threads. `flags`: [`abi::JOB_WAIT`].
    pub fn job(&self, flags: u32) -> io::Result<(abi::JobState, Vec<abi::Member>)> {
        const MAX_MEMBERS: u32 = 4096;
        let mut state = abi::JobState { flags, count: 64, ..Default::default() };
        loop {
            let mut members = vec![abi::Member::default(); state.count as usize];
            state.members = members.as_mut_ptr() as u64;
            self.call(abi::JOB, &mut state)?;
            state.count = state.count.min(MAX_MEMBERS);
            if state.count as usize <= members.len() {
                members.truncate(state.count as usize);
                return Ok((state, members));
            }
            state.flags = 0;
        }
    }

    /// The forwarded traps of the job that this file follows. `flags`: [`abi::COSTS_SPEAK`].
    pub fn costs(&self, flags: u32) -> io::Result<abi::Costs> {
        let mut costs = abi::Costs { flags, ..Default::default() };
        self.call(abi::COSTS, &mut costs).map(|()| costs)
    }

    /// Appends the new events of the job that this file follows to `all`, and returns their clock. The first call begins the log.
    pub fn events(&self, all: &mut Vec<abi::Event>) -> io::Result<abi::Events> {
        let mut part = [abi::Event::default(); abi::EVENTS_MAX as usize];
        loop {
            let mut request =
                abi::Events { count: abi::EVENTS_MAX, events: part.as_mut_ptr() as u64, ..Default::default() };
            self.call(abi::EVENTS, &mut request)?;
            all.extend(&part[..request.count as usize]);
            // A job can make events faster than they are read.
            if request.count < abi::EVENTS_MAX || all.len() >= abi::LOG_EVENTS as usize {
                return Ok(request);
            }
        }
    }

    /// Has the driver log each trap that Linux still handles, with the end 0.
    pub fn log_unfinished(&self) -> io::Result<()> {
        self.call(abi::EVENTS, &mut abi::Events::default())
    }

    /// Brings a thread of the caller's job back to Linux, so that another one can have its core.
    pub fn hand_over(&self, pid: i32, tid: i32) -> io::Result<()> {
        self.call(abi::DETACH, &mut abi::Detach { pid, tid, flags: abi::HAND_OVER, reserved: 0 })
    }

    /// Makes this open file the cell of a cgroup; see [`abi::Cell`].
    pub fn make_cell(&self, cgroup: &File) -> io::Result<()> {
        self.call(abi::CELL, &mut abi::Cell { cgroup: cgroup.as_raw_fd(), flags: 0 })
    }

    fn call_with_number(&self, request: u32, number: libc::c_ulong) -> io::Result<()> {
        // SAFETY: the callers' requests take a number.
        match unsafe { libc::ioctl(self.file.as_raw_fd(), request.into(), number) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    fn call<T>(&self, request: u32, argument: &mut T) -> io::Result<()> {
        loop {
            // SAFETY: each request number carries the size of its structure, and every caller passes that structure.
            if unsafe { libc::ioctl(self.file.as_raw_fd(), request as libc::c_ulong, argument as *mut T) } == 0 {
                return Ok(());
            }
            let error = io::Error::last_os_error();
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
    }
}

impl AsRawFd for Device {
    fn as_raw_fd(&self) -> i32 {
        self.file.as_raw_fd()
    }
}

impl Driver for Device {
    fn survey(&self, tid: i32, others: bool) -> io::Result<Survey> {
        let flags = if others { abi::SURVEY_OTHERS } else { 0 };
        let mut request = abi::Survey { tid, flags, count: 256, ..Default::default() };
        loop {
            let mut cpus = vec![abi::Cpu::default(); request.count as usize];
            request.cpus = cpus.as_mut_ptr() as u64;
            self.call(abi::SURVEY, &mut request)?;
            if request.count as usize <= cpus.len() {
                cpus.truncate(request.count as usize);
                return Ok(Survey::new(cpus));
            }
        }
    }

    fn attach(&self, pid: i32, tid: i32, core: Option<u32>) -> io::Result<u32> {
        let core = match core {
            None => -1,
            Some(core) => i32::try_from(core).map_err(|_| io::Error::from_raw_os_error(libc::ENODEV))?,
        };
        let mut request = abi::Attach { pid, tid, core, flags: self.manner.flags() };
        self.call(abi::ATTACH, &mut request)?;
        u32::try_from(request.core).map_err(|_| io::Error::from_raw_os_error(libc::EPROTO))
    }

    fn set_manner(&mut self, manner: Manner) {
        self.manner = manner;
    }

    fn detach(&self, pid: i32, tid: i32) -> io::Result<()> {
        self.call(abi::DETACH, &mut abi::Detach { pid, tid, ..Default::default() })
    }

    fn reserve(&self, cores: abi::Cores, occupied: bool) -> io::Result<()> {
        let flags = if occupied { abi::RESERVE_OCCUPIED } else { 0 };
        self.call(abi::RESERVE, &mut abi::Reserve { cores, flags, reserved: 0 })
    }

    fn release(&self, cores: abi::Cores) -> io::Result<()> {
        self.call(abi::RELEASE, &mut abi::Reserve { cores, flags: 0, reserved: 0 })
    }
}
