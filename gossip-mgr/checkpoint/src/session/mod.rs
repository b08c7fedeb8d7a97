//! Writing checkpoints and restarting from them, as a rank does it: the Rust interface, on which SCR's is built.
//!
//! All calls except [`Session::route`] are collective, and give all ranks the same answer.

mod background;
mod find;
pub mod layout;
mod output;
mod placed;
mod routes;
mod search;
mod segments;
mod start;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Serialize, de::DeserializeOwned};

use crate::agent::client::Client;
use crate::agent::wire::{Answer, Ask, LevelSettings, Welcome};
use crate::comm::Comm;
use crate::directory::Directory;
use crate::files::Disk;
use crate::format::Newer;
use crate::hold::Hold;
use crate::id::{CheckpointId, Job, Level};
use crate::manifest::Manifest;
use crate::policy::{Facts, Fixed, Policy};
use crate::recovery::{Candidate, Kept, candidates};
use crate::run::{Ended, Record};
use crate::store::Store;
use layout::Layout;
pub use output::Kind;
use output::Writing;
use placed::Placed;
use routes::{Reads, Targets};
pub use search::{Begun, Search};
use segments::Seed;
pub use start::{Belongs, Options};
use trouble::order;
pub use trouble::{Trouble, Waiting};

/// Programs ask in every step; the agent is asked this often.
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// The agent is asked this often whether the node is well.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// A checkpoint that can be restarted from; the rank's piece of it is on its node.
struct Offer {
    /// The summaries of all ranks' manifests.
    manifests: Vec<Manifest>,
    /// This rank's whole manifest.
    own: Manifest,
    /// The checkpoints that it refers to.
    needed: Vec<CheckpointId>,
}

enum State {
    Idle,
    Restarting,
    Writing(Box<Writing>),
    /// The session changes nothing any more.
    Stopped(Trouble),
}

/// Leaving a node that fails: nothing, then a checkpoint, then the end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leaving {
    No,
    Wanted,
    Writing(CheckpointId),
    Ready,
}

/// A job's rank.
pub struct Session<C> {
    comm: C,
    agent: Client,
    welcome: Welcome,
    options: Options,
    job: Job,
    record: Record,
    /// The run is alive as long as a rank has it.
    hold: Option<Hold>,
    /// The run that this one follows, if the nodes still have copies of what it has saved.
    outlived: Option<Job>,
    directory: Option<Directory>,
    /// The saved checkpoint to restart from, if the nodes have none of this run.
    seed: Option<Seed>,
    /// The program's own paths for the files of the checkpoint that was last written or read.
    targets: Option<(CheckpointId, Targets)>,
    /// The files that this rank has put at such paths, once that is needed.
    placed: Option<Placed>,
    /// The checkpoints that the program could not use.
    rejected: BTreeSet<CheckpointId>,
    /// Intact checkpoints that this start has passed over, with those that they refer to. It does not remove them.
    spared: BTreeSet<CheckpointId>,
    store: Store<Disk>,
    of_rank: Vec<usize>,
    levels: Vec<LevelSettings>,
    /// The first rank of its node speaks for it.
    leads: bool,
    /// Whether some node's store has a quota.
    has_quota: bool,
    attempt: u32,
    nonce: u32,
    number: u32,
    history: Vec<Kept>,
    /// Checkpoints of which this node's part failed, and why.
    failed: BTreeMap<CheckpointId, String>,
    /// Checkpoints that did not come to their level.
    given_up: BTreeSet<CheckpointId>,
    excluded: BTreeSet<CheckpointId>,
    offer: Option<Offer>,
    /// Files of this rank in the checkpoint that is read.
    reads: Option<(CheckpointId, Reads)>,
    restored: Option<Offer>,
    state: State,
    due: Option<Level>,
    needs: Vec<CheckpointId>,
    leaving: Leaving,
    /// Whether this start has written a checkpoint, and so has removed the leftovers of earlier ones.
    swept: bool,
    started: Instant,
    /// Seconds after `started`; before it for those of earlier attempts.
    begun: [Option<f64>; 5],
    lost_a_node: bool,
    /// When the agent was last asked whether something is written in the background, and what it said.
    followed: (Instant, bool),
    /// Since when the agent has not answered.
    unheard: Option<Instant>,
    /// Whether the user was told that the agent does not answer.
    is_without_agent: bool,
    /// Levels of which the user was told that they do not work.
    told: BTreeSet<Level>,
    blocking_s: [Option<f64>; 5],
    background_s: [Option<f64>; 5],
    bytes: u64,
    asked: Option<Instant>,
    looked: Option<Instant>,
    notes: Vec<String>,
}

/// Which rank leads each node.
fn leads(of_rank: &[usize], rank: u32) -> bool {
    !of_rank[..rank as usize].contains(&of_rank[rank as usize])
}

fn share<T: Serialize + DeserializeOwned>(comm: &impl Comm, value: Option<&T>) -> T {
    let bytes = value.map_or_else(Vec::new, |value| serde_json::to_vec(value).expect("plain data"));
    serde_json::from_slice(&comm.broadcast(bytes)).expect("rank 0 runs the same program")
}

fn collect<T: Serialize + DeserializeOwned>(comm: &impl Comm, value: &T) -> Vec<T> {
    let all = comm.gather(serde_json::to_vec(value).expect("plain data"));
    all.iter().map(|bytes| serde_json::from_slice(bytes).expect("all ranks run the same program")).collect()
}

impl<C: Comm> Session<C> {
    /// Messages for the user since the last call. A message that all ranks know comes from the first one only.
    pub fn notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Notes something that all ranks know.
    pub(crate) fn say(&mut self, note: String) {
        if self.comm.rank() == 0 {
            self.notes.push(note);
        }
    }

    /// The rank.
    pub fn rank(&self) -> u32 {
        self.comm.rank()
    }

    /// The folder that this rank writes to, or reads from, now.
    fn folder(&self, id: CheckpointId) -> PathBuf {
        self.store.piece_folder(&self.job, id, self.comm.rank())
    }

    /// The name of the checkpoint that can be restarted from.
    pub fn have_restart(&self) -> Option<&str> {
        self.offer.as_ref().map(|offer| offer.manifests[0].name.as_str())
    }

    /// Looks again for a checkpoint to restart from, if the one that was offered has been read: a program that wants
    /// its last checkpoint back need not be started anew. Collective.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn offer_again(&mut self) -> Result<(), Trouble> {
        match self.offer.is_none() && matches!(self.state, State::Idle) && !self.history.is_empty() {
            true => self.find(),
            false => Ok(()),
        }
    }

    /// The checkpoint of this name, as rank 0 finds it.
    fn named(&mut self, name: &str) -> Result<CheckpointId, Trouble> {
        let found = (self.comm.rank() == 0).then(|| {
            let held = self.all_held(None)?.held;
            let is_it = |candidate: &&Candidate| candidate.manifest().name == name;
            let found = candidates(&held).iter().find(is_it).map(|candidate| candidate.id);
            found.ok_or_else(|| Trouble::Order(format!("there is no checkpoint named {name}").into()))
        });
        share::<Result<CheckpointId, Trouble>>(&self.comm, found.as_ref())
    }

    /// Offers the checkpoint of this name: newer ones are not offered any more. Collective, as the next two.
    ///
    /// # Errors
    /// If there is none.
    pub fn go_back_to(&mut self, name: &str) -> Result<(), Trouble> {
        let id = self.named(name)?;
        self.excluded.extend(self.history.iter().map(|kept| kept.id).filter(|newer| *newer > id));
        self.excluded.remove(&id);
        self.find()
    }

    /// Does not offer the checkpoint of this name any more.
    ///
    /// # Errors
    /// If there is none.
    pub fn withdraw(&mut self, name: &str) -> Result<(), Trouble> {
        let id = self.named(name)?;
        self.excluded.insert(id);
        self.rejected.remove(&id);
        self.spared.remove(&id);
        let is_offered = self.offer.as_ref().is_some_and(|offer| offer.manifests[0].id == id);
        if is_offered { self.find() } else { Ok(()) }
    }

    /// Removes the checkpoint of this name.
    ///
    /// # Errors
    /// If there is none.
    pub fn delete(&mut self, name: &str) -> Result<(), Trouble> {
        let id = self.named(name)?;
        self.withdraw(name)?;
        self.history.retain(|kept| kept.id != id);
        let removed = match self.comm.rank() {
            0 => self.agent.ask(&Ask::RemoveAll { job: self.job.clone(), id }).map(drop),
            _ => Ok(()),
        };
        self.agree(name.into(), &removed.err().map(|error| error.to_string()).unwrap_or_default())
    }

    /// Begins to read it; its name.
    ///
    /// # Errors
    /// If there is none, or something else goes on.
    pub fn start_restart(&mut self) -> Result<String, Trouble> {
        let name = self.have_restart().ok_or(order("there is no checkpoint to restart from"))?.to_owned();
        match self.state {
            State::Idle => self.state = State::Restarting,
            _ => return Err(order("a restart begins between other calls")),
        }
        let directory = self.options.directory.as_deref();
        self.reads = self.offer.as_ref().map(|offer| (offer.own.id, Reads::new(&offer.own, directory)));
        Ok(name)
    }

    /// Where to write or read a file that the program calls `path`. Not collective.
    ///
    /// # Errors
    /// When a checkpoint is read: if it has no such file. When one is written: if the folder cannot be made.
    pub fn route(&mut self, path: &str) -> io::Result<PathBuf> {
        match &mut self.state {
            State::Idle | State::Stopped(_) => Ok(path.into()),
            State::Restarting => {
                let (id, reads) = self.reads.as_mut().ok_or(io::ErrorKind::NotFound)?;
                let name = reads.name(path, &self.options.prefix)?;
                Ok(self.store.piece_folder(&self.job, *id, self.comm.rank()).join(name))
            }
            State::Writing(writing) => {
                let folder = self.store.piece_folder(&self.job, writing.id, self.comm.rank());
                let name = writing.files.name(path, &self.options.prefix)?;
                std::fs::create_dir_all(&folder)?;
                Ok(folder.join(name))
            }
        }
    }

    /// Says whether this rank has read its files; if some has not, the next older checkpoint is offered.
    ///
    /// # Errors
    /// If some rank has not.
    pub fn complete_restart(&mut self, valid: bool) -> Result<(), Trouble> {
        self.end_restart(if valid { "" } else { "the program could not use its files" })
    }

    /// Ends the restart if some rank has met a file of a newer release. From then on no checkpoint is written, because
    /// that would remove the file.
    pub(crate) fn stop_at_newer(&mut self, newer: Option<&Newer>) -> Result<(), Trouble> {
        let all: Vec<Option<String>> = collect(&self.comm, &newer.map(ToString::to_string));
        let Some(what) = all.into_iter().flatten().next() else { return Ok(()) };
        Err(self.stop(Trouble::Newer { job: self.options.job.to_string(), what }))
    }

    fn stop(&mut self, trouble: Trouble) -> Trouble {
        self.state = State::Stopped(trouble.clone());
        trouble
    }

    /// Whether the session has refused to go on. It writes no checkpoint any more, so the program should end.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, State::Stopped(_))
    }

    /// The same as [`Session::complete_restart`], with the reason for which this rank could not read its files, or "".
    pub(crate) fn end_restart(&mut self, why: &str) -> Result<(), Trouble> {
        if !matches!(self.state, State::Restarting) {
            return Err(order("a restart is completed that was not started"));
        }
        self.state = State::Idle;
        let offer = self.offer.take().ok_or(order("there is no checkpoint to restart from"))?;
        let (targets, doubt) = self.reads.take().map(|(_, reads)| reads.end()).unwrap_or_default();
        let agreed = self.agree(offer.manifests[0].name.clone(), why);
        if agreed.is_err() {
            self.rejected.insert(offer.own.id);
            self.spared.extend(offer.needed.iter().chain([&offer.own.id]));
            // The checkpoint is intact. A program that began anew would soon replace it.
            if let Some(why) = collect(&self.comm, &doubt).into_iter().flatten().next() {
                return Err(self.stop(Trouble::Ambiguous { job: self.options.job.to_string(), why }));
            }
        }
        match agreed {
            Ok(()) => {
                self.targets = Some((offer.own.id, targets));
                self.restored = Some(offer);
                Ok(())
            }
            Err(trouble) => {
                self.excluded.insert(offer.manifests[0].id);
                self.find()?;
                Err(trouble)
            }
        }
    }

    /// All ranks' complaints: the first one, if there is any.
    fn agree(&self, what: String, why: &str) -> Result<(), Trouble> {
        let all: Vec<String> = collect(&self.comm, &why.to_owned());
        match all.into_iter().enumerate().find(|(_, why)| !why.is_empty()) {
            None => Ok(()),
            Some((rank, why)) => Err(Trouble::Rank { what, rank: rank as u32, why }),
        }
    }

    /// Whether a checkpoint should be written now.
    pub fn need_checkpoint(&mut self) -> bool {
        let mut values = [0, u64::from(self.is_failing()), u64::from(self.is_working())];
        if self.comm.rank() == 0 && self.due.is_none() && self.asked.is_none_or(|at| at.elapsed() >= ASK_AGAIN) {
            self.asked = Some(Instant::now());
            values[0] = self.decided().map_or(0, |level| 1 + level.index() as u64);
        }
        self.comm.max(&mut values);
        self.note_health(values[1] != 0);
        if values[2] == 0 && self.has_open() {
            self.follow();
        }
        if let Some(level) = values[0].checked_sub(1) {
            self.due = Some(Level::ALL[level as usize]);
        }
        self.due.is_some()
    }

    fn elapsed_s(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    fn is_failing(&mut self) -> bool {
        if !self.leads || self.leaving != Leaving::No || self.looked.is_some_and(|at| at.elapsed() < LOOK_AGAIN) {
            return false;
        }
        self.looked = Some(Instant::now());
        matches!(self.agent.ask(&Ask::Health), Ok(Answer::Health(Some(_))))
    }

    fn note_health(&mut self, is_failing: bool) {
        if is_failing && self.leaving == Leaving::No {
            self.leaving = Leaving::Wanted;
            self.say("a node reports failing health: a checkpoint is due, then the job makes way".into());
        }
        if self.leaving == Leaving::Wanted {
            self.due = Some(self.safest());
        }
    }

    /// The last level of the list that does not need this node.
    fn safest(&self) -> Level {
        self.levels.iter().map(|settings| settings.level).rfind(|&level| level != Level::Local).unwrap_or(Level::Local)
    }

    /// Asks what is due. Without an agent only local checkpoints can be written, and these are due at the shortest interval.
    fn decided(&mut self) -> Option<Level> {
        let now = self.elapsed_s();
        let facts = Facts {
            elapsed_s: now,
            since_s: self.begun.map(|at| at.map(|at| now - at)),
            blocking_s: self.blocking_s,
            background_s: self.background_s,
            bytes_per_rank: self.bytes,
            ranks: self.comm.size(),
            nodes: Layout { hosts: &self.welcome.hosts, of_rank: &self.of_rank }.used().len() as u32,
            attempt: self.attempt,
            lost_a_node: self.lost_a_node,
            withheld: [false; 5],
        };
        if let Ok(Answer::Decided(level)) = self.agent.ask(&Ask::Decide { job: self.job.clone(), facts: facts.clone() })
        {
            self.is_without_agent = false;
            return level;
        }
        let shortest = self.levels.iter().map(|settings| settings.interval_s).reduce(f64::min)?;
        let due = Fixed { intervals: vec![(Level::Local, shortest)] }.decide(self.job.name.as_str(), &facts)?;
        if !std::mem::replace(&mut self.is_without_agent, true) {
            let node = &self.welcome.node;
            self.notes
                .push(format!("gossip-mgr on {node} does not answer: checkpoints are only local until it is back"));
        }
        Some(due)
    }

    /// Whether the program should end now, to be started elsewhere.
    pub fn should_exit(&mut self) -> bool {
        if matches!(self.leaving, Leaving::Writing(_)) {
            self.follow();
        }
        if self.leaving == Leaving::Ready && self.record.exit != Ended::MakesWay {
            // The program may end without another call.
            self.note_exit(Ended::MakesWay);
        }
        self.leaving == Leaving::Ready
    }

    /// Tells the job's directory and its nodes how the program ends, before it does. Collective.
    fn note_exit(&mut self, exit: Ended) {
        self.record.exit = exit;
        if let Some(directory) = self.directory.as_ref().filter(|_| self.comm.rank() == 0 && self.record.is_marked) {
            // The nodes' records say the same.
            let _ = directory.note(&self.record);
        }
        if let Err(why) = self.note() {
            self.say(format!("the run's end could not be noted on its nodes: {why}"));
        }
        self.tell(exit);
    }

    /// A checkpoint that is as safe as `level` is, to refer to from one of that level: the newest that is complete, written
    /// by these processes.
    pub fn base(&self, level: Level) -> Option<CheckpointId> {
        let own = |kept: &&Kept| kept.id.attempt == self.attempt && kept.id.nonce == self.nonce;
        let safe = |kept: &&Kept| level == Level::Local || (kept.level == level && kept.is_complete);
        self.history.iter().rev().filter(own).find(safe).map(|kept| kept.id)
    }

    fn tell(&mut self, ended: Ended) {
        if self.leads {
            let _ = self.agent.ask(&Ask::Ending { job: self.job.clone(), attempt: self.attempt, ended });
        }
    }
}
