//! Finding the checkpoint to restart from.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::search::list;
use super::start::AGENT;
use super::{LOOK_AGAIN, Offer, Session, Trouble, Waiting, collect, share};
use crate::agent::wire::{AllHeldAnswer, Answer, Ask};
use crate::comm::Comm;
use crate::id::{CheckpointId, Level, Name, Object};
use crate::manifest::Manifest;
use crate::recovery::{Candidate, Keeper, Kept, Source, candidates, is_at, missing, missing_of_newest};

/// Clocks that are further apart make the ages that people are told wrong.
const CLOCKS_APART: f64 = 5.0;

/// `job run` has waited for silent nodes before a restart. A node that fell silent after that gets so long.
const JUST_GONE: Duration = Duration::from_secs(30);

/// A start's wait for nodes.
struct Wait {
    begin: Instant,
    /// The nodes that the user has last read of.
    told: Option<BTreeSet<Name>>,
}

fn silent(all: &AllHeldAnswer) -> BTreeSet<Name> {
    all.silent.iter().map(|(node, _)| node.clone()).collect()
}

/// The result of rank 0's search.
#[derive(Serialize, Deserialize)]
struct Found {
    attempt: u32,
    /// The highest number so far, so that no name is used twice.
    number: u32,
    restart: Option<Restart>,
    notes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Restart {
    /// The checkpoint and those that it refers to, with the source of each rank's piece.
    pieces: Vec<(CheckpointId, Vec<(Manifest, Source)>)>,
    history: Vec<(CheckpointId, Level, bool, Vec<CheckpointId>)>,
    /// For each level, how many seconds its newest complete checkpoint is older than the one to restart from.
    older_s: [Option<f64>; 5],
    lost_a_node: bool,
    /// Whether something of it is lost or elsewhere, so that its level is to be made anew.
    is_worn: bool,
}

impl<C: Comm> Session<C> {
    /// Finds the newest checkpoint that can be restarted from and brings each rank's piece to its node.
    pub(super) fn find(&mut self) -> Result<(), Trouble> {
        self.offer = None;
        let mut failed = None;
        loop {
            let found = (self.comm.rank() == 0).then(|| self.look());
            let found: Found = share::<Result<Found, Trouble>>(&self.comm, found.as_ref())?;
            self.attempt = self.attempt.max(found.attempt);
            self.number = self.number.max(found.number);
            found.notes.into_iter().for_each(|note| self.say(note));
            let Some(restart) = found.restart else { return Ok(()) };
            let (id, pieces) = &restart.pieces[0];
            match self.bring(&restart) {
                Ok(offer) => {
                    self.take(restart, offer);
                    return Ok(());
                }
                // A node may have gone away after the look. The next look waits for nodes that are needed.
                Err(_) if failed != Some(*id) => failed = Some(*id),
                // Both looks have compared all bytes with their hashes, so the fault is not the checkpoint's. A start
                // from an older one would soon remove it.
                Err((rank, why)) => {
                    let (what, node) = (pieces[0].0.name.clone(), self.welcome.hosts[self.of_rank[rank]].name.clone());
                    return Err(Trouble::Restore { what, rank: rank as u32, node, why });
                }
            }
        }
    }

    /// The objects that the nodes have of the run. `verify` is that of the agent's client.
    pub(super) fn all_held(
        &mut self,
        verify: Option<(CheckpointId, BTreeSet<Name>)>,
    ) -> Result<AllHeldAnswer, Trouble> {
        let all = self.agent.all_held(&self.job, verify).map_err(|error| Trouble::NoAgent {
            rank: 0,
            socket: self.options.socket.clone(),
            why: error.to_string(),
        })?;
        match all.newer.first() {
            Some(what) => Err(Trouble::Newer { job: self.options.job.to_string(), what: what.clone() }),
            None => Ok(all),
        }
    }

    /// Waits until one of the silent nodes answers that may have something better than `all` has. Returns whether one did,
    /// so that there is more to look at.
    fn wait_for_nodes(&mut self, all: &AllHeldAnswer, wait: &mut Wait) -> Result<bool, Trouble> {
        let silent = &silent(all) - &self.options.lost;
        let is_needed = !missing(&all.held, &self.record.nodes, &silent).is_empty();
        let mut nodes = missing_of_newest(&all.held, &self.record.nodes, &silent);
        // After a failure nobody may be there to name lost nodes, so an older checkpoint has to do in the end.
        let may_go_on = self.options.is_restarted && !is_needed;
        if may_go_on {
            nodes = &nodes - &self.options.passed_over;
        }
        if nodes.is_empty() {
            return Ok(false);
        }
        let patience = if may_go_on { self.options.patience.min(JUST_GONE) } else { self.options.patience };
        let waiting = Waiting { what: "what is missing of its checkpoints may be", nodes: list(&nodes), patience };
        if wait.told.replace(nodes.clone()).as_ref() != Some(&nodes) {
            (self.options.waits)(&waiting);
        }
        while wait.begin.elapsed() < patience {
            std::thread::sleep(LOOK_AGAIN);
            if !nodes.is_subset(&self::silent(&self.all_held(None)?)) {
                return Ok(true);
            }
        }
        if may_go_on { Ok(false) } else { Err(waiting.in_vain(&self.options.job)) }
    }

    /// The checkpoints that can be restarted from, of which the first is verified. Damaged objects are taken out of `all`.
    fn verified(&mut self, all: &mut AllHeldAnswer) -> Result<Vec<Candidate>, Trouble> {
        let mut verified = BTreeSet::new();
        loop {
            let found = candidates(all.held.iter().filter(|held| !self.excluded.contains(&held.id)));
            let Some(first) = found.first() else { return Ok(found) };
            self.is_ours(first.manifest())?;
            let mut ids = std::iter::once(&first.id).chain(&first.manifest().needs).copied();
            let Some(id) = ids.find(|id| verified.insert(*id)) else { return Ok(found) };
            let keepers = all.held.iter().filter(|held| held.id == id).filter_map(|held| match &held.keeper {
                Keeper::Node(node) => Some(node.clone()),
                Keeper::Shared => None,
            });
            let now = self.all_held(Some((id, keepers.collect())))?;
            all.held.retain(|held| held.id != id);
            all.held.extend(now.held.into_iter().filter(|held| held.id == id));
            all.silent.extend(now.silent);
            all.damaged.extend(now.damaged);
            all.unreadable.extend(now.unreadable);
        }
    }

    /// The objects that the nodes have, and the checkpoints that can be restarted from, once no node is to be waited for.
    /// `ids` gets all checkpoints of which something was seen, also the damaged ones.
    fn choose(&mut self, ids: &mut BTreeSet<CheckpointId>) -> Result<(AllHeldAnswer, Vec<Candidate>), Trouble> {
        let mut wait = Wait { begin: Instant::now(), told: None };
        loop {
            let mut all = self.all_held(None)?;
            ids.extend(all.held.iter().map(|held| held.id));
            if self.wait_for_nodes(&all, &mut wait)? {
                continue;
            }
            let (away, best) = (silent(&all), candidates(&all.held).first().map(|best| best.id));
            let found = self.verified(&mut all)?;
            let is_worse = candidates(&all.held).first().map(|best| best.id) != best;
            // A node that went away after the first question has not lost what it had. And a silent node may have an
            // intact copy of an object that was found damaged.
            if !is_worse || silent(&all) == away && !self.wait_for_nodes(&all, &mut wait)? {
                return Ok((all, found));
            }
        }
    }

    /// Rank 0 looks at what all nodes have.
    fn look(&mut self) -> Result<Found, Trouble> {
        let mut ids = BTreeSet::new();
        let (mut all, chosen) = self.choose(&mut ids)?;
        if let Some(what) = all.unreadable.first().filter(|_| chosen.is_empty()) {
            return Err(Trouble::Unreadable { job: self.options.job.to_string(), what: what.clone() });
        }
        let latest = ids.last().copied();
        let is_first_look = self.excluded.is_empty() && self.history.is_empty() && self.number == 0;
        let attempt = match latest {
            Some(id) if is_first_look => id.attempt + 1,
            _ => self.attempt,
        };
        let number = ids.iter().map(|id| id.number).max().unwrap_or(0);
        let mut notes = clock_notes(&all);
        all.damaged.sort_unstable();
        all.damaged.dedup();
        notes.extend(all.damaged.iter().map(|damaged| format!("not used: {damaged}")));
        // Checkpoints that the program has turned down are not lost.
        if let Some(latest) = latest.filter(|_| chosen.is_empty() && self.excluded.is_empty()) {
            let silent = silent(&all);
            let silent: Vec<&str> = silent.iter().map(Name::as_str).collect();
            let away =
                if silent.is_empty() { "all nodes answer".into() } else { format!("away: {}", silent.join(", ")) };
            let then = if self.seed.is_some() { "" } else { ". It starts over" };
            notes.push(format!(
                "job {}: more is lost than the levels promise to survive; of checkpoint {} and those before it too little is \
                 left ({away}){then}",
                self.options.job, latest.number
            ));
        }
        let restart = (!chosen.is_empty()).then(|| self.restart(&chosen, &all));
        Ok(Found { attempt, number, restart, notes })
    }

    fn is_ours(&self, manifest: &Manifest) -> Result<(), Trouble> {
        let (job, now) = (self.options.job.to_string(), self.comm.size());
        if manifest.program != self.options.program && !self.options.may_differ() {
            let (then, now) = (manifest.program.clone(), self.options.program.clone());
            return Err(Trouble::Program { job, then, now });
        }
        if manifest.ranks != now {
            return Err(Trouble::Ranks { job, then: manifest.ranks, now });
        }
        Ok(())
    }

    fn restart(&self, chosen: &[Candidate], all: &AllHeldAnswer) -> Restart {
        let first = &chosen[0];
        let with = |id: CheckpointId| chosen.iter().find(|candidate| candidate.id == id);
        let ids = std::iter::once(first.id).chain(first.manifest().needs.iter().copied());
        let pieces = ids.filter_map(with).map(|candidate| (candidate.id, candidate.pieces.clone())).collect();
        let at_home = |(rank, (_, source)): (usize, &(Manifest, Source))| {
            let home = &self.welcome.hosts[self.of_rank[rank]].name;
            matches!(source, Source::Whole(places) if places[0].keeper == Keeper::Node(home.clone()))
        };
        let is_worn =
            !first.pieces.iter().enumerate().all(at_home) || !is_at(&all.held, first.id, first.manifest().level);
        let kept = |candidate: &Candidate| {
            let manifest = candidate.manifest();
            let complete = match manifest.level {
                Level::Local => true,
                level => is_at(&all.held, candidate.id, level),
            };
            (candidate.id, manifest.level, complete, manifest.needs.clone())
        };
        let history: Vec<_> = chosen.iter().rev().map(kept).collect();
        let mut older_s = [None; 5];
        for candidate in chosen.iter().filter(|c| history.iter().any(|(id, _, complete, _)| *id == c.id && *complete)) {
            // The newest come first.
            let older = first.manifest().written_at.saturating_sub(candidate.manifest().written_at) as f64;
            older_s[candidate.manifest().level.index()].get_or_insert(older);
        }
        Restart { pieces, history, older_s, is_worn, lost_a_node: !silent(all).is_disjoint(&self.record.nodes) }
    }

    /// Asks this node's agent, also if it is being started again.
    fn ask_patiently(&mut self, ask: &Ask) -> io::Result<Answer> {
        let begin = Instant::now();
        loop {
            match self.agent.ask(ask) {
                // `Other` is the agent's own refusal.
                Err(error) if error.kind() != io::ErrorKind::Other && begin.elapsed() < AGENT => {
                    std::thread::sleep(LOOK_AGAIN);
                }
                answer => return answer,
            }
        }
    }

    /// Brings this rank's piece to its node. If that fails for some rank, it is the error, with the reason.
    fn bring(&mut self, restart: &Restart) -> Result<Offer, (usize, String)> {
        let rank = self.comm.rank() as usize;
        let mut bring = |(_, pieces): &(CheckpointId, Vec<(Manifest, Source)>)| {
            let (manifest, source) = pieces[rank].clone();
            self.ask_patiently(&Ask::Restore { job: self.job.clone(), manifest, source }).map(drop)
        };
        let (id, pieces) = &restart.pieces[0];
        let own = restart.pieces.iter().try_for_each(&mut bring).and_then(|()| {
            let rank = rank as u32;
            self.store.manifest(&self.job, *id, Object::Piece { rank }, rank).map_err(io::Error::other)
        });
        let failures: Vec<Option<String>> = collect(&self.comm, &own.as_ref().err().map(ToString::to_string));
        if let Some(failure) = failures.into_iter().enumerate().find_map(|(rank, why)| Some((rank, why?))) {
            return Err(failure);
        }
        let own = own.map_err(|error| (rank, error.to_string()))?;
        let manifests = pieces.iter().map(|(manifest, _)| manifest.summary()).collect();
        Ok(Offer { manifests, own, needed: restart.pieces[1..].iter().map(|(id, _)| *id).collect() })
    }

    fn take(&mut self, restart: Restart, offer: Offer) {
        let kept = |(id, level, is_complete, needs)| Kept { id, level, is_complete, needs };
        self.history = restart.history.into_iter().map(kept).collect();
        // Earlier starts have left these below their level, and no agent will tell more of them.
        let is_left = |kept: &&Kept| !kept.is_complete && kept.id != offer.own.id && kept.id.nonce != self.nonce;
        self.given_up.extend(self.history.iter().filter(is_left).map(|kept| kept.id));
        let now = self.elapsed_s();
        self.begun = restart.older_s.map(|older| older.map(|older| now - older));
        self.lost_a_node = restart.lost_a_node;
        if restart.is_worn && offer.manifests[0].level != Level::Local {
            // Its level is made anew for the nodes that there are now.
            let id = offer.manifests[0].id;
            for kept in self.history.iter_mut().filter(|kept| kept.id == id) {
                kept.is_complete = false;
            }
            self.protect(&offer.manifests);
        }
        self.offer = Some(offer);
    }

    /// The checkpoint that was restarted from, and the folders with this rank's piece of it and of those it refers to.
    pub fn pieces(&self) -> Vec<(CheckpointId, std::path::PathBuf)> {
        let Some(offer) = self.offer.as_ref().or(self.restored.as_ref()) else { return Vec::new() };
        let ids = std::iter::once(offer.manifests[0].id).chain(offer.needed.iter().copied());
        ids.map(|id| (id, self.folder(id))).collect()
    }
}

fn clock_notes(all: &AllHeldAnswer) -> Vec<String> {
    let worst = all.clocks.iter().max_by(|a, b| a.1.abs().total_cmp(&b.1.abs()));
    let apart = worst.filter(|(_, ahead)| ahead.abs() > CLOCKS_APART);
    let note = apart.map(|(node, ahead)| {
        let how = if *ahead > 0.0 { "ahead of" } else { "behind" };
        format!(
            "the clock of {node} is {:.0} s {how} this node's: set it (chrony, ntpd). The ages that `gossip-mgr jobs` shows are \
             wrong until then; which checkpoint is the newest does not depend on clocks",
            ahead.abs()
        )
    });
    note.into_iter().collect()
}
