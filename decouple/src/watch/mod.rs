//! The watcher of a job: a process beside the command that sleeps in the driver until the job computes on Linux, or ends.
//!
//! The watcher needs nothing inside the command, so it also works behind scripts and containers that lose the preload
//! library. It moves the thread that does the work, and says at the end if the work ran on Linux all the same.

mod account;
mod costs;
mod init_wait;
pub mod launcher;
mod ledger;
mod library;
mod movable;
mod process;
mod round;
mod rule;
mod steady;
mod successor;
mod verdict;

use crate::choice::Threads;
use crate::cli::Host;
use crate::driver::abi::{self, JobState, Member};
use crate::driver::moves::{self, Target};
use crate::driver::survey::Survey;
use crate::driver::sysfs::Sysfs;
use crate::driver::{Device, Driver, Mode, reservation};
use crate::error::Error;
use crate::mpi::rank::{Launch, LocalRank};
use crate::mpi::relay::{Heard, Listener};
use crate::plan::{Plan, When};
use crate::process::affinity;
use crate::status::report::{now_ns, siblings};
use crate::status::sibling;
use account::Account;
use cores::CoreList;
use ledger::Ledger;
use movable::Movable;
pub use process::NAME;
use process::Voice;
use round::{Move, Round, Rounds};
use std::cell::OnceCell;
use std::os::fd::{AsRawFd, RawFd};
use verdict::{Outcome, Vacancy, percent};

/// A job that is about to get its watcher.
struct Job<'a> {
    device: Device,
    voice: Voice,
    plan: &'a Plan,
    launch: Launch,
    /// The command loads the preload library.
    has_library: bool,
    listener: Option<&'a Listener>,
    /// The threads of MPI in a process without that library.
    helpers: &'a [i32],
    ledger: Option<Ledger>,
}

impl Job<'_> {
    fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        let socket = self.listener.map(|listener| listener.socket.as_raw_fd());
        [Some(self.device.as_raw_fd()), self.voice.descriptor(), socket].into_iter().flatten()
    }

    fn watch(self, sysfs: &Sysfs) {
        let Job { mut device, voice, plan, launch, has_library, listener, helpers, ledger } = self;
        device.set_manner(plan.options.manner());
        let mut watcher = Watcher {
            device,
            voice,
            plan,
            sysfs,
            launch,
            has_library,
            listener,
            helpers,
            heard: OnceCell::new(),
            ledger,
            started_ns: now_ns(),
            is_bound_away: false,
            is_crowded: false,
            has_seated: false,
            refusal: None,
            account: Account::default(),
            vacancy: None,
            init_ns: 0,
            speaks: OnceCell::new(),
            movable: Movable::new(plan, sysfs),
        };
        if let Err(error) = watcher.run() {
            watcher.voice.say(verdict::of_failure(&error, watcher.device.job(0).is_ok()));
        }
        watcher.close_ledger();
    }
}

fn no_account(reason: &dyn std::fmt::Display) -> String {
    format!("warning: it has no account: {reason}")
}

pub struct Started {
    /// With `--account`, the number of the ring for the program's waits.
    pub ring: Option<i32>,
}

/// Makes the caller and all that it starts a job, whose watcher begins at the caller's exec. Returns `None` where no watcher can run.
pub fn start(
    plan: &Plan,
    name: &str,
    has_library: bool,
    listener: Option<&'static Listener>,
) -> Result<Option<Started>, Error> {
    let Some(device) = process::follow()? else {
        if plan.options.account.is_some() {
            Voice::own(name).say(Some(no_account(&"it needs a parent process; in a container, start an init")));
        }
        let text = "--when steady needs a parent process: in a container, start an init";
        return if plan.options.is_steady() { Err(Error::Usage(text.into())) } else { Ok(None) };
    };
    let plan: &Plan = Box::leak(Box::new(plan.clone()));
    let (voice, launch) = (Voice::own(name), Launch::own());
    let ledger = plan.options.account.as_ref().and_then(|folder| {
        let setting = costs::setting(&plan.options, Sysfs::default().mode(), has_library);
        let ledger = Ledger::open(&device, folder.as_ref(), name, launch, setting);
        ledger.inspect_err(|error| voice.say(Some(no_account(&format!("{folder}: {error}"))))).ok()
    });
    let started = Started { ring: ledger.as_ref().map(|ledger| ledger.ring_id) };
    let job = Job { device, voice, plan, launch, has_library, listener, helpers: &[], ledger };
    match process::start_at_exec(job.descriptors().collect(), || job.watch(&Sysfs::default())) {
        Err(error) if !plan.options.is_steady() => {
            eprintln!("decouple: {name}: warning: {error}");
            Ok(None)
        }
        result => result.map(|()| Some(started)),
    }
}

/// A running rank or program whose threads have just got their cores.
pub struct Running<'a> {
    pub plan: Plan,
    pub name: &'a str,
    pub launch: Launch,
    /// All its threads, also those of its wrappers and children. A thread of the plan's process comes first.
    pub threads: Vec<i32>,
    pub helpers: Vec<i32>,
    /// Its affinity before the move.
    pub binding: CoreList,
}

impl Running<'_> {
    /// `None` on a fake machine, or if the process has ended.
    fn job(&self, host: &dyn Host) -> Result<Option<Job<'_>>, Error> {
        let Some(device) = host.device()? else { return Ok(None) };
        match device.adopt(self.threads[0]) {
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => return Ok(None),
            result => result.map_err(|source| Error::Refused { what: "follow the job", source })?,
        }
        // A thread that has ended or that the caller may not move is nothing for the watcher.
        self.threads[1..].iter().for_each(|&tid| _ = device.adopt(tid));
        let errors = reservation::open_process(self.plan.pid).and_then(|pidfd| reservation::file_of(&pidfd, 2));
        let voice = Voice { name: self.name.into(), errors: errors.ok().map(Into::into) };
        let Running { plan, launch, helpers, .. } = self;
        Ok(Some(Job {
            device,
            voice,
            plan,
            launch: *launch,
            has_library: false,
            listener: None,
            helpers,
            ledger: None,
        }))
    }
}

/// Makes each of `all` a job. Their watchers are the threads of one process, and write to their jobs' standard error.
pub fn adopt(all: &[Running], host: &dyn Host) -> Result<(), Error> {
    let sysfs = host.sysfs();
    let with_binding =
        |running| Running::job(running, host).map(|job| job.map(|job| (job, &running.binding))).transpose();
    let jobs: Vec<_> = all.iter().filter_map(with_binding).collect::<Result<_, _>>()?;
    if jobs.is_empty() {
        return Ok(());
    }
    process::start(jobs.iter().flat_map(|(job, _)| job.descriptors()).collect(), || {
        std::thread::scope(|scope| {
            for (job, binding) in jobs {
                let watch = move || {
                    // A watcher takes its own affinity for the one with which its job has begun.
                    let _ = affinity::set(binding);
                    job.watch(sysfs);
                };
                // Without its thread a job ends for the driver, and keeps its cores.
                let _ = std::thread::Builder::new().spawn_scoped(scope, watch);
            }
        });
    })
}

struct Watcher<'a> {
    device: Device,
    voice: Voice,
    plan: &'a Plan,
    sysfs: &'a Sysfs,
    launch: Launch,
    has_library: bool,
    listener: Option<&'a Listener>,
    helpers: &'a [i32],
    heard: OnceCell<Heard>,
    /// Of `--account`, until the job's end.
    ledger: Option<Ledger>,
    started_ns: u64,
    /// A decoupled thread has bound itself to service cores.
    is_bound_away: bool,
    /// With `--threads all` a thread has had to give its core to another one.
    is_crowded: bool,
    /// The watcher itself has given a thread a core.
    has_seated: bool,
    /// The reason why the last move failed.
    refusal: Option<Error>,
    account: Account,
    /// At the moment at which the last thread became worth a name.
    vacancy: Option<Vacancy>,
    /// The part of the job's time on Linux that lies between a move by the watcher and the end of a later MPI_Init.
    init_ns: u64,
    speaks: OnceCell<bool>,
    movable: Movable<'a>,
}

impl Watcher<'_> {
    /// The reports until the first call, which comes at the job's end.
    fn hear(&self) -> Heard {
        *self.heard.get_or_init(|| self.listener.map(Listener::hear).unwrap_or_default())
    }

    fn keep_ledger(&mut self) {
        if let Some(Err(error)) = self.ledger.as_mut().map(|ledger| ledger.round(&self.device)) {
            self.voice.say(Some(no_account(&error)));
            self.ledger = None;
        }
    }

    fn close_ledger(&mut self) {
        let has_ranks = self.hear().rank;
        let close = |ledger: Ledger| match has_ranks {
            true => ledger.discard(),
            false => ledger.close(&self.device, &self.voice),
        };
        let closed = self.ledger.take().map(close);
        self.voice.say(closed.and_then(Result::err).map(|error| no_account(&error)));
    }

    /// Goes on after the end of the job's first process. Returns false if that fails.
    fn outlive(&mut self) -> bool {
        self.voice.leave_stream();
        self.device.job(abi::JOB_OUTLIVE).is_ok()
    }

    /// The line for a command whose launchers have had their ranks on Linux.
    fn unreached_ranks(&self) -> Option<String> {
        let is_unreached = !self.has_seated && self.hear() == Heard { launcher: true, rank: false };
        is_unreached.then(|| verdict::NO_RANK.into())
    }

    fn run(&mut self) -> std::io::Result<()> {
        let capacity = if self.plan.options.threads() == Threads::Main { 1 } else { self.plan.cores.as_slice().len() };
        let (mut rounds, mut rule) = (Rounds::new(now_ns()), rule::Rule::new(capacity));
        let on_siblings = self.sysfs.mode() == Mode::Siblings;
        let mut steady =
            self.plan.options.is_steady().then(|| steady::Steady::new(capacity, self.price_ns(capacity), on_siblings));
        let flags = if self.plan.options.is_steady() || self.ledger.is_some() {
            abi::JOB_WAIT | abi::JOB_EACH
        } else {
            abi::JOB_WAIT
        };
        let (mut start_ns, mut at_first_end, mut before) = (0, None, JobState::default());
        self.keep_ledger();
        loop {
            let (state, mut members) = self.device.job(flags)?;
            self.keep_ledger();
            let is_over = state.events & abi::JOB_RETURNED != 0 || members.is_empty();
            if state.events & abi::JOB_RECOUPLED != 0 {
                self.voice.say(at_first_end.is_none().then(|| self.loss_to_siblings(&state)).flatten());
                return self.leave(&state);
            }
            self.movable.drop_launchers(&mut members);
            self.note_times(&std::mem::replace(&mut before, state), &state, &members);
            match &at_first_end {
                None if state.events & (abi::JOB_RETURNED | abi::JOB_ENDED) != 0 => {
                    self.voice.say(self.verdict(&state, start_ns).or_else(|| self.unreached_ranks()));
                    self.voice.say(self.loss_to_waits());
                    self.voice.say(self.loss_to_siblings(&state));
                    self.close_ledger();
                    if is_over || !self.outlive() {
                        return self.leave(&state);
                    }
                    at_first_end = Some(state);
                    self.account.settle();
                    rule.outlive();
                }
                Some(earlier) if is_over => {
                    self.voice.say(verdict::of_remainder(earlier, &state).and_then(|rest| self.verdict(&rest, 0)));
                    return self.leave(&state);
                }
                _ => {}
            }
            if state.events & abi::JOB_DECOUPLED == 0 {
                start_ns = state.linux_ns;
            }
            self.is_bound_away = state.events & abi::JOB_BOUND_AWAY != 0;
            let mut round = rounds.next(now_ns(), &members);
            round.threads.retain(|thread| !self.helpers.contains(&thread.tid));
            self.movable.drop_starting(state.events, &mut round);
            if let Some(steady) = &mut steady {
                self.perform(&steady.decide(&round));
            } else if self.plan.options.follows_work() || self.keep_first_thread(&state, &mut round) {
                rule.spares_helpers = self.has_library && state.events & abi::JOB_CROWDED == 0;
                if self.may_grow() {
                    rule.capacity = round.decoupled().count() + self.free_cores().len();
                }
                self.perform(&rule.decide(&round, |thread, core| self.fits(thread, core)));
            }
        }
    }

    /// The module takes a core from a process that has outlived its command only as long as the job has a watcher. So
    /// such a process must not keep a core after the watcher's end.
    fn leave(&self, state: &JobState) -> std::io::Result<()> {
        if state.events & abi::JOB_ENDED != 0 {
            for thread in self.device.job(0)?.1.into_iter().filter(|thread| thread.core >= 0) {
                // This fails only for a thread that has left its core by itself.
                let _ = self.device.hand_over(thread.pid, thread.tid);
            }
        }
        Ok(())
    }

    /// `-t main` follows no work, but a rank that never calls MPI_Init must get its core all the same. Returns whether
    /// the job waits for that, and then leaves only the main threads in `round`.
    fn keep_first_thread(&self, state: &JobState, round: &mut Round) -> bool {
        let waits = self.lacks_mpi_init(state) && round.decoupled().next().is_none();
        round.threads.retain(|thread| thread.tid == thread.pid);
        waits
    }

    fn lacks_mpi_init(&self, state: &JobState) -> bool {
        self.plan.when == When::AfterInit && state.events & abi::JOB_MARKED == 0
    }

    /// With `-t all` each thread has a right to a core. The plan's number of cores is then only a guess.
    fn may_grow(&self) -> bool {
        self.plan.options.threads() == Threads::All
            && self.plan.options.is_by_affinity()
            && !self.plan.options.is_steady()
    }

    /// The cores without a thread that the command may use. Its plan and its binding at the start name them.
    fn free_cores(&self) -> Vec<u32> {
        self.survey().map(|survey| self.plan.vacant(&survey)).unwrap_or_default()
    }

    /// The machine's cores without a thread.
    fn idle_cores(&self) -> Vec<u32> {
        let vacant = |survey: Survey| survey.usable().into_iter().filter(|&core| survey.is_vacant(core)).collect();
        self.survey().map(vacant).unwrap_or_default()
    }

    fn survey(&self) -> Option<Survey> {
        self.device.survey(0, false).ok()
    }

    fn find_vacancy(&self) -> Vacancy {
        match self.free_cores().is_empty() {
            false => Vacancy::Within,
            true if self.idle_cores().is_empty() => Vacancy::Nowhere,
            true => Vacancy::Elsewhere,
        }
    }

    fn note_times(&mut self, before: &JobState, state: &JobState, members: &[Member]) {
        let is_new = |event| state.events & !before.events & event != 0;
        // The time up to the end of MPI_Init is meant to be spent on Linux.
        if is_new(abi::JOB_MARKED) {
            self.account.settle();
            self.vacancy = None;
            self.init_ns = if before.events & abi::JOB_DECOUPLED == 0 { 0 } else { state.linux_ns };
        }
        // The first move resets the job's time on Linux.
        let job_ns = state.linux_ns.saturating_sub(if is_new(abi::JOB_DECOUPLED) { 0 } else { before.linux_ns });
        if self.account.note(members, job_ns, |tid| self.sysfs.process(tid).comm) {
            self.vacancy = Some(self.find_vacancy());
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
        let cores = self.launch.local.map_or(threads, |local| local.of.map_or_else(all, |of| of as usize * threads));
        HOTPLUG_NS * cores as u64
    }

    /// The free and the taken cores of a thread's affinity, if the program itself has set that affinity.
    fn own_binding(&self, thread: &Member) -> Option<(Vec<u32>, Vec<u32>)> {
        let [survey, launchers] = [thread.tid, 0].map(|tid| self.device.survey(tid, false).ok());
        let (survey, launchers) = (survey?, launchers?);
        // A wrapper binds rank 0 to a service core as a launcher does.
        let is_wrappers = thread.tid == thread.pid && survey.bound().is_empty() && !self.is_bound_away;
        // `decouple` itself has bound the program to the plan's cores.
        let (bound, planned) = (survey.bound(), &self.plan.cores);
        let is_bound_as_planned =
            bound.len() == planned.as_slice().len() && bound.iter().all(|&core| planned.contains(core));
        let is_plans = self.may_grow() && is_bound_as_planned;
        (!is_wrappers && !is_plans && survey.with(abi::CPU_BOUND) != launchers.with(abi::CPU_BOUND))
            .then(|| survey.best_first(&survey.bound(), 0).into_iter().partition(|&core| survey.is_free(core)))
    }

    /// Whether a thread would find a core after the core `vacated` has become free. A shell that has just handed its
    /// core to its program has computed in the last round, but must not take that core back.
    fn fits(&self, thread: &Member, vacated: Option<u32>) -> bool {
        let has_core =
            |(free, taken): (Vec<u32>, Vec<u32>)| !free.is_empty() || vacated.is_some_and(|core| taken.contains(&core));
        !self.sysfs.sleeps_beside_children(thread.pid, thread.tid) && self.own_binding(thread).is_none_or(has_core)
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
                    self.is_crowded |= self.plan.options.threads() == Threads::All
                        && former.is_some_and(|former| former.pid == thread.pid);
                    // The module may have been faster.
                    self.refusal = self.attach(thread, core).err().filter(|error| error.errno() != libc::EALREADY);
                    match (former, &self.refusal) {
                        (_, None) => {
                            self.has_seated = true;
                            self.account.note_seated(thread.tid);
                        }
                        (Some(former), Some(_)) => _ = self.attach(former, core),
                        (None, Some(_)) => {}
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
        let foreign = plan.options.reservation.filter(|&holder| !sysfs.descends(thread.pid, holder));
        let adopted = foreign.map(|holder| reservation::adopt(sysfs, holder)).transpose()?;
        let driver = adopted.as_ref().unwrap_or(&self.device);
        let core = if let Some((mut free, _)) = self.own_binding(&thread) {
            free.sort_by_key(|&core| (Some(core) != vacated, !plan.cores.contains(core)));
            let cores = CoreList::new(free).ok().filter(|cores| !cores.is_empty());
            let cores = cores.ok_or_else(|| Error::Usage("a thread's affinity had no free compute core".into()))?;
            moves::attach(driver, sysfs, target, &cores, plan.options.reservation)?
        } else {
            let near = CoreList::new(vacated.into_iter().collect()).unwrap_or_default();
            let free = self.may_grow().then(|| CoreList::new(self.free_cores()).unwrap_or_default());
            let cores = if plan.options.is_by_affinity() && plan.options.threads() == Threads::Main {
                &near
            } else {
                free.as_ref().unwrap_or(&plan.cores)
            };
            plan.attach(driver, sysfs, self.launch, target, cores)?.core
        };
        if plan.options.verbose {
            let (tid, process) = (thread.tid, sysfs.process(thread.pid));
            self.voice.write(&format!("thread {tid} of {process} computes, and is decoupled onto core {core}"));
        }
        Ok(())
    }

    /// The first rank that has a loss by its costs speaks for all.
    fn speaks(&self) -> bool {
        *self.speaks.get_or_init(|| !self.launch.mpi || self.device.costs(abi::COSTS_SPEAK).is_ok())
    }

    /// Ranks start on Linux all at once, and `--when steady` leaves threads there on purpose.
    fn loss_to_waits(&self) -> Option<String> {
        let is_meant = self.movable.has_launcher || self.plan.options.is_steady();
        let costs = self.device.costs(0).ok().filter(|_| !is_meant)?;
        costs::of_waits(&costs, now_ns() - self.started_ns).filter(|_| self.speaks())
    }

    /// `--when steady` is the remedy, and has its own line. `--account` has measured what this line only estimates.
    fn loss_to_calls(&self, state: &JobState) -> Option<String> {
        let costs = self.device.costs(0).ok().filter(|_| !self.plan.options.is_steady() && self.ledger.is_none())?;
        let time_ns = (state.decoupled_ns + state.linux_ns).max(now_ns() - self.started_ns);
        let setting = costs::setting(&self.plan.options, self.sysfs.mode(), self.has_library);
        costs::line(&costs, &costs::Job { time_ns, setting }).filter(|_| self.speaks())
    }

    /// The first rank of a node speaks for all.
    fn loss_to_siblings(&self, state: &JobState) -> Option<String> {
        let Launch { local, mpi, .. } = self.launch;
        let ranks = match local.filter(|_| mpi) {
            Some(LocalRank { rank: 0, of: Some(ranks), .. }) => ranks as usize,
            Some(LocalRank { of: Some(_), .. }) => return None,
            _ => 1,
        };
        if now_ns() - self.started_ns < sibling::MIN_NS {
            return None;
        }
        let (service, compute) = self.sysfs.split().ok()?;
        let (all, job) = (|| siblings(self.sysfs, &compute), self.plan.pid);
        match self.sysfs.mode() {
            Mode::Siblings => sibling::loss(&all(), job, ranks, service.as_slice().len(), state.decoupled_ns),
            Mode::Boot => sibling::sharing(&all(), job, ranks),
            Mode::WholeCores | Mode::Off => None,
        }
    }

    /// `start_ns`: the job's processor time before its first move.
    fn verdict(&self, state: &JobState, start_ns: u64) -> Option<String> {
        if let Some(line) = verdict::of_client(&self.voice.name, &Vec::from_iter(std::env::args_os())) {
            return Some(line);
        }
        let refusal = self.refusal.as_ref().filter(|error| error.errno() != libc::ESRCH).map(Error::to_string);
        if self.plan.options.is_steady() {
            let share = percent(state.decoupled_ns, state.linux_ns + start_ns);
            let cause = refusal.map(|cause| format!(": {cause}")).unwrap_or_default();
            return Some(format!("decoupled for {share} % of its processor time{cause}"));
        }
        let lacks_mpi_init = self.lacks_mpi_init(state);
        if state.events & abi::JOB_DECOUPLED == 0 && !self.movable.has_launcher {
            let unseen = "it ended without calling MPI_Init or lost the preload library, and no thread computed long \
                          enough to be moved; put decouple --now right before the program";
            let threads = self.account.describe().map(|text| format!(", with {text}")).unwrap_or_default();
            // The library and a program that fails have said their reasons.
            let is_silent = lacks_mpi_init && state.status == 0;
            return (is_silent || (refusal.is_some() && !threads.is_empty()))
                .then(|| format!("warning: it ran on Linux{threads}: {}", refusal.as_deref().unwrap_or(unseen)));
        }
        let Plan { options, cores, .. } = self.plan;
        let (threads, follows_work) = (options.threads(), options.follows_work());
        let has_launcher = self.movable.has_launcher;
        let is_plain = threads == Threads::Main && follows_work && !self.launch.mpi && !has_launcher;
        let plain_age_ns = is_plain.then(|| now_ns() - self.started_ns);
        let events = state.events | if self.is_crowded { abi::JOB_CROWDED } else { 0 };
        let (state, account) =
            (JobState { events, linux_ns: state.linux_ns.saturating_sub(self.init_ns), ..*state }, &self.account);
        let vacancy = self.vacancy.unwrap_or(Vacancy::Within);
        Outcome { state, threads, cores, plain_age_ns, account, vacancy, lacks_mpi_init, has_launcher, refusal }
            .line()
            .or_else(|| self.loss_to_calls(&state))
    }
}
