//! Collectives one after the other over a reliable network of processes that may die.
//!
//! - Messages carry the collective's number. Late ones are answered from the last few collectives, which are kept;
//!   early ones are queued.
//! - The result of a reduction names the ranks that took part. From then on the others count as dead, and the next
//!   schedules are made without them. All live ranks get the same result, so all make the same schedules. These are
//!   reused until a rank dies.
//! - A broadcast goes along a tree, or by gossip, with opportunistic correction. A rank that has nothing after a while,
//!   or knows that its parent is dead, asks all others.
//! - If the root is dead, the question names all dead ranks. A rank denies having the message only after it has heard the
//!   last messages of these. If all live ranks deny, none can get it any more, so all fail alike.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use gossip_core::collective::allreduce::{Allreduce, Contributors, Message};
use gossip_core::collective::broadcast::{Broadcast, Dissemination, Kind, Next, Phasing, Plan};
use gossip_core::collective::correction::{CorrectionKind, Side};
use gossip_core::collective::topology::{Tree, TreeKind};
use gossip_core::collective::{LogP, Rank, Time};

use crate::majority::Majority;
use crate::wire::{Failed, Wire};

/// Collectives that are over and may still be asked about.
const KEPT: usize = 8;
/// Longer messages are not sent twice for correction: a rank that lacks one asks.
const LARGE: usize = 16 << 10;
/// Microseconds between two checks of whether the ranks that this one waits for live.
pub(crate) const LOOK: Time = 1_000;

/// The live ranks, and the tree and plans by which they talk.
struct Schedule {
    /// The rank of each place.
    ranks: Vec<Rank>,
    tree: Tree,
    small: Plan,
    large: Plan,
}

impl Schedule {
    fn new(ranks: Vec<Rank>, gossip: bool) -> Self {
        let logp = LogP { latency: 2, overhead: 1, gap: 1 };
        let n = ranks.len() as u32;
        let tree = Tree::new(TreeKind::Binomial, n, logp).expect("this rank lives");
        let distance = 2.min(n - 1);
        let correction = match distance {
            0 => CorrectionKind::None,
            _ => CorrectionKind::Opportunistic { distance, optimised: true },
        };
        // Gossip goes on for a time that grows with the depth of a tree.
        let spread = match gossip {
            true => Dissemination::Gossip { until: 2 * Time::from(n.ilog2() + 1) },
            false => Dissemination::Tree(tree.clone()),
        };
        let small = Plan::new(n, spread, correction, Phasing::Overlapped).expect("the distance fits");
        let along_the_tree = Dissemination::Tree(tree.clone());
        let large = Plan::new(n, along_the_tree, CorrectionKind::None, Phasing::Overlapped).expect("as above");
        Self { ranks, tree, small, large }
    }

    fn place(&self, rank: Rank) -> Option<u32> {
        self.ranks.binary_search(&rank).ok().map(|place| place as u32)
    }
}

/// A value, and how to combine it.
#[derive(Clone, Debug)]
pub struct Value<C> {
    /// The bytes.
    pub bytes: Vec<u8>,
    /// How it is combined with another.
    pub call: C,
}

struct Spreading {
    process: Broadcast,
    root: u32,
    payload: Option<Vec<u8>>,
    length: usize,
    /// Places that asked and were not answered.
    wanted_by: BTreeSet<u32>,
    /// Places that this rank has found dead. Empty while the root lives.
    dead: BTreeSet<u32>,
    /// Places that have nothing either, after the last messages of all these.
    lacking: BTreeSet<u32>,
    /// Places that asked with a list of ranks which this one has found dead, too, and the length of that list.
    doubts: Vec<(u32, u64)>,
    /// Whether it is certain that nobody has the message.
    is_lost: bool,
    ask_at: Time,
    asked: bool,
    sends: u64,
}

enum Machine<C> {
    Reduce(Allreduce<Value<C>>),
    Broadcast(Spreading),
}

struct Collective<C> {
    id: u64,
    schedule: Rc<Schedule>,
    machine: Machine<C>,
}

/// A message: number, kind, for some kinds the contributors, and the payload.
struct Frame {
    id: u64,
    kind: u8,
    words: Vec<u64>,
    payload: Vec<u8>,
}

const ACK: u8 = 0;
const KEEP_ALIVE: u8 = 1;
const DATA: u8 = 2;
const RESULT: u8 = 3;
const SPREAD: u8 = 4;
const CORRECT_LEFT: u8 = 5;
const CORRECT_RIGHT: u8 = 6;
const WANT: u8 = 7;
const LACK: u8 = 8;

impl Frame {
    fn encode(id: u64, kind: u8, words: &[u64], payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(13 + 8 * words.len() + payload.len());
        bytes.extend(id.to_le_bytes());
        bytes.push(kind);
        bytes.extend((words.len() as u32).to_le_bytes());
        words.iter().for_each(|word| bytes.extend(word.to_le_bytes()));
        bytes.extend(payload);
        bytes
    }

    fn decode(mut bytes: Vec<u8>) -> Option<Self> {
        let (id, rest) = bytes.split_first_chunk::<8>()?;
        let (kind, rest) = rest.split_first()?;
        let (count, rest) = rest.split_first_chunk::<4>()?;
        let count = u32::from_le_bytes(*count) as usize;
        let (id, kind) = (u64::from_le_bytes(*id), *kind);
        let words = rest.get(..8 * count)?.chunks_exact(8);
        let words = words.map(|word| u64::from_le_bytes(word.try_into().expect("eight bytes"))).collect();
        bytes.drain(..13 + 8 * count);
        Some(Self { id, kind, words, payload: bytes })
    }
}

/// How patient a rank is, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The time-out of a reduction, which each look at a live rank renews. So it only paces the repeated messages.
    pub timeout: Time,
    /// A rank that has nothing of a broadcast after this time asks.
    pub ask: Time,
}

/// One rank's part in all collectives.
pub struct Engine<W, C> {
    wire: W,
    rank: Rank,
    size: u32,
    patience: Patience,
    gossip: bool,
    combine: fn(&mut Value<C>, &Value<C>),
    schedule: Rc<Schedule>,
    next: u64,
    over: VecDeque<Collective<C>>,
    early: Vec<(Rank, Frame)>,
    contributors: Vec<Rank>,
    majority: Majority,
    looked: Time,
}

impl<W: Wire, C: Clone> Engine<W, C> {
    /// Rank `rank` of `size`.
    pub fn new(
        wire: W,
        rank: Rank,
        size: u32,
        patience: Patience,
        gossip: bool,
        combine: fn(&mut Value<C>, &Value<C>),
    ) -> Self {
        let schedule = Rc::new(Schedule::new((0..size).collect(), gossip));
        Self {
            wire,
            rank,
            size,
            patience,
            gossip,
            combine,
            schedule,
            next: 0,
            over: VecDeque::new(),
            early: Vec::new(),
            contributors: (0..size).collect(),
            majority: Majority::new(size),
            looked: 0,
        }
    }

    /// The ranks that took part in the last reduction.
    pub fn contributors(&self) -> &[Rank] {
        &self.contributors
    }

    /// How many ranks there were at the beginning.
    pub fn size(&self) -> u32 {
        self.size
    }

    /// Combines all ranks' values, on all.
    ///
    /// # Errors
    /// [`Failed::Expelled`] or [`Failed::Minority`].
    pub fn allreduce(&mut self, value: Value<C>) -> Result<Vec<u8>, Failed> {
        let schedule = Rc::clone(&self.schedule);
        let place = schedule.place(self.rank).ok_or(Failed::Expelled)?;
        let now = self.wire.now();
        let machine = Allreduce::new(&schedule.tree, place, value, self.combine, self.patience.timeout, now);
        let mut current = self.begin(Machine::Reduce(machine));
        loop {
            self.send_all(&mut current);
            let Machine::Reduce(process) = &current.machine else { unreachable!("it was made above") };
            if let Some((value, contributors)) = process.result() {
                let bytes = value.bytes.clone();
                let took_part: Vec<Rank> =
                    (0..).zip(&schedule.ranks).filter(|(p, _)| contributors.contains(*p)).map(|(_, r)| *r).collect();
                self.end(current);
                return self.note(took_part).map(|()| bytes);
            }
            if !self.take_all(&mut current) {
                self.look(&mut current);
                self.wire.idle();
            }
        }
    }

    /// The root's message, on all.
    ///
    /// # Errors
    /// [`Failed`].
    pub fn broadcast(&mut self, root: Rank, bytes: &mut [u8]) -> Result<(), Failed> {
        let schedule = Rc::clone(&self.schedule);
        let place = schedule.place(self.rank).ok_or(Failed::Expelled)?;
        let Some(root_place) = schedule.place(root) else {
            self.next += 1;
            return Err(Failed::Root(root));
        };
        let n = schedule.ranks.len() as u32;
        let is_root = self.rank == root;
        let process = Broadcast::new((place + n - root_place) % n, self.next);
        let machine = Machine::Broadcast(Spreading {
            process,
            root: root_place,
            payload: is_root.then(|| bytes.to_vec()),
            length: bytes.len(),
            wanted_by: BTreeSet::new(),
            dead: BTreeSet::new(),
            lacking: BTreeSet::new(),
            doubts: Vec::new(),
            is_lost: false,
            ask_at: self.wire.now() + self.patience.ask,
            asked: false,
            sends: 0,
        });
        let mut current = self.begin(machine);
        loop {
            self.send_all(&mut current);
            let Machine::Broadcast(spreading) = &current.machine else { unreachable!("it was made above") };
            if let Some(payload) = &spreading.payload {
                let fits = payload.len() == bytes.len();
                if fits {
                    bytes.copy_from_slice(payload);
                }
                self.end(current);
                return if fits { Ok(()) } else { Err(Failed::Length) };
            }
            if !self.take_all(&mut current) {
                if self.nobody_has_it(&mut current) {
                    self.end(current);
                    return Err(Failed::Root(root));
                }
                self.look(&mut current);
                self.wire.idle();
            }
        }
    }

    /// Answers questions about collectives that are over, for `time`.
    pub fn linger(&mut self, time: Time) {
        let until = self.wire.now() + time;
        while self.wire.now() < until {
            while let Some((from, bytes)) = self.wire.receive() {
                if let Some(frame) = Frame::decode(bytes) {
                    self.answer(from, frame);
                }
            }
            self.wire.idle();
        }
    }

    fn begin(&mut self, machine: Machine<C>) -> Collective<C> {
        let mut current = Collective { id: self.next, schedule: Rc::clone(&self.schedule), machine };
        self.next += 1;
        // Most often all is over before it is time to look at others.
        self.looked = self.wire.now();
        for (from, frame) in std::mem::take(&mut self.early) {
            if frame.id == current.id {
                self.receive(&mut current, from, frame);
            } else {
                self.early.push((from, frame));
            }
        }
        current
    }

    fn end(&mut self, mut current: Collective<C>) {
        self.send_all(&mut current);
        self.over.push_back(current);
        if self.over.len() > KEPT {
            self.over.pop_front();
        }
    }

    fn note(&mut self, took_part: Vec<Rank>) -> Result<(), Failed> {
        if took_part.len() < self.schedule.ranks.len() {
            self.schedule = Rc::new(Schedule::new(took_part.clone(), self.gossip));
        }
        self.contributors = took_part;
        if !self.contributors.contains(&self.rank) {
            return Err(Failed::Expelled);
        }
        self.majority.check(&mut self.wire, &self.contributors)
    }

    /// Takes what has arrived; whether there was something. Results come first, so that the last result of a dead rank
    /// is heard before anybody acts upon its death.
    fn take_all(&mut self, current: &mut Collective<C>) -> bool {
        let mut arrived = Vec::new();
        while let Some((from, bytes)) = self.wire.receive() {
            arrived.extend(Frame::decode(bytes).map(|frame| (from, frame)));
        }
        let is_any = !arrived.is_empty();
        arrived.sort_by_key(|(_, frame)| frame.kind != RESULT);
        for (from, frame) in arrived {
            if frame.id == current.id {
                self.receive(current, from, frame);
            } else {
                self.answer(from, frame);
            }
        }
        is_any
    }

    /// Takes a message about another collective than the present one.
    fn answer(&mut self, from: Rank, frame: Frame) {
        if frame.id >= self.next {
            self.early.push((from, frame));
            return;
        }
        if let Some(at) = self.over.iter().position(|over| over.id == frame.id)
            && let Some(mut over) = self.over.remove(at)
        {
            self.receive(&mut over, from, frame);
            self.send_all(&mut over);
            self.over.insert(at, over);
        }
    }

    fn receive(&mut self, collective: &mut Collective<C>, from: Rank, frame: Frame) {
        let now = self.wire.now();
        let Some(place) = collective.schedule.place(from) else { return };
        match &mut collective.machine {
            Machine::Reduce(process) => {
                let call = process.value().call.clone();
                let with_value = |frame: Frame| {
                    let contributors = Contributors::from_words(frame.words, collective.schedule.ranks.len() as u32)?;
                    Some((Value { bytes: frame.payload, call }, contributors))
                };
                let message = match frame.kind {
                    ACK => Some(Message::Ack),
                    KEEP_ALIVE => Some(Message::KeepAlive),
                    DATA => with_value(frame).map(|(value, contributors)| Message::Data(value, contributors)),
                    RESULT => with_value(frame).map(|(value, contributors)| Message::Result(value, contributors)),
                    _ => None,
                };
                if let Some(message) = message {
                    process.receive(now, place, message);
                }
            }
            Machine::Broadcast(spreading) => {
                let n = collective.schedule.ranks.len() as u32;
                let plan = plan_for(&collective.schedule, spreading.length);
                let kind = match frame.kind {
                    SPREAD => Some(Kind::Spread),
                    CORRECT_LEFT => Some(Kind::Correct(Side::Left)),
                    CORRECT_RIGHT => Some(Kind::Correct(Side::Right)),
                    WANT if spreading.is_lost => {
                        self.wire.send(from, Frame::encode(frame.id, LACK, &[frame.words.len() as u64], &[]));
                        None
                    }
                    WANT => {
                        spreading.wanted_by.insert(place);
                        let is_dead = |&dead: &u64| !self.wire.is_alive(collective.schedule.ranks[dead as usize]);
                        if !frame.words.is_empty() && frame.words.iter().all(is_dead) {
                            spreading.doubts.push((place, frame.words.len() as u64));
                        }
                        None
                    }
                    // The list only grows, so its length tells whether this answers the last one.
                    LACK if frame.words == [spreading.dead.len() as u64] => {
                        spreading.lacking.insert(place);
                        None
                    }
                    _ => None,
                };
                if let Some(kind) = kind {
                    spreading.process.receive(plan, spreading.sends, (place + n - spreading.root) % n, kind);
                    spreading.payload.get_or_insert(frame.payload);
                }
            }
        }
    }

    /// Sends all that is to be sent.
    fn send_all(&mut self, collective: &mut Collective<C>) {
        let (id, ranks) = (collective.id, &collective.schedule.ranks);
        match &mut collective.machine {
            Machine::Reduce(process) => {
                for (to, message) in process.drain() {
                    let bytes = match message {
                        Message::Ack => Frame::encode(id, ACK, &[], &[]),
                        Message::KeepAlive => Frame::encode(id, KEEP_ALIVE, &[], &[]),
                        Message::Data(value, who) => Frame::encode(id, DATA, who.words(), &value.bytes),
                        Message::Result(value, who) => Frame::encode(id, RESULT, who.words(), &value.bytes),
                    };
                    self.wire.send(ranks[to as usize], bytes);
                }
            }
            Machine::Broadcast(spreading) => {
                let n = ranks.len() as u32;
                let plan = plan_for(&collective.schedule, spreading.length);
                let Some(payload) = &spreading.payload else { return };
                for place in std::mem::take(&mut spreading.wanted_by) {
                    self.wire.send(ranks[place as usize], Frame::encode(id, SPREAD, &[], payload));
                }
                loop {
                    // Time is counted in messages: gossip ends after as many, and nothing else depends on it.
                    match spreading.process.next(plan, spreading.sends) {
                        Next::Send { to, kind } => {
                            let kind = match kind {
                                Kind::Spread => SPREAD,
                                Kind::Correct(Side::Left) => CORRECT_LEFT,
                                Kind::Correct(Side::Right) => CORRECT_RIGHT,
                            };
                            let to = ranks[((to + spreading.root) % n) as usize];
                            self.wire.send(to, Frame::encode(id, kind, &[], payload));
                            spreading.sends += 1;
                        }
                        Next::At(at) => spreading.sends = at,
                        Next::Wait => return,
                    }
                }
            }
        }
    }

    /// Checks the ranks that this one waits for, and acts on what is due.
    fn look(&mut self, current: &mut Collective<C>) {
        let now = self.wire.now();
        let ranks = &current.schedule.ranks;
        match &mut current.machine {
            Machine::Reduce(process) => {
                if now >= self.looked + LOOK {
                    self.looked = now;
                    let waited_for: Vec<Rank> = process.waits_for().collect();
                    let mut died = Vec::new();
                    for place in waited_for {
                        match self.wire.is_alive(ranks[place as usize]) {
                            true => process.lives(place, now),
                            false => died.push(place),
                        }
                    }
                    // All that they said is here now, as they said it before they died.
                    if !died.is_empty() {
                        self.take_all(current);
                    }
                    let Machine::Reduce(process) = &mut current.machine else { return };
                    for place in died {
                        process.died(place, now);
                    }
                    process.tick(&current.schedule.tree, now);
                } else if process.next_deadline().is_some_and(|deadline| now >= deadline) {
                    process.tick(&current.schedule.tree, now);
                }
            }
            Machine::Broadcast(spreading) => {
                if spreading.payload.is_none() && !spreading.asked && now >= self.looked + LOOK {
                    self.looked = now;
                    let n = ranks.len() as u32;
                    let own = current.schedule.place(self.rank).unwrap_or(0);
                    let parent = current.schedule.tree.parent((own + n - spreading.root) % n);
                    let parent = parent.map(|parent| ranks[((parent + spreading.root) % n) as usize]);
                    if parent.is_some_and(|parent| !self.wire.is_alive(parent)) {
                        spreading.ask_at = now;
                    }
                }
                if spreading.payload.is_none() && now >= spreading.ask_at {
                    spreading.asked = true;
                    spreading.ask_at = now + self.patience.ask;
                    if !self.wire.is_alive(ranks[spreading.root as usize]) {
                        let known = spreading.dead.len();
                        let dead = (0..).zip(ranks).filter(|&(_, &rank)| !self.wire.is_alive(rank));
                        spreading.dead.extend(dead.map(|(place, _)| place));
                        if spreading.dead.len() > known {
                            spreading.lacking.clear();
                        }
                    }
                    let dead: Vec<u64> = spreading.dead.iter().map(|&place| place.into()).collect();
                    for &rank in ranks.iter().filter(|&&rank| rank != self.rank) {
                        self.wire.send(rank, Frame::encode(current.id, WANT, &dead, &[]));
                    }
                }
            }
        }
    }

    /// Whether a broadcast's root is dead and no other has anything. Called when no message is left to take, so all last
    /// messages of the ranks that were found dead before are heard. This rank may then answer the doubts about them.
    fn nobody_has_it(&mut self, current: &mut Collective<C>) -> bool {
        let Machine::Broadcast(spreading) = &mut current.machine else { return false };
        let ranks = &current.schedule.ranks;
        for (place, dead) in std::mem::take(&mut spreading.doubts) {
            self.wire.send(ranks[place as usize], Frame::encode(current.id, LACK, &[dead], &[]));
        }
        let is_heard = |place: u32| spreading.lacking.contains(&place) || spreading.dead.contains(&place);
        spreading.is_lost =
            !spreading.dead.is_empty() && (0..).zip(ranks).all(|(place, &rank)| rank == self.rank || is_heard(place));
        spreading.is_lost
    }
}

fn plan_for(schedule: &Schedule, length: usize) -> &Plan {
    if length > LARGE { &schedule.large } else { &schedule.small }
}
