//! Beginning a session: finding the node's agent, and the run that this start belongs to.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::search::{self, Begun, Search};
use super::trouble::{Trouble, Waiting, order};
use super::{Leaving, Session, State, collect, leads, share};
use crate::agent::client::Client;
use crate::agent::wire::{Answer, Ask, Welcome, random};
use crate::choice::Wish;
use crate::comm::Comm;
use crate::directory::Directory;
use crate::files::Disk;
use crate::hold::{Hold, RANKS};
use crate::id::{Job, Level, Name, RunId};
use crate::identity::Identity;
use crate::manifest::Hash;
use crate::run::{Ended, Record};
use crate::store::Store;

/// How long the agent may take to be started again when a job begins.
pub(super) const AGENT: Duration = Duration::from_secs(10);

/// How a session is set up.
#[derive(Clone, Debug)]
pub struct Options {
    /// The job's name, the same after a restart.
    pub job: Name,
    /// The program's name.
    pub program: String,
    /// The agent's socket.
    pub socket: PathBuf,
    /// Where output is put, if a path is not absolute.
    pub prefix: PathBuf,
    /// Which run of the job this start belongs to.
    pub belongs: Belongs,
    /// The job's directory, which keeps its last checkpoint after an orderly end. That of the first rank counts.
    pub directory: Option<PathBuf>,
    /// Whether an orderly end saves the last checkpoint there. Otherwise the checkpoints stay on the nodes.
    pub saves: bool,
    /// Whether the run has ended once that checkpoint is saved, so that the nodes may remove theirs.
    pub ends_run: bool,
    /// Nodes that do not come back, as the user says.
    pub lost: BTreeSet<Name>,
    /// Silent nodes for which `job run` has waited long enough: an older checkpoint is taken instead of theirs.
    pub passed_over: BTreeSet<Name>,
    /// Tells the user for which nodes the start waits. Called on the first rank, once for each wait.
    pub waits: fn(&Waiting),
    /// How long to wait for nodes that have what the job needs and do not answer.
    pub patience: Duration,
    /// Whether it was started before, so that there may be fewer nodes than its levels want.
    pub is_restarted: bool,
    /// Whether a checkpoint holds the program until it is at its level, instead of going there in the background.
    pub is_synchronous: bool,
}

/// Which run a start belongs to.
#[derive(Clone, Debug)]
pub enum Belongs {
    /// To the one that `job run` has found.
    To {
        /// The run.
        run: RunId,
        /// Whether the user has said that it is continued although it differs.
        may_differ: bool,
    },
    /// To the one that the first rank finds. The identity of the other ranks is not looked at.
    Sought(Box<Identity>, Wish),
}

impl Options {
    /// Whether the user has said that checkpoints of another program are continued.
    pub(super) fn may_differ(&self) -> bool {
        matches!(self.belongs, Belongs::To { may_differ: true, .. } | Belongs::Sought(_, Wish::Continue | Wish::Run(_)))
    }
}

/// A rank's first message about its node.
#[derive(Clone, Serialize, Deserialize)]
struct Seen {
    node: Name,
    /// Of the lists that must be the same on all nodes.
    configuration: Hash,
    has_quota: bool,
}

impl Seen {
    fn new(welcome: &Welcome) -> Self {
        let lists = serde_json::to_vec(&(&welcome.hosts, &welcome.levels)).expect("plain data");
        Self { node: welcome.node.clone(), configuration: Hash(blake3::hash(&lists)), has_quota: welcome.has_quota }
    }
}

impl<C: Comm> Session<C> {
    /// Finds this node's agent and the newest checkpoint that can be restarted from, and puts each rank's piece of it onto
    /// its node.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn start(comm: C, mut options: Options) -> Result<Self, Trouble> {
        let rank = comm.rank();
        let found = Client::connect(&options.socket, AGENT);
        let told = found.as_ref().map(|(_, welcome)| Seen::new(welcome)).map_err(ToString::to_string);
        let all: Vec<(PathBuf, Result<Seen, String>)> = collect(&comm, &(options.socket.clone(), told));
        let mut seen = Vec::new();
        for (rank, (socket, one)) in all.into_iter().enumerate() {
            seen.push(one.map_err(|why| Trouble::NoAgent { rank: rank as u32, socket, why })?);
        }
        let (mut agent, welcome) = found.map_err(|_| order("the agent answered and did not"))?;
        if let Some(other) = seen.iter().find(|other| other.configuration != seen[0].configuration) {
            let (one, other) = (seen[0].node.to_string(), other.node.to_string());
            return Err(Trouble::Configurations { one, other });
        }
        let places: HashMap<&Name, usize> = welcome.hosts.iter().map(|host| &host.name).zip(0..).collect();
        let of_rank = seen.iter().map(|seen| places.get(&seen.node).copied()).collect::<Option<Vec<_>>>();
        let of_rank = of_rank.ok_or(order("an agent's node is not on its own list"))?;
        let path = comm.broadcast(options.directory.take().unwrap_or_default().into_os_string().into_vec());
        options.directory = (!path.is_empty()).then(|| OsString::from_vec(path).into());
        let job = Job { owner: welcome.owner, name: options.job.clone(), run: RunId::EARLIER };
        let directory = options.directory.as_ref().map(|path| Directory::new(path, &job));
        let begun = (rank == 0).then(|| begin(&mut agent, &welcome, &options, &job, directory.as_ref()));
        let Begun { record, seed, outlived } = share::<Result<_, Trouble>>(&comm, begun.as_ref())?;
        let job = Job { run: record.run, ..job };
        let nonce = random::<4>().map_or_else(|_| std::process::id(), u32::from_le_bytes);
        let store = Store::new(Disk, &welcome.store);
        let mut session = Self {
            leads: leads(&of_rank, rank),
            has_quota: seen.iter().any(|seen| seen.has_quota),
            nonce: share(&comm, Some(&nonce)),
            outlived: outlived.map(|run| Job { run, ..job.clone() }),
            directory,
            seed,
            targets: None,
            placed: None,
            rejected: BTreeSet::new(),
            spared: BTreeSet::new(),
            levels: welcome.levels.clone(),
            notes: Vec::new(),
            hold: None,
            unheard: None,
            is_without_agent: false,
            told: BTreeSet::new(),
            store,
            record,
            comm,
            agent,
            welcome,
            options,
            job,
            of_rank,
            attempt: 1,
            number: 0,
            history: Vec::new(),
            failed: Default::default(),
            given_up: BTreeSet::new(),
            excluded: BTreeSet::new(),
            offer: None,
            reads: None,
            restored: None,
            state: State::Idle,
            due: None,
            needs: Vec::new(),
            leaving: Leaving::No,
            swept: false,
            started: Instant::now(),
            begun: [None; 5],
            lost_a_node: false,
            followed: (Instant::now(), false),
            blocking_s: [None; 5],
            background_s: [None; 5],
            bytes: 0,
            asked: None,
            looked: None,
        };
        // A saved checkpoint that is damaged stops a new run before anything is written.
        let verified = (session.record.attempt == 0).then(|| session.verified_seed()).transpose()?;
        session.enter()?;
        session.find()?;
        if session.offer.is_none() {
            let pieces = verified.map_or_else(|| session.verified_seed(), Ok)?;
            session.fetch_seed(pieces)?;
        }
        session.check_levels()?;
        session.check_shared()?;
        let nodes = seen.into_iter().map(|seen| seen.node).collect();
        session.record = Record { attempt: session.attempt, nodes, ..session.record };
        session.mark();
        session.note()?;
        session.tell(Ended::Not);
        Ok(session)
    }

    /// From now on the nodes know that the run is alive. Half-written files of dead ranks are removed before anything
    /// new is written.
    fn enter(&mut self) -> Result<(), Trouble> {
        let hold = Hold::take(&self.store.run_folder(&self.job), RANKS).map_err(|error| error.to_string());
        self.mark();
        let entered = hold.and_then(|hold| {
            self.hold = Some(hold);
            if self.leads {
                self.store.set_record(&self.job, &self.record).map_err(|error| error.to_string())?;
                self.store.sweep(&self.job).map_err(|error| error.to_string())?;
            }
            Ok(())
        });
        self.agree("the start".into(), &entered.err().unwrap_or_default())
    }

    /// Puts the run's record into the job's directory.
    fn mark(&mut self) {
        if let Some(directory) = self.directory.as_ref().filter(|_| self.comm.rank() == 0) {
            directory.mark(&mut self.record);
        }
        self.record.is_marked = share(&self.comm, Some(&self.record.is_marked));
    }

    /// Sends the run's record to all nodes.
    pub(super) fn note(&mut self) -> Result<(), Trouble> {
        let noted = match self.leads {
            true => self.store.set_record(&self.job, &self.record).map_err(|error| error.to_string()),
            false => Ok(()),
        };
        if self.comm.rank() == 0 {
            let _ = self.agent.ask(&Ask::NoteAll { job: self.job.clone(), record: self.record.clone() });
        }
        self.agree("the start".into(), &noted.err().unwrap_or_default())
    }

    /// Whether the run has never computed. A start that was refused does not count.
    fn is_new(&self) -> bool {
        self.attempt == 1 && (!self.options.is_restarted || self.record.nodes.is_empty())
    }

    /// A level that the nodes cannot hold is a mistake when a job begins. After a failure there are fewer nodes than there
    /// were, and going on without the level is better than not at all.
    fn check_levels(&mut self) -> Result<(), Trouble> {
        let layout = Layout { hosts: &self.welcome.hosts, of_rank: &self.of_rank };
        let mut fine = Vec::new();
        let mut notes = Vec::new();
        for settings in &self.levels {
            match layout.check(settings) {
                Ok(()) => fine.push(settings.clone()),
                Err(_) if settings.is_optional => {}
                Err(error) if self.is_new() => return Err(error.into()),
                Err(error) => notes.push(format!("going on without level {}: {error}", settings.level)),
            }
        }
        self.levels = fine;
        notes.into_iter().for_each(|note| self.say(note));
        Ok(())
    }

    /// A node on which the shared storage is not mounted would write its copies to its own disk.
    fn check_shared(&mut self) -> Result<(), Trouble> {
        if !self.levels.iter().any(|settings| settings.level == Level::Shared) {
            return Ok(());
        }
        let mark = format!("{}-{:08x}", self.job.run, self.nonce);
        let marked = (self.comm.rank() == 0).then(|| {
            let marked = self.agent.ask(&Ask::MarkShared { mark: mark.clone() });
            marked.map(drop).map_err(|error| error.to_string())
        });
        let marked: Result<(), String> = share(&self.comm, marked.as_ref());
        let sees =
            !self.leads || matches!(self.agent.ask(&Ask::SeesShared { mark: mark.clone() }), Ok(Answer::Sees(true)));
        let all: Vec<(Name, bool)> = collect(&self.comm, &(self.welcome.node.clone(), sees));
        if self.comm.rank() == 0 && marked.is_ok() {
            let _ = self.agent.ask(&Ask::UnmarkShared { mark });
        }
        let trouble = match (marked, all.iter().find(|(_, sees)| !sees)) {
            (Ok(()), None) => return Ok(()),
            (Err(why), _) => Trouble::Place(format!("checkpoint.shared cannot be written to: {why}")),
            (_, Some((node, _))) => {
                let folder: Option<PathBuf> = share(&self.comm, Some(&self.welcome.shared));
                let folder = folder.unwrap_or_default().display().to_string();
                Trouble::NotShared { node: node.clone(), writer: all[0].0.clone(), folder }
            }
        };
        if self.is_new() {
            return Err(trouble);
        }
        self.levels.retain(|settings| settings.level != Level::Shared);
        self.say(format!("going on without level shared: {trouble}"));
        Ok(())
    }
}

/// Finds the run of this start, or makes a new one.
fn begin(
    agent: &mut Client,
    welcome: &Welcome,
    options: &Options,
    job: &Job,
    directory: Option<&Directory>,
) -> Result<Begun, Trouble> {
    match options.belongs {
        Belongs::To { run, .. } => search::chosen(agent, &Job { run, ..job.clone() }, directory),
        Belongs::Sought(ref identity, wish) => {
            let (job, lost, patience) = (job.clone(), options.lost.clone(), options.patience);
            Search { job, identity, wish, directory, lost, patience }.run(agent, welcome, &options.waits, &|| false)
        }
    }
}
