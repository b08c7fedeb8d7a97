//! A process's part of a pool, as the program's thread sees it.

use std::cell::{Cell, RefCell, RefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use gossip_pool_core::message::Outcome;
use gossip_pool_core::trace::Trace;
use gossip_pool_core::{Bytes, Effect, Job, Operation, Rank, Refusal, Results, Set, Worker};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::earlier::{CONTINUE, FROM_THE_BEGINNING};
use crate::environment::Environment;
use crate::error::warn;
use crate::meeting::Seat;
use crate::roster::{Exchange, Roster};
use crate::saved::{Obstacle, Saved};
use crate::shared::{Shared, State};
use crate::shelf::{LARGE, Shelf};
use crate::signs::{self, Sign};
use crate::tasks::Tasks;
use crate::{Error, Phase, cores, net, trace_file};

/// Variables in which MPI's and Slurm's starters tell the number of processes.
const SIZES: [&str; 3] = ["OMPI_COMM_WORLD_SIZE", "PMI_SIZE", "SLURM_STEP_NUM_TASKS"];

/// Whether this process has opened a pool. A further one adds to the trace of the first.
static HAS_OPENED: AtomicBool = AtomicBool::new(false);

/// One worker of a pool. All workers must make the same calls in the same order, apart from `set` and `get`. Dropping
/// the pool waits for the other workers, because they may still need the last results.
pub struct Pool {
    roster: Arc<Roster>,
    shared: Arc<Shared>,
    network: Option<JoinHandle<()>>,
    /// The thread that takes and gives back the core of a malleable worker. It ends with the sender.
    cores: Option<(Sender<()>, JoinHandle<()>)>,
    seat: Option<Seat>,
    trace: Option<PathBuf>,
    sign: Sign,
    saved: Option<RefCell<Saved>>,
    /// The dead workers as of the last phase's end. All workers agree about them.
    dead: RefCell<Set>,
    /// The phases with tasks so far.
    runs: Cell<u64>,
    /// Borrowed during a call in which all workers take part. Tasks and actions may only read the pool.
    turn: RefCell<()>,
}

impl Pool {
    /// Joins the workers that `gossip-mgr tasks start` has started. A program that was started alone is its only
    /// worker.
    ///
    /// # Errors
    /// If the workers cannot find each other, if a variable of the environment is wrong, or if an earlier start has saved
    /// phases and the user has not said what becomes of them. Under `gossip-mgr tasks start` the last case ends the process.
    pub fn open() -> Result<Self, Error> {
        if let Some(seat) = Seat::of_this_process().map_err(Error::Open)? {
            let mut pool = Self::join(seat.rank, Some(&seat), &mut |card| seat.exchange(card))?;
            pool.seat = Some(seat);
            return Ok(pool);
        }
        // Each process would silently do all the work.
        if SIZES.iter().any(|name| std::env::var(name).is_ok_and(|size| size != "1")) {
            return Err(Error::Open(
                "mpirun or srun has started several processes. Open the pool with an MPI communicator, or start the \
                 program with `gossip-mgr tasks start`"
                    .into(),
            ));
        }
        Self::join(0, None, &mut |card| Ok(vec![Some(card.to_vec())]))
    }

    /// Makes a pool of `size` processes that can already talk, as the ranks of an MPI communicator can. `allgather`
    /// must fill its second argument with the first arguments of all ranks, as MPI_Allgather does. Only this call
    /// uses `allgather`.
    ///
    /// # Errors
    /// If `allgather` fails, and as [`open`](Self::open).
    pub fn open_with(
        rank: u32,
        size: u32,
        mut allgather: impl FnMut(&[u8], &mut [u8]) -> Result<(), String>,
    ) -> Result<Self, Error> {
        Self::join(rank, None, &mut |card| {
            let mut all = vec![0; card.len() * size as usize];
            allgather(card, &mut all)?;
            Ok(all.chunks(card.len()).map(|card| Some(card.to_vec())).collect())
        })
    }

    fn join(me: Rank, seat: Option<&Seat>, exchange: &mut Exchange) -> Result<Self, Error> {
        let environment = Environment::read()?;
        let no_sign = |error| Error::Open(format!("cannot make shared memory: {error}"));
        let sign = Sign::new().map_err(no_sign)?;
        // All workers look at the folder before they gather, and the leader changes it only afterwards.
        let saved = environment.checkpoint.clone().map(Saved::open).transpose();
        let gathered = Roster::gather(me, sign.handle().map_err(no_sign)?, &environment, exchange);
        let (roster, listener) = gathered.map_err(Error::Open)?;
        let leads = roster.ranks(|peer| peer.is_none()).first_gap(0) == me;
        let mut saved = saved.map_err(|obstacle| refuse(obstacle, seat))?;
        saved.as_mut().map(|saved| saved.begin(leads)).transpose()?;
        let is_first = !HAS_OPENED.swap(true, Ordering::Relaxed);
        let mut trace = environment.trace.clone();
        if let Some(path) = trace.as_ref().filter(|_| leads && is_first && seat.is_some())
            && let Err(error) = trace_file::empty(path)
        {
            warn(&format!("cannot write the trace to {}: {error}", path.display()));
            trace = None;
        }
        let near: Vec<Rank> = (0..roster.peers.len() as Rank).filter(|&rank| roster.is_near(rank)).collect();
        let witness = signs::witness(near.iter().filter_map(|&rank| Some((rank, roster.peer(rank)?.sign))));
        let mut worker = Worker::new(me, roster.machines(), 0).with_witness(witness);
        worker.condemn(&roster.ranks(|peer| peer.is_none()), 0);
        let shelf = Shelf::new(environment.memory(near.len() as u64), environment.folder);
        let (roster, shared) = (Arc::new(roster), Arc::new(Shared::new(worker, shelf)));
        let network = net::start(roster.clone(), shared.clone(), listener, environment.patience)
            .map_err(|error| Error::Open(format!("cannot start the network's thread: {error}")))?;
        let mut pool = Self {
            roster,
            shared,
            network: Some(network),
            cores: None,
            seat: None,
            trace,
            sign,
            saved: saved.map(RefCell::new),
            dead: RefCell::default(),
            runs: Cell::new(0),
            turn: RefCell::new(()),
        };
        if environment.is_malleable {
            let (thread, shared, (sender, end)) = (cores::Thread::current(), pool.shared.clone(), channel());
            let started = std::thread::Builder::new().name("gossip-cores".into());
            let started = started.spawn(move || thread.keep_in_step(&shared, &end));
            pool.cores =
                Some((sender, started.map_err(|error| Error::Open(format!("cannot start a thread: {error}")))?));
        }
        Ok(pool)
    }

    /// The number of this worker, from 0.
    pub fn rank(&self) -> u32 {
        self.roster.me
    }

    /// The number of workers, with the lost ones.
    pub fn size(&self) -> u32 {
        self.roster.peers.len() as u32
    }

    /// How many workers were lost until the end of the last call. All workers get the same number.
    pub fn lost(&self) -> u32 {
        self.dead.borrow().len()
    }

    /// Runs the tasks of a phase together with the other workers. Afterwards each worker has all results.
    ///
    /// # Errors
    /// If tasks have failed, if the phase is wrong or differs between workers, or if this worker was taken for dead.
    pub fn run(&self, phase: &mut Phase) -> Result<(), Error> {
        self.run_tasks(&mut phase.tasks)
    }

    pub(crate) fn run_tasks(&self, tasks: &mut Tasks) -> Result<(), Error> {
        let _turn = self.take_turn()?;
        let results = self.take_part(tasks)?;
        let trace = self.shared.state().worker.take_trace();
        if let (Some(path), Some(trace)) = (&self.trace, trace)
            && let Err(error) = trace_file::append(path, &Trace { phase: self.runs.get(), ..trace })
        {
            warn(&format!("cannot write the trace to {}: {error}", path.display()));
        }
        self.runs.update(|runs| runs + 1);
        tasks.conclude(results)
    }

    /// Lets one worker do `action`, such as printing the results. If that worker dies before the others know that the
    /// action is done, another worker does the action again.
    ///
    /// # Errors
    /// If the other workers have made another call, or if this worker was taken for dead.
    pub fn once(&self, mut action: impl FnMut()) -> Result<(), Error> {
        let _turn = self.take_turn()?;
        // A worker that the network has cut off since the last call must not act.
        self.take_part(&mut Tasks::default())?;
        loop {
            let actor = self.dead.borrow().first_gap(0);
            if actor == self.rank() {
                action();
            }
            self.take_part(&mut Tasks::default())?;
            if !self.dead.borrow().contains(actor) {
                return Ok(());
            }
        }
    }

    /// Gives a key a new value, and adds `count` to the key's count. The other workers take no part in the call.
    ///
    /// # Errors
    /// If a task calls this, if the keys are lost, or if this worker was taken for dead.
    pub fn set(&self, key: &str, value: &impl Serialize, count: u64) -> Result<(), Error> {
        let value = postcard::to_vec(value);
        let value =
            value.map_err(|error| Error::Usage(format!("the value of {key:?} cannot be serialised: {error}")))?;
        self.ask(key, count, Operation::Set(value.into())).map(drop)
    }

    /// Sleeps until a key exists and has at least `count`, takes `count` off, and returns the key's value.
    ///
    /// # Errors
    /// As [`set`](Self::set), and if no worker is left that could set the key.
    pub fn get<V: DeserializeOwned>(&self, key: &str, count: u64) -> Result<V, Error> {
        let value = postcard::from_bytes(&self.ask(key, count, Operation::Get)?);
        value.map_err(|error| Error::Usage(format!("the value of {key:?} cannot be deserialised: {error}")))
    }

    pub(crate) fn ask(&self, key: &str, count: u64, operation: Operation) -> Result<Bytes, Error> {
        let shared = &*self.shared;
        let mut state = shared.state();
        if state.worker.is_in_phase() && !state.worker.is_expelled() {
            return Err(Error::Usage("a task cannot call set or get, because a task may run twice".into()));
        }
        state.worker.ask(key.into(), count, operation, shared.now());
        shared.post(&mut state);
        loop {
            let answer = if state.is_in_doubt() { None } else { state.worker.take_answer() };
            match answer {
                Some(Ok(value)) => return Ok(value),
                Some(Err(Refusal::Deadlock)) => return Err(Error::Deadlock(key.into())),
                Some(Err(Refusal::Lost)) => return Err(Error::KeysLost),
                None if state.worker.is_expelled() => return Err(self.expulsion(&state)),
                None => state = shared.wait(state),
            }
        }
    }

    fn expulsion(&self, state: &State) -> Error {
        if state.is_outvoted { Error::Minority(self.rank()) } else { Error::Expelled(self.rank()) }
    }

    fn take_turn(&self) -> Result<RefMut<'_, ()>, Error> {
        self.turn.try_borrow_mut().map_err(|_| Error::Usage("a task or an action cannot call run or once".into()))
    }

    fn take_part(&self, tasks: &mut Tasks) -> Result<Results, Error> {
        let (graph, settings, fingerprint, shape) = tasks.prepare()?;
        let mut saved = self.saved.as_ref().filter(|_| !graph.is_empty()).map(RefCell::borrow_mut);
        let leads = |dead: &Set| dead.first_gap(0) == self.rank();
        let mut is_saved = false;
        if let Some(saved) = &mut saved {
            saved.advance(&fingerprint);
            let leads = leads(self.shared.state().worker.dead());
            if leads && let Some(results) = saved.load() {
                self.shared.state().worker.offer(results);
                is_saved = true;
            }
        }
        self.shared.state().worker.begin(Arc::new(graph), settings, fingerprint, shape, self.shared.now());
        let outcome = self.work(|job| self.sign.during(job.task, || tasks.execute(job)))?;
        // A second start tries failed tasks again.
        if let (Some(mut saved), Ok(results)) = (saved, &outcome.results)
            && !is_saved
            && results.failed.is_empty()
        {
            if leads(&outcome.dead) {
                saved.save(results);
            } else if !self.roster.is_near(outcome.dead.first_gap(0))
                && let Err(error) = Saved::sync()
            {
                warn(&format!("the files of this node's tasks may not have reached the disk: {error}"));
            }
        }
        self.shared.shelf().end_phase();
        self.dead.replace(outcome.dead.clone());
        outcome.results.clone().map_err(|(first, second)| Error::Disagreement(first, second))
    }

    /// Runs the jobs of the phase that has begun, and sleeps while there is none.
    fn work(&self, mut execute: impl FnMut(&Job) -> Effect) -> Result<Arc<Outcome>, Error> {
        let shared = &*self.shared;
        let (mut state, mut now) = (shared.state(), shared.now());
        loop {
            let job = state.worker.next(now);
            shared.post(&mut state);
            if let Some(job) = job {
                drop(state);
                let mut effect = execute(&job);
                if let Effect::Done { value, .. } = &mut effect
                    && value.len() >= LARGE
                {
                    shared.shelf().keep(value);
                }
                (state, now) = (shared.state(), shared.now());
                state.worker.finish(effect, now);
            } else if let Some(outcome) = state.worker.outcome().filter(|_| !state.is_in_doubt()) {
                return Ok(outcome.clone());
            } else if state.worker.is_expelled() {
                return Err(self.expulsion(&state));
            } else {
                (state, now) = (shared.wait(state), shared.now());
            }
        }
    }

    fn leave(&self) {
        let mut state = self.shared.state();
        state.is_leaving = true;
        state.worker.leave(self.shared.now());
        drop(state);
        if let (Ok(outcome), Some(seat)) = (self.work(|_| unreachable!("the last phase has no tasks")), &self.seat) {
            // The note only saves the starter from waiting for frozen workers. The starter's folder may be gone.
            let _ = seat.note_leaving(outcome.dead.iter());
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A task that has panicked is still running as far as the worker knows. The others take that for a death.
        if !std::thread::panicking() {
            self.leave();
        }
        self.shared.stop();
        // A panic of these threads has been printed.
        let _ = self.network.take().map(JoinHandle::join);
        if let Some((sender, thread)) = self.cores.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// The error for an obstacle. A starter asks the user itself, once for all its workers, which end here without a word.
fn refuse(obstacle: Obstacle, seat: Option<&Seat>) -> Error {
    let found = match obstacle {
        Obstacle::Trouble(text) => return Error::Open(text),
        Obstacle::Earlier(found) => found,
    };
    if seat.is_some_and(|seat| seat.note_refusal(&found).is_ok()) {
        std::process::exit(2);
    }
    Error::Open(format!(
        "{found}. They are outdated if a program, an input or a variable has changed since. To keep them, put {CONTINUE}=1 \
         before the command. To compute everything again, put {FROM_THE_BEGINNING}=1 there"
    ))
}
