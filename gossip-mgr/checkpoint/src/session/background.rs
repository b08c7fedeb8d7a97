//! The work in the background after a checkpoint was written: bringing it to its level.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::layout::Layout;
use super::{LOOK_AGAIN, Leaving, Session, collect};
use crate::agent::wire::{Answer, Ask, Progress};
use crate::comm::Comm;
use crate::id::{CheckpointId, Level};
use crate::manifest::Manifest;

/// An agent that does not answer for so long has not finished its work.
const UNHEARD: Duration = Duration::from_secs(60);

impl<C: Comm> Session<C> {
    /// Whether some checkpoint is on its way to its level.
    pub(super) fn has_open(&self) -> bool {
        self.history.iter().any(|kept| !kept.is_complete && !self.given_up.contains(&kept.id))
    }

    /// Whether this node writes in the background, as its agent last said.
    pub(super) fn is_working(&mut self) -> bool {
        if self.leads && self.followed.1 && self.followed.0.elapsed() >= LOOK_AGAIN {
            let is_running = match self.agent.ask(&Ask::Progress { job: self.job.clone() }) {
                Ok(Answer::Progress(work)) => work.iter().any(|(_, _, progress)| *progress == Progress::Running),
                _ => false,
            };
            self.followed = (Instant::now(), is_running);
        }
        self.followed.1
    }

    /// Whether nothing goes on in the background: each checkpoint is at its level, or that was given up.
    pub fn is_settled(&mut self) -> bool {
        self.follow();
        self.history.iter().all(|kept| kept.is_complete || self.given_up.contains(&kept.id))
    }

    /// Checks the work in the background: notes which checkpoints are complete, and returns the levels that are under
    /// way.
    pub(super) fn follow(&mut self) -> BTreeSet<Level> {
        let is_open = |kept: &&crate::recovery::Kept| !kept.is_complete && !self.given_up.contains(&kept.id);
        let open: Vec<(CheckpointId, Level)> =
            self.history.iter().filter(is_open).map(|kept| (kept.id, kept.level)).collect();
        // For each 0 done, 1 running, 2 failed; then the same for the seconds it took, in milliseconds.
        let mut values = vec![0; 5 + 2 * open.len()];
        if self.leads {
            let work = match self.agent.ask(&Ask::Progress { job: self.job.clone() }) {
                Ok(Answer::Progress(work)) => Some(work),
                _ => None,
            };
            let since = match work {
                Some(_) => None,
                None => Some(self.unheard.unwrap_or_else(Instant::now)),
            };
            self.unheard = since;
            for (_, level, progress) in work.iter().flatten() {
                values[level.index()] |= u64::from(*progress == Progress::Running);
            }
            for (at, (id, level)) in open.iter().enumerate() {
                let of = |work: &Vec<(CheckpointId, Level, Progress)>| {
                    work.iter()
                        .find(|(known, at, _)| (known, at) == (id, level))
                        .map(|(_, _, progress)| progress.clone())
                };
                let (code, seconds) = match work.as_ref().map(of) {
                    _ if self.failed.contains_key(id) => (2, 0.0),
                    Some(Some(Progress::Done { seconds })) => (0, seconds),
                    Some(Some(Progress::Running)) => (1, 0.0),
                    None if since.is_some_and(|since| since.elapsed() < UNHEARD) => (1, 0.0),
                    known => {
                        let why = match known {
                            Some(Some(Progress::Failed(why))) => why,
                            Some(_) => "gossip-mgr was started anew meanwhile".into(),
                            None => "gossip-mgr does not answer".into(),
                        };
                        self.failed.insert(*id, format!("{}: {why}", self.welcome.node));
                        (2, 0.0)
                    }
                };
                values[5 + 2 * at] = code;
                values[6 + 2 * at] = (seconds * 1e3) as u64;
            }
        }
        self.comm.max(&mut values);
        for (at, (id, level)) in open.into_iter().enumerate() {
            let (code, seconds) = (values[5 + 2 * at], values[6 + 2 * at] as f64 / 1e3);
            match code {
                0 => self.completed(id, level, seconds),
                2 => self.give_up(id, level),
                _ => {}
            }
            match self.leaving {
                Leaving::Writing(last) if last == id && code == 0 => self.leaving = Leaving::Ready,
                // It is tried again, at the same level, with the next checkpoint.
                Leaving::Writing(last) if last == id && code == 2 => self.leaving = Leaving::Wanted,
                _ => {}
            }
        }
        Level::ALL.into_iter().filter(|level| values[level.index()] != 0).collect()
    }

    pub(super) fn completed(&mut self, id: CheckpointId, level: Level, seconds: f64) {
        for kept in self.history.iter_mut().filter(|kept| kept.id == id) {
            kept.is_complete = true;
        }
        self.told.remove(&level);
        let blocking = self.blocked(level).as_secs_f64();
        let took = if self.options.is_synchronous { (blocking + seconds, 0.0) } else { (blocking, seconds) };
        self.background_s[level.index()] = Some(took.1);
        self.tell_policy(level, Some(took));
    }

    /// A checkpoint stays at the level that it has. The user reads why, once until the level works again.
    fn give_up(&mut self, id: CheckpointId, level: Level) {
        self.given_up.insert(id);
        if self.told.insert(level) {
            let why = self.why_not(id);
            self.say(format!(
                "checkpoint {} did not come to level {level}: {why}. The program goes on, and what that level survives would \
                 now cost the work since its last complete checkpoint",
                id.number
            ));
        }
        self.tell_policy(level, None);
    }

    /// Why a checkpoint did not come to its level, as the first node that knows tells it. Collective.
    pub(super) fn why_not(&self, id: CheckpointId) -> String {
        let all: Vec<Option<String>> = collect(&self.comm, &self.failed.get(&id).cloned());
        all.into_iter().flatten().next().unwrap_or_else(|| "no node says why".into())
    }

    fn tell_policy(&mut self, level: Level, took_s: Option<(f64, f64)>) {
        if self.comm.rank() == 0 {
            let _ = self.agent.ask(&Ask::Finished { job: self.job.clone(), level, took_s });
        }
    }

    /// Lets this node's agent do its part for a checkpoint's level.
    pub(super) fn protect(&mut self, manifests: &[Manifest]) {
        let (id, level) = (manifests[0].id, manifests[0].level);
        if !self.leads {
            return;
        }
        self.followed = (Instant::now(), true);
        let layout = Layout { hosts: &self.welcome.hosts, of_rank: &self.of_rank };
        let node = self.of_rank[self.comm.rank() as usize];
        let tasks = match self.levels.iter().find(|settings| settings.level == level) {
            Some(settings) => layout.tasks(settings, manifests, node).map_err(|error| error.to_string()),
            None => Err("the level is not in use any more".into()),
        };
        let begun =
            tasks.and_then(|tasks| match self.agent.ask(&Ask::Begin { job: self.job.clone(), id, level, tasks }) {
                Ok(Answer::Done) => Ok(()),
                Ok(_) => Err("one is under way".into()),
                Err(error) => Err(error.to_string()),
            });
        if let Err(why) = begun {
            self.failed.insert(id, format!("{}: {why}", self.welcome.node));
        }
    }
}
