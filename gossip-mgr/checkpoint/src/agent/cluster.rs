//! Requests of an agent to all nodes, this one included.

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;
use std::thread;

use super::objects::{Found, held};
use super::wire::{AllHeldAnswer, AllRuns, Answer, Ask, clock};
use super::{Shared, locked};
use crate::id::{CheckpointId, Job, Name};
use crate::recovery::Keeper;
use crate::run::Sighting;

/// Nodes that are asked at the same time. More only compete for this node's processors.
const AT_ONCE: usize = 64;

impl Shared {
    /// All nodes' answers, by their order on the list. Nodes that are known to be away are not asked.
    pub(super) fn everywhere(&self, ask: &Ask) -> Vec<(Name, io::Result<Answer>)> {
        self.at_some(ask, None)
    }

    /// The same for `only` these nodes, if they are given.
    fn at_some(&self, ask: &Ask, only: Option<&BTreeSet<Name>>) -> Vec<(Name, io::Result<Answer>)> {
        let away = (self.own.away)();
        let hosts = self.own.hosts.iter().filter(|host| only.is_none_or(|only| only.contains(&host.name)));
        let open = Mutex::new(hosts.enumerate());
        let answers = Mutex::new(Vec::new());
        let work = || {
            loop {
                let next = locked(&open).next();
                let Some((at, host)) = next else { break };
                let answer = match &host.name {
                    name if *name == self.own.node => Ok(self.answer_peer(ask.clone()).0),
                    name if away.contains(name) => Err(io::Error::other("the other nodes do not hear of it")),
                    name => self.peers.ask(name, ask).map(|(answer, _)| answer),
                };
                locked(&answers).push((at, host.name.clone(), answer));
            }
        };
        thread::scope(|scope| {
            for _ in 1..AT_ONCE.min(only.map_or(self.own.hosts.len(), BTreeSet::len)) {
                // Where the system gives no more threads, those that there are do it all.
                if thread::Builder::new().spawn_scoped(scope, work).is_err() {
                    break;
                }
            }
            work();
        });
        let mut answers = answers.into_inner().unwrap_or_default();
        answers.sort_by_key(|(at, _, _)| *at);
        answers.into_iter().map(|(_, node, answer)| (node, answer)).collect()
    }

    pub(super) fn all_held(
        &self,
        job: &Job,
        verify: Option<CheckpointId>,
        is_brief: bool,
        only: Option<&BTreeSet<Name>>,
    ) -> AllHeldAnswer {
        let mut all = AllHeldAnswer::default();
        if let Some(store) = &self.shared {
            let Found { held, damaged, newer, unreadable } =
                held(store, &Keeper::Shared, job, verify, is_brief, &self.summaries);
            (all.held, all.damaged, all.newer, all.unreadable) = (held, damaged, newer, unreadable);
        }
        let begin = clock();
        for (node, answer) in self.at_some(&Ask::Held { job: job.clone(), verify, is_brief }, only) {
            match answer {
                Ok(Answer::Held(answer)) => {
                    // It read its clock between the question and the answer.
                    let now = clock();
                    let ahead = if answer.clock > now { answer.clock - now } else { (answer.clock - begin).min(0.0) };
                    all.failing.extend(answer.failing.map(|why| (node.clone(), why)));
                    all.failed.extend(answer.failed.into_iter().map(|(id, level, why)| (node.clone(), id, level, why)));
                    all.clocks.push((node, ahead));
                    all.held.extend(answer.held);
                    all.damaged.extend(answer.damaged);
                    all.newer.extend(answer.newer);
                    all.unreadable.extend(answer.unreadable);
                    all.ended = all.ended.max(answer.ended);
                    let known = [all.expected_loss_s, answer.expected_loss_s].into_iter().flatten();
                    all.expected_loss_s = known.max_by_key(|(attempt, _)| *attempt);
                }
                answer => all.silent.push((node, why_not(answer))),
            }
        }
        all
    }

    pub(super) fn all_runs(&self, job: &Job) -> AllRuns {
        let mut all = AllRuns::default();
        if let Some(store) = &self.shared {
            // Records on shared storage survive the loss of nodes.
            let seen = |record| Sighting { node: self.own.node.clone(), record, is_alive: false, has_starter: false };
            for job in store.runs(job).unwrap_or_default() {
                match store.usable_record(&job) {
                    Ok(record) => all.sightings.extend(record.map(seen)),
                    Err(newer) => all.newer.push(newer.to_string()),
                }
            }
        }
        for (node, answer) in self.everywhere(&Ask::Runs { job: job.clone() }) {
            match answer {
                Ok(Answer::Runs(runs)) => all.sightings.extend(runs),
                Ok(Answer::Newer(what)) => all.newer.push(format!("{node}: {what}")),
                answer => all.silent.push((node, why_not(answer))),
            }
        }
        all
    }

    /// All runs, and the nodes that did not answer.
    pub(super) fn all_jobs(&self) -> (Vec<Job>, Vec<Name>) {
        let (mut jobs, mut silent) = (BTreeSet::new(), Vec::new());
        for (node, answer) in self.everywhere(&Ask::Jobs) {
            match answer {
                Ok(Answer::Jobs(some)) => jobs.extend(some),
                _ => silent.push(node),
            }
        }
        jobs.extend(self.shared.iter().flat_map(|store| store.jobs().unwrap_or_default()));
        (jobs.into_iter().collect(), silent)
    }

    /// Removes a run on all nodes and from shared storage; the nodes that did not answer. These look for runs that are
    /// forgotten when they are back, so the others remember it until then, and until its storage is back.
    pub(super) fn forget_all(&self, job: &Job) -> io::Result<Vec<Name>> {
        let answers = self.everywhere(&Ask::Forget { job: job.clone() });
        let away = answers.into_iter().filter(|(_, answer)| !matches!(answer, Ok(Answer::Done)));
        let away: Vec<Name> = away.map(|(node, _)| node).collect();
        let is_off_storage = self.forget_shared(job)?;
        if away.is_empty() && is_off_storage {
            self.everywhere(&Ask::ForgetRecord { job: job.clone() });
        }
        Ok(away)
    }
}

fn why_not(answer: io::Result<Answer>) -> String {
    match answer {
        Ok(Answer::Failed(why)) => why,
        Ok(_) => "it answers something else".into(),
        Err(error) => error.to_string(),
    }
}
