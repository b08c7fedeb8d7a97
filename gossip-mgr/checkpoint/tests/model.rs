//! A model of three nodes that come and go, and of two runs of one job: all orders of events, with the rules that the product has.
//!
//! The state that the rules see is the real one: records, objects, and who is silent. A fault of an earlier release can be put back
//! in place of each rule, and must be found.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use gossip_checkpoint::choice::{Choice, Start, Wish};
use gossip_checkpoint::id::{CheckpointId, Level, Name, Object, RunId};
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::manifest::{Label, Manifest};
use gossip_checkpoint::recovery::{Held, Keeper, Kept, candidates, is_at, missing, missing_of_newest, to_keep};
use gossip_checkpoint::run::{End, Origin, Record, Sighting};

/// A rule as an earlier release had it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// Checkpoints belong to a name only, which is the program's if the user gives none.
    NoRuns,
    /// That a run has ended is known only where its checkpoints were removed.
    NoEnds,
    /// A node that does not answer has lost what it had.
    SilentIsLost,
    /// Any checkpoint that is usable is taken at once, also if silent nodes have a newer one.
    OldIsEnough,
    /// Half-written files of a killed rank stay.
    NoSweep,
    /// A checkpoint counts as being at its level before its copies are there.
    BelievesCopies,
}

const NODES: usize = 3;
/// All orders of so many events are tried, with the present rules and with each fault.
const DEPTH: usize = 8;
/// Checkpoints that a store has room for, the one that is being written among them.
const ROOM: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Stored {
    run: u64,
    number: u32,
    /// Whose data it is: the user's first or second input.
    input: u32,
    object: Object,
    /// Of the checkpoint.
    level: Level,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    is_off: bool,
    stored: BTreeSet<Stored>,
    /// For each run the newest start that is known, its nodes, and whether it has ended.
    records: BTreeMap<u64, (u32, Vec<usize>, bool)>,
    /// Half-written checkpoints.
    junk: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Running {
    run: u64,
    attempt: u32,
    on: [usize; 2],
    /// Its checkpoints, with their levels, and whether they came there.
    numbers: Vec<(u32, Level, bool)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    job: Option<Running>,
    /// Which input the user wants computed; the next one after a run has ended well.
    input: u32,
    runs: u64,
    /// The folder in which the user starts the program, without a name for the job.
    folder: u32,
    /// The folder of each run.
    folders: BTreeMap<u64, u32>,
    /// Whether a node has lost all that it had, which happens once.
    has_lost: bool,
    /// Whether the program was told that a checkpoint survives any node.
    is_promised: bool,
    /// Whether this input was begun anew after more was lost than any level promises to survive.
    is_beyond: bool,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A node's disk is replaced by an empty one.
    Lose(usize),
    /// A checkpoint whose copies do not come to the partners, as their stores are full.
    CopiesFail,
    Off(usize),
    On(usize),
    Start,
    Checkpoint(Level),
    KilledWhileWriting,
    Finish,
    /// The user leaves a run as it is, and turns to the next case of a study, in another folder.
    NextCase,
}

fn events() -> Vec<Event> {
    let nodes = (0..NODES).flat_map(|node| [Event::Off(node), Event::On(node), Event::Lose(node)]);
    let others = [
        Event::Start,
        Event::Checkpoint(Level::Local),
        Event::Checkpoint(Level::Partner),
        Event::CopiesFail,
        Event::KilledWhileWriting,
        Event::Finish,
        Event::NextCase,
    ];
    nodes.chain(others).collect()
}

fn name(node: usize) -> Name {
    format!("n{node}").parse().unwrap()
}

fn names(nodes: impl IntoIterator<Item = usize>) -> BTreeSet<Name> {
    nodes.into_iter().map(name).collect()
}

fn origin(folder: u32) -> Origin {
    Origin { folder: format!("/case{folder}"), ..Origin::default() }
}

fn id(number: u32) -> CheckpointId {
    CheckpointId { attempt: 1, number, nonce: 0 }
}

impl World {
    fn up(&self) -> Vec<usize> {
        (0..NODES).filter(|&node| !self.nodes[node].is_off).collect()
    }

    /// The objects that some nodes have of a run; without `run`, of all runs of the same name.
    fn held(&self, run: Option<u64>, nodes: &[usize]) -> Vec<Held> {
        let mut held = Vec::new();
        for &node in nodes {
            for stored in self.nodes[node].stored.iter().filter(|stored| run.is_none_or(|run| stored.run == run)) {
                let rank = match stored.object {
                    Object::Piece { rank } | Object::Copy { rank } => rank,
                    Object::Parity { .. } => unreachable!("the model has none"),
                };
                let manifest = Manifest {
                    run: RunId::new(stored.run),
                    id: id(stored.number),
                    // The input stands for the program's data.
                    name: stored.input.to_string(),
                    program: "heat".into(),
                    rank,
                    ranks: 2,
                    level: stored.level,
                    written_at: 0,
                    needs: Vec::new(),
                    files: Vec::new(),
                    summary_of: None,
                };
                let label = match stored.object {
                    Object::Piece { .. } => Label::Piece(manifest),
                    _ => Label::Copy(manifest),
                };
                held.push(Held {
                    keeper: Keeper::Node(name(node)),
                    object: stored.object,
                    label,
                    id: id(stored.number),
                });
            }
        }
        held
    }

    fn sightings(&self) -> Vec<Sighting> {
        let mut all = Vec::new();
        for node in self.up() {
            for (&run, (attempt, on, has_ended)) in &self.nodes[node].records {
                let is_alive = self.job.as_ref().is_some_and(|job| job.run == run && job.on.contains(&node));
                let mut record = Record::bare(RunId::new(run), *attempt);
                (record.began, record.nodes) = (run, names(on.iter().copied()));
                (record.is_named, record.origin) = (false, origin(self.folders[&run]));
                record.end = has_ended.then_some(End::Forgotten);
                all.push(Sighting { node: name(node), record, is_alive, has_starter: false });
            }
        }
        all
    }

    /// The user starts the job, or starts it again. Says what went wrong.
    fn start(&mut self, fault: Option<Fault>) -> Result<(), String> {
        let up = self.up();
        let off = names((0..NODES).filter(|node| !up.contains(node)));
        let (Some(&first), Some(&second)) = (up.first(), up.get(1)) else { return Ok(()) };
        let (origin, all, lost) = (origin(self.folder), names(0..NODES), BTreeSet::new());
        let (identity, is_stored) = (&Identity { origin: origin.clone(), ..Identity::default() }, &|_: &Record| true);
        let start = Start { identity, wish: Wish::Same, here: &[], is_stored, nodes: &all, silent: &off, lost: &lost };
        let mut sightings = self.sightings();
        if fault == Some(Fault::NoRuns) {
            sightings.iter_mut().for_each(|seen| seen.record.origin = origin.clone());
        }
        if fault == Some(Fault::NoEnds) {
            sightings.retain(|seen| seen.record.end.is_none());
        }
        let (run, ran) = match start.choose(&sightings) {
            Choice::Alive(..) | Choice::Wait(_) => return Ok(()),
            choice @ (Choice::Follow(_) | Choice::Doubt(_) | Choice::Unknown(_)) => return Err(format!("{choice:?}")),
            Choice::New => (self.runs + 1, BTreeSet::new()),
            Choice::Continue(record) => {
                let run = u64::from_str_radix(&record.run.to_string(), 16).unwrap();
                (run, record.nodes)
            }
        };
        let held = self.held(Some(run), &up);
        let silent = if fault == Some(Fault::SilentIsLost) { BTreeSet::new() } else { off };
        let missing = if fault == Some(Fault::OldIsEnough) { missing } else { missing_of_newest };
        if !missing(&held, &ran, &silent).is_empty() {
            return Ok(());
        }
        let found = candidates(&held)
            .first()
            .map(|found| (found.manifest().name.clone(), found.id.number, found.manifest().level));
        match &found {
            Some((input, ..)) if *input != self.input.to_string() => {
                return Err(format!("input {} starts from the data of input {input}", self.input));
            }
            Some(_) if self.has_lost => {}
            Some((_, number, _)) => {
                let all = self.held(Some(run), &(0..NODES).collect::<Vec<_>>());
                if candidates(&all).first().is_some_and(|newest| newest.id.number > *number) {
                    return Err("it starts from an old checkpoint, though a newer one is intact".into());
                }
            }
            // A disk that is lost and a node that is off are more than any level promises to survive.
            None if self.has_lost && up.len() < NODES => self.is_beyond = true,
            None if self.is_beyond => {}
            None if self.is_promised => {
                return Err("it starts over, though a checkpoint was to survive any node".into());
            }
            None => {
                // The disks of nodes that are off are intact: nothing of this input may be there.
                let all = self.held(None, &(0..NODES).collect::<Vec<_>>());
                let left: Vec<Held> = all.into_iter().filter(|held| is_of(held, self.input)).collect();
                if !candidates(&left).is_empty() {
                    return Err("it starts over, though a checkpoint is intact".into());
                }
            }
        }
        self.folders.entry(run).or_insert(self.folder);
        self.runs = self.runs.max(run);
        let attempt =
            1 + self.nodes.iter().filter_map(|node| node.records.get(&run)).map(|known| known.0).max().unwrap_or(0);
        for node in up {
            let node = &mut self.nodes[node];
            let has_ended = node.records.get(&run).is_some_and(|known| known.2);
            node.records.insert(run, (attempt, vec![first, second], has_ended));
            if fault != Some(Fault::NoSweep) {
                node.junk = 0;
            }
        }
        let numbers = found.iter().map(|(_, number, level)| (*number, *level, true)).collect();
        let on = [first, second];
        if let Some((_, number, level)) = found {
            // Each rank gets its piece, and the level is made anew.
            self.write(run, on, number, level);
        }
        self.job = Some(Running { run, attempt, on, numbers });
        Ok(())
    }

    /// Pieces, and copies if the level wants some.
    fn write(&mut self, run: u64, on: [usize; 2], number: u32, level: Level) {
        for (rank, node) in on.into_iter().enumerate() {
            let (rank, input) = (rank as u32, self.input);
            let stored = |object| Stored { run, number, input, object, level };
            self.nodes[node].stored.insert(stored(Object::Piece { rank }));
            if level == Level::Partner {
                self.nodes[node].stored.insert(stored(Object::Copy { rank: 1 - rank }));
            }
        }
    }

    fn checkpoint(&mut self, level: Level, has_copies: bool, fault: Option<Fault>) -> Result<(), String> {
        let Some(mut job) = self.job.take() else { return Ok(()) };
        let kept = |&(number, level, is_complete): &(u32, Level, bool)| {
            let needs = Vec::new();
            Kept { id: id(number), level, is_complete, needs }
        };
        let keep = to_keep(&job.numbers.iter().map(kept).collect::<Vec<_>>());
        job.numbers.retain(|(number, ..)| keep.contains(&id(*number)));
        let number = 1 + self.nodes.iter().flat_map(|node| &node.stored).map(|stored| stored.number).max().unwrap_or(0);
        for on in job.on {
            let node = &mut self.nodes[on];
            node.stored.retain(|stored| stored.run != job.run || keep.contains(&id(stored.number)));
            let checkpoints: BTreeSet<(u64, u32)> =
                node.stored.iter().map(|stored| (stored.run, stored.number)).collect();
            // If a store is full of needed checkpoints, it is too small, which is the user's fault. If it is full of
            // rubbish, that is ours.
            if node.junk > 0 && checkpoints.len() + node.junk >= ROOM {
                return Err("the store is full of what killed ranks left".into());
            }
        }
        self.write(job.run, job.on, number, level);
        if !has_copies {
            let is_copy = |stored: &Stored| stored.number == number && matches!(stored.object, Object::Copy { .. });
            self.nodes.iter_mut().for_each(|node| node.stored.retain(|stored| !is_copy(stored)));
        }
        let held = self.held(Some(job.run), &job.on);
        let is_there = fault == Some(Fault::BelievesCopies) || is_at(&held, id(number), level);
        self.is_promised |= is_there && level == Level::Partner;
        job.numbers.push((number, level, is_there));
        self.job = Some(job);
        Ok(())
    }

    fn finish(&mut self) {
        let Some(job) = self.job.take() else { return };
        for node in self.up() {
            self.nodes[node].stored.retain(|stored| stored.run != job.run);
            self.nodes[node].records.insert(job.run, (job.attempt, job.on.to_vec(), true));
        }
        self.next_input();
    }

    fn next_input(&mut self) {
        self.input += 1;
        (self.is_promised, self.is_beyond) = (false, false);
    }

    fn happen(&mut self, event: Event, fault: Option<Fault>) -> Result<(), String> {
        match event {
            Event::Off(node) => {
                self.nodes[node].is_off = true;
                if self.job.as_ref().is_some_and(|job| job.on.contains(&node)) {
                    self.job = None;
                }
            }
            Event::On(node) => self.nodes[node].is_off = false,
            Event::Lose(node) if !self.has_lost => {
                self.has_lost = true;
                self.happen(Event::Off(node), fault)?;
                self.nodes[node] = Node { is_off: true, ..Node::default() };
            }
            Event::Lose(_) => {}
            Event::Start if self.job.is_none() => return self.start(fault),
            Event::Start => {}
            Event::Checkpoint(level) => return self.checkpoint(level, true, fault),
            Event::CopiesFail => return self.checkpoint(Level::Partner, false, fault),
            Event::KilledWhileWriting => {
                if let Some(job) = self.job.take() {
                    job.on.iter().for_each(|&node| self.nodes[node].junk += 1);
                }
            }
            Event::Finish => self.finish(),
            Event::NextCase => {
                (self.job, self.folder) = (None, self.folder + 1);
                self.next_input();
            }
        }
        Ok(())
    }
}

fn is_of(held: &Held, input: u32) -> bool {
    match &held.label {
        Label::Piece(manifest) | Label::Copy(manifest) => manifest.name == input.to_string(),
        Label::Parity { .. } => false,
    }
}

/// All orders of so many events, with two inputs. Returns all harms of the shortest orders that do any.
fn explore(depth: usize, fault: Option<Fault>) -> BTreeSet<String> {
    let mut harms = BTreeSet::new();
    let mut worlds = HashSet::from([World::default()]);
    for _ in 0..depth {
        let mut next = HashSet::new();
        for world in worlds {
            for event in events() {
                let mut world = world.clone();
                harms.extend(world.happen(event, fault).err());
                if world.input < 2 {
                    next.insert(world);
                }
            }
        }
        if !harms.is_empty() {
            break;
        }
        worlds = next;
    }
    harms
}

#[test]
fn no_order_of_events_loses_work_or_mixes_runs() {
    assert_eq!(explore(DEPTH, None), BTreeSet::new());
}

#[test]
fn each_fault_of_an_earlier_release_is_found() {
    for (fault, harm) in [
        (Fault::NoRuns, "input 1 starts from the data of input 0"),
        (Fault::NoEnds, "input 1 starts from the data of input 0"),
        (Fault::SilentIsLost, "it starts over, though a checkpoint is intact"),
        (Fault::NoSweep, "the store is full of what killed ranks left"),
        (Fault::BelievesCopies, "it starts over, though a checkpoint was to survive any node"),
        (Fault::OldIsEnough, "it starts from an old checkpoint, though a newer one is intact"),
    ] {
        let found = explore(DEPTH, Some(fault));
        assert!(found.contains(harm), "{fault:?}: {found:?}");
    }
}

#[test]
fn long_lives_at_random_lose_nothing() {
    let mut random = 1_u64;
    let mut below = |most: usize| {
        // Knuth's constants (MMIX); the high bits are the good ones.
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) as usize % most
    };
    let events = events();
    for life in 0..20_000 {
        let mut world = World::default();
        let mut past = Vec::new();
        for _ in 0..60 {
            let event = events[below(events.len())];
            past.push(event);
            assert_eq!(world.happen(event, None), Ok(()), "life {life}: {past:?}");
        }
    }
}
