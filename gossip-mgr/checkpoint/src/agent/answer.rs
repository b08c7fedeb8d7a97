//! The answer to each request: first to those that other nodes may send, then to those of programs on this node.

use std::io;
use std::sync::Arc;

use super::folder::own_folder;
use super::wire::{self, Answer, Ask, Welcome};
use super::{Own, Shared, locked, spawn};

/// Bytes that are read for a peer at once, at most.
const LARGEST_READ: u64 = 8 << 20;

impl Shared {
    /// Answers a request that other nodes may send.
    pub(super) fn answer_peer(&self, ask: Ask) -> (Answer, Vec<u8>) {
        let done = |result: io::Result<()>| match result {
            Ok(()) => Answer::Done,
            Err(error) => Answer::Failed(error.to_string()),
        };
        let answer = match ask {
            Ask::Held { job, verify, is_brief } => Answer::Held(self.held(&job, verify, is_brief)),
            Ask::Read { job, id, object, offset, length } => {
                return match self.store.read(&job, id, object, offset, length.min(LARGEST_READ)) {
                    Ok(bytes) => (Answer::Bytes, bytes),
                    Err(error) => (Answer::Failed(error.to_string()), Vec::new()),
                };
            }
            Ask::Verify { job, id, object } => {
                done(self.store.verify(&job, id, object).map(drop).map_err(io::Error::other))
            }
            Ask::Prune { job, keep, newest } => done(self.store.prune(&job, &keep, newest)),
            Ask::Forget { job } => done(self.forget(&job)),
            Ask::End { job, is_forced } => done(self.end(&job, is_forced)),
            Ask::Remove { job, id } => done(self.store.remove(&job, id)),
            Ask::Runs { job } => self.runs(&job).unwrap_or_else(|error| Answer::Failed(error.to_string())),
            Ask::Note { job, record } => done(self.store.set_record(&job, &record)),
            Ask::ForgetRecord { job } => done(self.store.forget_record(&job)),
            Ask::Manifest { job, id, object, rank } => match self.store.manifest(&job, id, object, rank) {
                Ok(manifest) => Answer::Manifest(manifest),
                Err(error) => Answer::Failed(error.to_string()),
            },
            Ask::Jobs => match self.store.jobs() {
                Ok(jobs) => Answer::Jobs(jobs),
                Err(error) => Answer::Failed(error.to_string()),
            },
            _ => Answer::Failed("that is not answered to other nodes".into()),
        };
        (answer, Vec::new())
    }

    pub(super) fn answer(self: &Arc<Self>, ask: Ask, owner: u32) -> (Answer, Vec<u8>) {
        let done = |result: io::Result<()>| match result {
            Ok(()) => Answer::Done,
            Err(error) => Answer::Failed(error.to_string()),
        };
        let answer = match ask {
            Ask::Hello => self.welcome(owner),
            Ask::AllHeld { job, verify, is_brief, only } => {
                Answer::AllHeld(self.all_held(&job, verify, is_brief, only.as_ref()))
            }
            Ask::EndAll { job, is_forced } => {
                self.everywhere(&Ask::End { job, is_forced });
                Answer::Done
            }
            Ask::RemoveAll { job, id } => {
                self.everywhere(&Ask::Remove { job: job.clone(), id });
                done(self.shared.as_ref().map_or(Ok(()), |store| store.remove(&job, id)))
            }
            Ask::AllRuns { job } => Answer::AllRuns(self.all_runs(&job)),
            Ask::NoteAll { job, mut record } => {
                let noted = self.note_shared(&job, &mut record);
                // A node that is away would hold up the program.
                let shared = Arc::clone(self);
                done(noted.and_then(|()| spawn("note", move || drop(shared.everywhere(&Ask::Note { job, record })))))
            }
            Ask::MarkShared { mark } => done(self.mark_path(&mark).and_then(|path| {
                path.parent().map_or(Ok(()), own_folder)?;
                std::fs::write(path, "")
            })),
            Ask::SeesShared { mark } => Answer::Sees(self.mark_path(&mark).is_ok_and(|path| path.exists())),
            Ask::UnmarkShared { mark } => done(self.mark_path(&mark).and_then(std::fs::remove_file)),
            Ask::PruneAll { job, keep, newest } => {
                // The job goes on meanwhile: a node that does not answer would hold it up.
                let shared = Arc::clone(self);
                done(spawn("prune", move || {
                    if let Some(store) = &shared.shared {
                        let _ = store.prune(&job, &keep, newest);
                    }
                    shared.everywhere(&Ask::Prune { job, keep, newest });
                }))
            }
            Ask::PruneShared { job, keep, newest } => {
                done(self.shared.as_ref().map_or(Ok(()), |store| store.prune(&job, &keep, newest)))
            }
            Ask::ForgetAll { job, names_away } => match self.forget_all(&job) {
                Ok(away) if names_away => Answer::Forgotten(away),
                Ok(_) => Answer::Done,
                Err(error) => Answer::Failed(error.to_string()),
            },
            Ask::Overview => {
                let (jobs, silent) = self.all_jobs();
                Answer::AllJobs(jobs, silent)
            }
            Ask::Decide { job, facts } => Answer::Decided(locked(&self.policy).decide(&job.to_string(), &facts)),
            Ask::Finished { job, level, took_s } => {
                let mut policy = locked(&self.policy);
                match took_s {
                    Some((blocking, background)) => policy.measured(&job.to_string(), level, blocking, background),
                    None => policy.gave_up(&job.to_string(), level),
                }
                Answer::Done
            }
            Ask::Health => Answer::Health((self.own.health)()),
            Ask::Room => done(self.has_room(0)),
            Ask::Begin { job, id, level, tasks } => self.begin(job, id, level, tasks),
            Ask::Progress { job } => Answer::Progress(self.jobs.progress(&job)),
            Ask::Restore { job, manifest, source } => done(self.restore(&job, &manifest, &source)),
            Ask::Ending { job, attempt, ended } => {
                locked(&self.policy).ended(&job.to_string());
                self.jobs.ended(job, attempt, ended);
                Answer::Done
            }
            ask => return self.answer_peer(ask),
        };
        (answer, Vec::new())
    }

    fn welcome(&self, owner: u32) -> Answer {
        let Own { node, hosts, levels, .. } = &self.own;
        Answer::Welcome(Welcome {
            version: wire::VERSION,
            node: node.clone(),
            owner,
            store: self.store.root().into(),
            levels: levels.clone(),
            hosts: hosts.clone(),
            shared: self.shared.as_ref().map(|store| store.root().into()),
            has_quota: self.own.quota.is_some(),
        })
    }
}
