//! Keys with counts, as libFOX has them: a set adds to a key's count, and a get sleeps until it can take its count off.
//!
//! The leader orders the requests. Each request passes along a *chain*, the leader and its keepers, and the last of them
//! answers (van Renesse and Schneider, OSDI 2004). So the whole chain has every request that was answered.
//!
//! Each death ends the chain. The leader then asks all workers for their tables, and hands the newest one to a new
//! chain. Workers repeat the requests that have no answer yet. A pool that uses no key sends no message for this.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Rank;
use crate::copies::choose_keepers;
use crate::key_table::{Operation, Request, Table};
use crate::members::Members;
use crate::message::{Message, Refusal, Word};
use crate::post::Post;

/// So many workers keep the table.
const COPIES: u32 = 3;

/// The leader's part. The state is thrown away at each death.
#[derive(Default)]
enum Service {
    #[default]
    Idle,
    Surveying {
        missing: u32,
        newest: Option<Table>,
    },
    Serving,
    Lost,
}

/// One worker's part in all roles: as a client, as a link of the chain, and as the leader.
#[derive(Default)]
pub struct Keys {
    requests: u64,
    /// This worker's request until it has its answer.
    open: Option<Request>,
    answer: Option<Result<Bytes, Refusal>>,
    table: Option<Table>,
    /// Every chain that a leader has announced, by the number of deaths at that time.
    chains: BTreeMap<u32, Vec<Rank>>,
    service: Service,
    /// At the leader: the requests that cannot be performed yet, oldest first.
    waiting: Vec<Request>,
}

fn send(to: Rank, word: Word, members: &Members, post: &mut Post) {
    post.send(to, Message::Keys(members.dead().clone(), Box::new(word)));
}

impl Keys {
    /// Begins a request of this worker's program.
    pub fn ask(&mut self, key: String, count: u64, operation: Operation, members: &Members, post: &mut Post) {
        self.requests += 1;
        let request =
            Request { from: members.me(), number: self.requests, phase: post.attempt.phase, key, count, operation };
        send(members.leader(), Word::Request(request.clone()), members, post);
        self.open = Some(request);
    }

    pub fn take_answer(&mut self) -> Option<Result<Bytes, Refusal>> {
        self.answer.take()
    }

    /// More workers are dead than before.
    pub fn restart(&mut self, members: &Members, post: &mut Post) {
        self.service = Service::Idle;
        self.waiting.clear();
        // The copies are made up at once, because the next death may come before the next request.
        if members.leader() == members.me() && !self.chains.is_empty() {
            self.survey(members, post);
        }
        if let Some(request) = &self.open {
            send(members.leader(), Word::Request(request.clone()), members, post);
        }
    }

    /// Takes a word of a worker that knows of the same deaths as this one.
    pub fn handle(&mut self, from: Rank, word: Word, members: &Members, post: &mut Post) {
        match word {
            Word::Request(request) => self.serve(request, members, post),
            Word::Survey(chain) => {
                self.chains.insert(members.dead().len(), chain);
                send(from, Word::Showing(self.table.clone()), members, post);
            }
            Word::Showing(table) => self.compare(table, members, post),
            Word::Table(table) => self.install(table, members, post),
            Word::Performed(request) => {
                let is_performed = self.perform(&request, members, post);
                assert!(is_performed, "all tables of a chain are equal");
            }
            Word::Answer(answer) => (self.open, self.answer) = (None, Some(answer)),
        }
    }

    fn survey(&mut self, members: &Members, post: &mut Post) {
        let chain = [vec![members.me()], choose_keepers(COPIES - 1, members)].concat();
        members.living_from(0).for_each(|rank| send(rank, Word::Survey(chain.clone()), members, post));
        self.service = Service::Surveying { missing: members.count_living(), newest: None };
    }

    fn compare(&mut self, table: Option<Table>, members: &Members, post: &mut Post) {
        let Service::Surveying { missing, newest } = &mut self.service else {
            unreachable!("each worker answers a survey once");
        };
        *newest = newest.take().into_iter().chain(table).max_by_key(|table| (table.deaths, table.changes));
        *missing -= 1;
        if *missing > 0 {
            return;
        }
        let newest = newest.take().unwrap_or_default();
        // A later chain than the table's may have answered requests, unless one of its workers lives without its table.
        let has_died = |chain: &Vec<Rank>| chain.iter().all(|&rank| members.dead().contains(rank));
        if self.chains.range(newest.deaths..).any(|(_, chain)| has_died(chain)) {
            self.service = Service::Lost;
        } else {
            self.service = Service::Serving;
            let mut table = newest;
            table.deaths = members.dead().len();
            self.install(table, members, post);
        }
        std::mem::take(&mut self.waiting).into_iter().for_each(|request| self.serve(request, members, post));
    }

    /// The worker after this one in the present chain.
    fn next_link(&self, members: &Members) -> Option<Rank> {
        self.chains[&members.dead().len()].iter().copied().skip_while(|&rank| rank != members.me()).nth(1)
    }

    fn install(&mut self, table: Table, members: &Members, post: &mut Post) {
        if let Some(next) = self.next_link(members) {
            send(next, Word::Table(table.clone()), members, post);
        }
        self.table = Some(table);
    }

    /// Performs a request, and passes it on. Returns false for a get that must wait.
    fn perform(&mut self, request: &Request, members: &Members, post: &mut Post) -> bool {
        let table = self.table.as_mut().expect("a chain begins with its table");
        let Some(answer) = table.perform(request) else { return false };
        match self.next_link(members) {
            Some(next) => send(next, Word::Performed(request.clone()), members, post),
            None => send(request.from, Word::Answer(Ok(answer)), members, post),
        }
        true
    }

    fn serve(&mut self, request: Request, members: &Members, post: &mut Post) {
        match self.service {
            Service::Idle => {
                self.waiting.push(request);
                self.survey(members, post);
            }
            Service::Surveying { .. } => self.waiting.push(request),
            Service::Lost => send(request.from, Word::Answer(Err(Refusal::Lost)), members, post),
            Service::Serving => {
                if !self.perform(&request, members, post) {
                    self.waiting.push(request);
                } else if matches!(request.operation, Operation::Set(_)) {
                    let mut waiting = std::mem::take(&mut self.waiting);
                    waiting.retain(|get| get.key != request.key || !self.perform(get, members, post));
                    self.waiting = waiting;
                }
            }
        }
    }

    /// Refuses all gets if every other worker waits for a phase. `reported` counts the workers that have begun a phase.
    pub fn end_deadlock(&mut self, reported: impl Fn(u64) -> usize, members: &Members, post: &mut Post) {
        let (Service::Serving, Some(first)) = (&self.service, self.waiting.first()) else { return };
        if self.waiting.len() + reported(first.phase) == members.count_living() as usize {
            for get in self.waiting.drain(..) {
                send(get.from, Word::Answer(Err(Refusal::Deadlock)), members, post);
            }
        }
    }
}
