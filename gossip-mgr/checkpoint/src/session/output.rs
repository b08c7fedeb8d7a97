//! Writing checkpoints and output.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use super::placed::{Placed, Purpose};
use super::routes::{Targets, Writes};
use super::trouble::{Trouble, order};
use super::{ASK_AGAIN, Leaving, Session, State, collect};
use crate::agent::wire::{Ask, clock};
use crate::comm::Comm;
use crate::id::{CheckpointId, Level, Object};
use crate::manifest::{Label, Manifest};
use crate::recovery::{Kept, to_keep};

/// The purpose of the files that a program writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The program can be restarted from it.
    Checkpoint,
    /// It is to be where the program's paths say, and cannot be restarted from.
    Output,
    /// Both.
    Both,
}

pub(super) struct Writing {
    pub id: CheckpointId,
    name: String,
    pub level: Level,
    kind: Kind,
    pub files: Writes,
    /// Whether the program has named the files.
    has_paths: bool,
    begin: Instant,
}

impl<C: Comm> Session<C> {
    /// Begins to write; none as a name gives it one.
    ///
    /// # Errors
    /// If something else goes on, or if the program has rejected all checkpoints that it has read.
    pub fn start_output(&mut self, name: Option<&str>, kind: Kind) -> Result<(), Trouble> {
        match &self.state {
            State::Idle => {}
            State::Stopped(trouble) => return Err(trouble.clone()),
            _ => return Err(order("an output begins between other calls")),
        }
        if kind != Kind::Output && !self.swept && self.restored.is_none() {
            // The program has begun anew, although there are intact checkpoints. Each later start would get the new one.
            if !self.rejected.is_empty() {
                return Err(self.stop(Trouble::Rejected { job: self.options.job.to_string() }));
            }
            self.spared.extend(self.history.iter().map(|kept| kept.id));
        }
        let begin = Instant::now();
        let level = if kind == Kind::Output { Level::Local } else { self.level_that_is_due() };
        if kind != Kind::Output {
            self.prune();
            self.begun[level.index()] = Some(begin.duration_since(self.started).as_secs_f64());
        }
        self.number += 1;
        let id = CheckpointId { attempt: self.attempt, number: self.number, nonce: self.nonce };
        let name = name.map_or_else(|| format!("checkpoint.{}", id.number), str::to_owned);
        self.needs.clear();
        let writing = Writing { id, name, level, kind, files: Writes::default(), has_paths: true, begin };
        self.state = State::Writing(Box::new(writing));
        Ok(())
    }

    fn level_that_is_due(&mut self) -> Level {
        let mut values = [u64::from(self.is_failing()), 0];
        if self.comm.rank() == 0 && self.due.is_none() {
            values[1] = self.decided().map_or(0, |level| 1 + level.index() as u64);
        }
        self.comm.max(&mut values);
        self.note_health(values[0] != 0);
        let asked = values[1].checked_sub(1).map(|level| Level::ALL[level as usize]);
        let wanted = self.due.take().or(asked).unwrap_or(Level::Local);
        let busy = self.follow();
        if busy.contains(&wanted) {
            self.say(format!("level {wanted} is still being written: this checkpoint is only local"));
        }
        let is_used = self.levels.iter().any(|settings| settings.level == wanted);
        if is_used && !busy.contains(&wanted) { wanted } else { Level::Local }
    }

    /// The checkpoint that is being written, and its level.
    pub fn writing(&self) -> Option<(CheckpointId, Level)> {
        match &self.state {
            State::Writing(writing) => Some((writing.id, writing.level)),
            _ => None,
        }
    }

    /// Says that the checkpoint that is being written refers to blocks of these, which are kept as long. All ranks give
    /// the same.
    pub fn refer_to(&mut self, needs: Vec<CheckpointId>) {
        self.needs = needs;
    }

    /// Says that the files that are being written are the library's, so that no end copies them beside the program's.
    pub(crate) fn has_no_paths(&mut self) {
        if let State::Writing(writing) = &mut self.state {
            writing.has_paths = false;
        }
    }

    /// The checkpoints that are not to be removed.
    fn kept(&self) -> BTreeSet<CheckpointId> {
        &to_keep(&self.history) | &self.spared
    }

    /// Removes checkpoints that are not needed any more. If one cannot be removed now, the next call does it.
    pub(super) fn prune(&mut self) {
        let keep = self.kept();
        self.history.retain(|kept| keep.contains(&kept.id));
        self.failed.retain(|id, _| keep.contains(id));
        self.given_up.retain(|id| keep.contains(id));
        let Some(newest) = self.history.last().map(|kept| kept.id) else { return };
        let job = || self.job.clone();
        if self.leads && self.agent.ask(&Ask::Prune { job: job(), keep: keep.clone(), newest }).is_err() {
            // The store must not fill up while its daemon is away.
            let _ = self.store.prune(&self.job, &keep, newest);
        }
        if self.comm.rank() == 0 {
            let _ = self.agent.ask(&Ask::PruneShared { job: job(), keep, newest });
        }
    }

    /// Says whether this rank has written its files. If all have, a checkpoint exists, and is brought to its level in the
    /// background.
    ///
    /// # Errors
    /// If some rank has not; then there is none, and older ones are as they were. If the program waits for the level, also
    /// if the checkpoint did not come there.
    pub fn complete_output(&mut self, valid: bool) -> Result<(), Trouble> {
        if let State::Stopped(trouble) = &self.state {
            return Err(trouble.clone());
        }
        let State::Writing(writing) = std::mem::replace(&mut self.state, State::Idle) else {
            return Err(order("an output is completed that was not started"));
        };
        let invalid = "the program could not write its files";
        if writing.kind == Kind::Output {
            let put = self.agree(writing.name.clone(), if valid { "" } else { invalid });
            let put = put.and_then(|()| self.put_out(&writing));
            self.discard(writing.id);
            return put;
        }
        let has_room = self.within_quota();
        let sealed = if valid { has_room.and_then(|()| self.seal(&writing)) } else { Err(invalid.into()) };
        let all: Vec<Result<Manifest, String>> = collect(&self.comm, &sealed);
        let mut manifests = Vec::new();
        for (rank, sealed) in all.into_iter().enumerate() {
            match sealed {
                Ok(manifest) => manifests.push(manifest),
                Err(why) => {
                    self.discard(writing.id);
                    // The next one may have room then.
                    self.forget_outlived();
                    return Err(Trouble::Rank { what: writing.name, rank: rank as u32, why });
                }
            }
        }
        self.exists(&writing, &manifests);
        while self.options.is_synchronous && !self.is_settled() {
            std::thread::sleep(ASK_AGAIN);
        }
        if writing.kind == Kind::Both {
            self.put_out(&writing)?;
        }
        match self.options.is_synchronous && self.given_up.contains(&writing.id) {
            true => Err(Trouble::Level { why: self.why_not(writing.id), what: writing.name, level: writing.level }),
            false => Ok(()),
        }
    }

    /// All ranks have their piece of a checkpoint.
    fn exists(&mut self, writing: &Writing, manifests: &[Manifest]) {
        let &Writing { id, level, begin, .. } = writing;
        self.targets = writing.has_paths.then(|| (id, writing.files.targets()));
        self.bytes = manifests.iter().map(Manifest::length).max().unwrap_or(0);
        self.history.push(Kept { id, level, is_complete: level == Level::Local, needs: manifests[0].needs.clone() });
        self.blocking_s[level.index()] = Some(begin.elapsed().as_secs_f64());
        if level == Level::Local {
            self.completed(id, level, 0.0);
        } else {
            self.protect(manifests);
        }
        if self.leaving == Leaving::Wanted && level == self.safest() {
            self.leaving = if level == Level::Local { Leaving::Ready } else { Leaving::Writing(id) };
        }
        if !std::mem::replace(&mut self.swept, true) && self.comm.rank() == 0 {
            // Removes checkpoints of earlier attempts that cannot be restarted from.
            let keep = self.kept();
            let _ = self.agent.ask(&Ask::PruneAll { job: self.job.clone(), keep, newest: id });
            self.forget_outlived();
        }
    }

    /// Removes the nodes' copies of the checkpoint that this run began with. The job's directory still has it.
    fn forget_outlived(&mut self) {
        if let Some(job) = self.outlived.take().filter(|_| self.comm.rank() == 0) {
            let _ = self.agent.ask(&Ask::ForgetAll { job, names_away: false });
        }
    }

    /// Whether the node's store may hold what its ranks have written. A checkpoint that it may not is given up.
    fn within_quota(&mut self) -> Result<(), String> {
        if !self.has_quota {
            return Ok(());
        }
        // All ranks have written.
        self.comm.gather(Vec::new());
        if !self.leads {
            return Ok(());
        }
        match self.agent.ask(&Ask::Room) {
            // `Other` is the agent's own refusal. Any other error means that no agent answers, and then the program
            // goes on.
            Err(error) if error.kind() == io::ErrorKind::Other => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// Makes this rank's piece complete. Returns the summary of its manifest, because all ranks get that.
    fn seal(&self, writing: &Writing) -> Result<Manifest, String> {
        let rank = self.comm.rank();
        let named: Vec<(String, String)> =
            writing.files.files().iter().map(|file| (file.path.clone(), file.name.clone())).collect();
        let files = self.store.gather(&self.job, writing.id, rank, &named).map_err(|error| error.to_string())?;
        let manifest = Manifest {
            run: self.job.run,
            id: writing.id,
            name: writing.name.clone(),
            program: self.options.program.clone(),
            rank,
            ranks: self.comm.size(),
            level: writing.level,
            written_at: clock() as u64,
            needs: self.needs.clone(),
            files,
            summary_of: None,
        };
        let (summary, label) = (manifest.summary(), Label::Piece(manifest));
        let written = self.store.write(&self.job, writing.id, Object::Piece { rank }, &label, || Ok(Vec::new()));
        let shown = || self.store.path(&self.job, writing.id, Object::Piece { rank }).display().to_string();
        written.map_err(|error| format!("{}: {error}", shown()))?;
        Ok(summary)
    }

    fn discard(&self, id: CheckpointId) {
        let rank = self.comm.rank();
        // The rest of the checkpoint's folder goes when it is pruned; no rank's failure may remove another's files.
        let _ = std::fs::remove_file(self.store.path(&self.job, id, Object::Piece { rank }));
        let folder = self.folder(id);
        let _ = std::fs::remove_dir_all(&folder);
        // The last rank's call removes the checkpoint's folder.
        let _ = folder.parent().map(std::fs::remove_dir);
    }

    /// Copies this rank's files to the paths that the program gave them.
    fn put_out(&mut self, writing: &Writing) -> Result<(), Trouble> {
        let failed = self.put(writing.id, &writing.files.targets(), Purpose::Output).err();
        self.agree(writing.name.clone(), &failed.map(|error| error.to_string()).unwrap_or_default())
    }

    /// Copies files of this rank's piece to the program's own paths, and tells of files that were in the way. Collective.
    pub(super) fn put(&mut self, id: CheckpointId, targets: &Targets, purpose: Purpose) -> io::Result<()> {
        let (folder, rank) = (self.folder(id), self.comm.rank());
        let listed = || self.directory.as_ref().map(|directory| Placed::of(directory, rank)).unwrap_or_default();
        let put = self.placed.get_or_insert_with(listed).put(&folder, targets, purpose);
        let notes = put.as_deref().unwrap_or_default();
        let all: Vec<(Option<String>, usize)> = collect(&self.comm, &(notes.first().cloned(), notes.len()));
        let count: usize = all.iter().map(|(_, count)| count).sum();
        if let Some(first) = all.into_iter().find_map(|(first, _)| first) {
            self.say(if count == 1 { first } else { format!("{first} (the first of {count} such files)") });
        }
        put.map(drop)
    }

    /// How long the program waited for the newest checkpoint of a level.
    pub(super) fn blocked(&self, level: Level) -> Duration {
        Duration::from_secs_f64(self.blocking_s[level.index()].unwrap_or(0.0))
    }
}
