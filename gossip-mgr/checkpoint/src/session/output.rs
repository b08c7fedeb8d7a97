//! Writing checkpoints and output.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::routes::Writes;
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
    /// If something else goes on.
    pub fn start_output(&mut self, name: Option<&str>, kind: Kind) -> Result<(), Trouble> {
        match &self.state {
            State::Idle => {}
            State::Stopped(trouble) => return Err(trouble.clone()),
            _ => return Err(order("an output begins between other calls")),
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

    /// Removes checkpoints that are not needed any more. If one cannot be removed now, the next call does it.
    pub(super) fn prune(&mut self) {
        let keep = to_keep(&self.history);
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
            let keep = to_keep(&self.history);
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
    fn put_out(&self, writing: &Writing) -> Result<(), Trouble> {
        let failed = put(&self.folder(writing.id), &writing.files.targets(), copy).err();
        self.agree(writing.name.clone(), &failed.map(|error| error.to_string()).unwrap_or_default())
    }

    /// How long the program waited for the newest checkpoint of a level.
    pub(super) fn blocked(&self, level: Level) -> Duration {
        Duration::from_secs_f64(self.blocking_s[level.index()].unwrap_or(0.0))
    }
}

/// Copies a file to a name that is free.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    let mut copy = File::options().write(true).create_new(true).mode(source.metadata()?.mode()).open(to)?;
    io::copy(&mut source, &mut copy)?;
    copy.sync_all()
}

/// Gives files of `folder` the program's own paths, each at once. `make` makes a file under a free name from another.
pub(super) fn put<'a>(
    folder: &Path,
    targets: impl IntoIterator<Item = (&'a String, &'a PathBuf)>,
    make: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let at = |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let mut parents = BTreeSet::new();
    for (name, target) in targets {
        let (from, parent) = (folder.join(name), target.parent().unwrap_or(Path::new("/")));
        let put = || {
            std::fs::create_dir_all(parent)?;
            let made = tempfile::Builder::new().suffix(".unfinished").make_in(parent, |to| make(&from, to))?;
            // Renaming does nothing if both are names of one file already. So the free name is removed in any case.
            std::fs::rename(made.path(), target)
        };
        put().map_err(|error| at(target, error))?;
        parents.insert(parent);
    }
    // The checkpoints may go as soon as the files are there: their names must outlast a crash, too.
    parents.into_iter().try_for_each(|parent| File::open(parent)?.sync_all().map_err(|error| at(parent, error)))
}
