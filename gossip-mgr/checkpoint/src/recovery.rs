//! Finds the checkpoints from which a job can be restarted with the objects that are left, and a source for each rank's
//! piece.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use crate::id::{CheckpointId, Level, Name, Object};
use crate::manifest::{Label, Manifest, StripeSet};

/// Where an object is kept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Keeper {
    /// On a node.
    Node(Name),
    /// On the storage that all share.
    Shared,
}

/// An object that some keeper has, undamaged as far as is known.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Held {
    /// The keeper that has it.
    pub keeper: Keeper,
    /// The object.
    pub object: Object,
    /// Its label.
    pub label: Label,
    /// The checkpoint.
    pub id: CheckpointId,
}

/// An object somewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The keeper that has it.
    pub keeper: Keeper,
    /// The object.
    pub object: Object,
}

/// The source of a rank's piece.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// All of it is there; the nearest first.
    Whole(Vec<Place>),
    /// From the group's other pieces and parity.
    Rebuild {
        /// The group.
        set: StripeSet,
        /// Which member is to be rebuilt.
        member: usize,
        /// Where each member's piece is.
        pieces: Vec<Option<Place>>,
        /// Where each member's parity is.
        parity: Vec<Option<Place>>,
    },
}

/// A checkpoint from which the job can be restarted.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The checkpoint.
    pub id: CheckpointId,
    /// For each rank the manifest of its piece, and the source.
    pub pieces: Vec<(Manifest, Source)>,
}

impl Candidate {
    /// The first rank's manifest: name, program, level and needs are the same in all.
    pub fn manifest(&self) -> &Manifest {
        &self.pieces[0].0
    }
}

/// All of one checkpoint that is left.
#[derive(Default)]
struct Rest<'a> {
    manifests: BTreeMap<u32, &'a Manifest>,
    whole: BTreeMap<u32, Vec<Place>>,
    /// Groups with the places of their members' parities.
    sets: Vec<(&'a StripeSet, BTreeMap<u32, Place>)>,
    /// Which of them each rank is in.
    of_rank: HashMap<u32, Vec<usize>>,
}

impl<'a> Rest<'a> {
    fn add(&mut self, held: &'a Held) {
        let place = Place { keeper: held.keeper.clone(), object: held.object };
        match (&held.label, held.object) {
            (Label::Piece(manifest) | Label::Copy(manifest), _) => {
                self.manifests.insert(manifest.rank, manifest);
                let places = self.whole.entry(manifest.rank).or_default();
                places.push(place);
                // A piece is where the rank ran, and shared storage is the slowest.
                places
                    .sort_by_key(|place| (place.keeper == Keeper::Shared, matches!(place.object, Object::Copy { .. })));
            }
            (Label::Parity { set, manifests }, Object::Parity { member, .. }) => {
                for manifest in manifests {
                    self.manifests.entry(manifest.rank).or_insert(manifest);
                }
                let first = set.members.first().and_then(|first| self.of_rank.get(first));
                let known = first.and_then(|known| known.iter().find(|&&at| self.sets[at].0 == set)).copied();
                let at = known.unwrap_or_else(|| {
                    let at = self.sets.len();
                    set.members.iter().for_each(|rank| self.of_rank.entry(*rank).or_default().push(at));
                    self.sets.push((set, BTreeMap::new()));
                    at
                });
                self.sets[at].1.insert(member, place);
            }
            (Label::Parity { .. }, _) => {}
        }
    }

    fn sets_of(&self, rank: u32) -> impl Iterator<Item = &(&'a StripeSet, BTreeMap<u32, Place>)> {
        self.of_rank.get(&rank).into_iter().flatten().map(|&at| &self.sets[at])
    }

    /// The source of a rank's piece among the places that are left.
    fn source(&self, rank: u32, is_left: &dyn Fn(&Place) -> bool) -> Option<Source> {
        let whole: Vec<Place> = self.whole.get(&rank).into_iter().flatten().filter(|p| is_left(p)).cloned().collect();
        match whole.is_empty() {
            false => Some(Source::Whole(whole)),
            true => self.sets_of(rank).find_map(|(set, parity)| self.rebuilt(rank, set, parity, is_left)),
        }
    }

    fn rebuilt(
        &self,
        rank: u32,
        set: &StripeSet,
        parity: &BTreeMap<u32, Place>,
        is_left: &dyn Fn(&Place) -> bool,
    ) -> Option<Source> {
        let member = set.members.iter().position(|&member| member == rank)?;
        let shape = set.shape()?;
        let piece = |rank: &u32| self.whole.get(rank)?.iter().find(|place| is_left(place)).cloned();
        let pieces: Vec<Option<Place>> = set.members.iter().map(piece).collect();
        let share = |member| parity.get(&member).filter(|place| is_left(place)).cloned();
        let parity: Vec<Option<Place>> = (0..set.members.len() as u32).map(share).collect();
        let enough = (0..shape.data()).all(|chunk| {
            let shards = shape.stripe(shape.stripe_of_data(member, chunk));
            let is_there = |s: &&crate::code::Shard| match s.is_parity {
                true => parity[s.member].is_some(),
                false => pieces[s.member].is_some(),
            };
            shards.iter().filter(is_there).count() >= shape.data()
        });
        enough.then(|| Source::Rebuild { set: set.clone(), member, pieces, parity })
    }

    fn candidate(&self, id: CheckpointId) -> Option<Candidate> {
        let ranks = self.manifests.first_key_value()?.1.ranks;
        let piece = |rank| Some(((*self.manifests.get(&rank)?).clone(), self.source(rank, &|_| true)?));
        let pieces = (0..ranks).map(piece).collect::<Option<Vec<_>>>()?;
        let first = &pieces.first()?.0;
        let same = |m: &Manifest| {
            (m.ranks, &m.program, &m.name, &m.needs) == (first.ranks, &first.program, &first.name, &first.needs)
        };
        pieces.iter().all(|(manifest, _)| same(manifest)).then_some(Candidate { id, pieces })
    }

    /// Whether each rank's piece is protected as the level promises.
    fn is_at(&self, level: Level) -> bool {
        let Some((_, first)) = self.manifests.first_key_value() else { return false };
        let has_copy = |rank: u32, is_shared: bool| {
            let is_one = |place: &Place| {
                matches!(place.object, Object::Copy { .. }) && (place.keeper == Keeper::Shared) == is_shared
            };
            self.whole.get(&rank).is_some_and(|places| places.iter().any(is_one))
        };
        let has_parity = |rank: u32| {
            let is_whole = |(set, parity): &(&StripeSet, BTreeMap<u32, Place>)| {
                // The number of parities does not tell the level: `reed_solomon` may have one, as `xor` has.
                parity.len() == set.members.len()
            };
            self.sets_of(rank).any(is_whole)
        };
        (0..first.ranks).all(|rank| match level {
            Level::Local => self.whole.contains_key(&rank),
            Level::Partner => has_copy(rank, false),
            Level::Shared => has_copy(rank, true),
            Level::Xor | Level::ReedSolomon => has_parity(rank),
        })
    }
}

/// Whether a checkpoint is at a level: not whether it was to be, but whether its copies or parity are there.
pub fn is_at(held: &[Held], id: CheckpointId, level: Level) -> bool {
    let mut rest = Rest::default();
    held.iter().filter(|held| held.id == id).for_each(|held| rest.add(held));
    rest.is_at(level)
}

/// The nodes that a restart has to wait for. None if there is something to restart from, or if these nodes cannot have it.
///
/// `ran` are the nodes of the run's newest start: a node with ranks has a piece of each checkpoint.
pub fn missing(held: &[Held], ran: &BTreeSet<Name>, silent: &BTreeSet<Name>) -> BTreeSet<Name> {
    if !candidates(held).is_empty() {
        BTreeSet::new()
    } else if held.is_empty() {
        // Where a rank's node answers that it has nothing, nothing was ever complete.
        if ran.is_subset(silent) { ran.clone() } else { BTreeSet::new() }
    } else {
        silent.clone()
    }
}

/// The nodes that a start has to wait for: [`missing`], and nodes that may have the rest of a checkpoint that is
/// newer than all usable ones. If an older one were taken, the newer pieces would go after the next checkpoint.
///
/// Each node of `ran` that answers knows of the newest checkpoint, as it has a piece of it. If none answers, a newer one
/// may be unknown.
pub fn missing_of_newest(held: &[Held], ran: &BTreeSet<Name>, silent: &BTreeSet<Name>) -> BTreeSet<Name> {
    let newest = held.iter().map(|held| held.id).max();
    match candidates(held).first() {
        Some(usable) if Some(usable.id) < newest || ran.is_subset(silent) => {
            ran.intersection(silent).cloned().collect()
        }
        _ => missing(held, ran, silent),
    }
}

/// The checkpoints of a job that can be restarted from, the newest first.
pub fn candidates<'a>(held: impl IntoIterator<Item = &'a Held>) -> Vec<Candidate> {
    let mut rests: BTreeMap<CheckpointId, Rest> = BTreeMap::new();
    for held in held {
        rests.entry(held.id).or_default().add(held);
    }
    let whole: Vec<Candidate> = rests.iter().rev().filter_map(|(&id, rest)| rest.candidate(id)).collect();
    let ids: BTreeSet<CheckpointId> = whole.iter().map(|candidate| candidate.id).collect();
    whole.into_iter().filter(|c| c.manifest().needs.iter().all(|need| ids.contains(need))).collect()
}

/// Whether a checkpoint could still be restarted from if nodes were lost. Only the ranks are looked at that this would hit.
pub struct Endurance<'a> {
    /// The checkpoint and those that it refers to.
    rests: Vec<Rest<'a>>,
    /// For each node the ranks of which it has a piece or a copy.
    on: HashMap<&'a Name, Vec<(usize, u32)>>,
    /// Ranks whose pieces are to be rebuilt already.
    rebuilt: Vec<(usize, u32)>,
    /// Ranks that were looked at.
    looks: Cell<u64>,
}

impl<'a> Endurance<'a> {
    /// Of a checkpoint among `held`.
    pub fn new(held: &'a [Held], candidate: &Candidate) -> Self {
        let ids: Vec<CheckpointId> =
            std::iter::once(candidate.id).chain(candidate.manifest().needs.iter().copied()).collect();
        let mut rests: Vec<Rest> = ids.iter().map(|_| Rest::default()).collect();
        let mut on: HashMap<&Name, Vec<(usize, u32)>> = HashMap::new();
        for held in held {
            let Some(at) = ids.iter().position(|id| *id == held.id) else { continue };
            rests[at].add(held);
            if let (Keeper::Node(node), Label::Piece(manifest) | Label::Copy(manifest)) = (&held.keeper, &held.label) {
                on.entry(node).or_default().push((at, manifest.rank));
            }
        }
        let is_whole = |at: usize, rank: &u32| rests[at].whole.contains_key(rank);
        let ranks = 0..candidate.manifest().ranks;
        let rebuilt = (0..rests.len()).flat_map(|at| ranks.clone().map(move |rank| (at, rank)));
        let rebuilt = rebuilt.filter(|(at, rank)| !is_whole(*at, rank)).collect();
        Self { rests, on, rebuilt, looks: Cell::new(0) }
    }

    /// Whether it could without these nodes.
    pub fn survives(&self, lost: &BTreeSet<&Name>) -> bool {
        let is_left = |place: &Place| match &place.keeper {
            Keeper::Node(name) => !lost.contains(name),
            Keeper::Shared => true,
        };
        let hit = lost.iter().filter_map(|node| self.on.get(*node)).flatten();
        hit.chain(&self.rebuilt).all(|&(at, rank)| {
            self.looks.set(self.looks.get() + 1);
            self.rests[at].source(rank, &is_left).is_some()
        })
    }
}

/// Whether checkpoint `id` could still be restarted from without the nodes in `lost`.
pub fn survives(held: &[Held], id: CheckpointId, lost: &BTreeSet<&Name>) -> bool {
    let candidates = candidates(held);
    let candidate = candidates.iter().find(|candidate| candidate.id == id);
    candidate.is_some_and(|candidate| Endurance::new(held, candidate).survives(lost))
}

/// Any checkpoints but the newest complete one of each level, and those that are not complete yet, may go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The checkpoint.
    pub id: CheckpointId,
    /// At which level it is, or is to be.
    pub level: Level,
    /// Whether it is at that level.
    pub is_complete: bool,
    /// The checkpoints whose blocks it refers to.
    pub needs: Vec<CheckpointId>,
}

/// Which of `all`, in the order in which they were made, are to be kept.
pub fn to_keep(all: &[Kept]) -> BTreeSet<CheckpointId> {
    let mut keep = BTreeSet::new();
    // Each was complete on its nodes before it came onto the list, so the newest is the newest local one.
    keep.extend(all.last().map(|newest| newest.id));
    for level in Level::ALL {
        // Only the newest of a level can be under way. Older ones that are incomplete have failed: if these stayed, they would
        // fill the store.
        let mut of_level = all.iter().rev().filter(|kept| kept.level == level);
        let newest = of_level.next();
        let complete = newest.filter(|newest| !newest.is_complete).and_then(|_| of_level.find(|kept| kept.is_complete));
        keep.extend(newest.into_iter().chain(complete).map(|kept| kept.id));
    }
    let needs = all.iter().filter(|kept| keep.contains(&kept.id)).flat_map(|kept| kept.needs.clone());
    let needs: Vec<CheckpointId> = needs.collect();
    keep.extend(needs);
    keep
}

/// A node on which ranks may run.
#[derive(Clone, Debug)]
pub struct Room {
    /// Its name.
    pub node: Name,
    /// How many ranks it takes.
    pub slots: usize,
}

/// On which node each rank runs: where its piece is, else where its copy is, else where there is most room.
///
/// None if there is not enough room.
pub fn place(ranks: usize, rooms: &[Room], candidate: Option<&Candidate>) -> Option<Vec<Name>> {
    let mut free: Vec<usize> = rooms.iter().map(|room| room.slots).collect();
    let mut placed: Vec<Option<usize>> = vec![None; ranks];
    for only_pieces in [true, false] {
        for (rank, (_, source)) in candidate.iter().flat_map(|c| c.pieces.iter().enumerate()).take(ranks) {
            let Source::Whole(places) = source else { continue };
            let has = |place: &Place, room: &Room| {
                place.keeper == Keeper::Node(room.node.clone())
                    && (!only_pieces || matches!(place.object, Object::Piece { .. }))
            };
            let holder = (0..rooms.len()).find(|&at| free[at] > 0 && places.iter().any(|place| has(place, &rooms[at])));
            if let (None, Some(at)) = (placed[rank], holder) {
                placed[rank] = Some(at);
                free[at] -= 1;
            }
        }
    }
    let place = |rank: Option<usize>| {
        let at = rank.or_else(|| {
            // The first of those with most room.
            let at = (0..rooms.len()).rev().max_by_key(|&at| free[at]).filter(|&at| free[at] > 0)?;
            free[at] -= 1;
            Some(at)
        })?;
        Some(rooms[at].node.clone())
    };
    placed.into_iter().map(place).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::RunId;

    fn id(number: u32) -> CheckpointId {
        CheckpointId { attempt: 1, number, nonce: 0 }
    }

    fn kept(number: u32, level: Level, is_complete: bool) -> Kept {
        Kept { id: id(number), level, is_complete, needs: Vec::new() }
    }

    fn numbers(all: &[Kept]) -> Vec<u32> {
        to_keep(all).into_iter().map(|id| id.number).collect()
    }

    #[test]
    fn the_newest_complete_checkpoint_of_each_level_is_kept() {
        use Level::{Local, Partner, Xor};
        let all = [
            kept(1, Partner, true),
            kept(2, Xor, true),
            kept(3, Local, true),
            kept(4, Xor, true),
            kept(5, Local, true),
        ];
        assert_eq!(numbers(&all), [1, 4, 5]);
        // While the next one is written the complete one stays, and one that failed goes.
        let all = [kept(1, Xor, true), kept(2, Xor, false), kept(3, Xor, false)];
        assert_eq!(numbers(&all), [1, 3]);
        let all = [kept(1, Xor, true), kept(2, Xor, false), kept(3, Xor, true)];
        assert_eq!(numbers(&all), [3]);
    }

    #[test]
    fn what_a_kept_checkpoint_refers_to_is_kept() {
        let mut all = [kept(1, Level::Local, true), kept(2, Level::Local, true), kept(3, Level::Local, true)];
        all[2].needs = vec![id(1)];
        assert_eq!(numbers(&all), [1, 3]);
    }

    #[test]
    fn an_old_checkpoint_is_not_taken_while_silent_nodes_may_have_the_rest_of_a_newer_one() {
        let names =
            |of: &[usize]| -> BTreeSet<Name> { of.iter().map(|at| format!("n{at}").parse().unwrap()).collect() };
        let held = |keeper: Option<usize>, number, rank| {
            let manifest = Manifest {
                run: RunId::EARLIER,
                id: id(number),
                name: "c".into(),
                program: "p".into(),
                rank,
                ranks: 2,
                level: Level::Shared,
                written_at: 0,
                needs: Vec::new(),
                files: Vec::new(),
                summary_of: None,
            };
            let (keeper, object, label) = match keeper {
                Some(node) => {
                    let node = format!("n{node}").parse().unwrap();
                    (Keeper::Node(node), Object::Piece { rank }, Label::Piece(manifest))
                }
                None => (Keeper::Shared, Object::Copy { rank }, Label::Copy(manifest)),
            };
            Held { keeper, object, label, id: id(number) }
        };
        let ran = names(&[0, 1]);
        let mut left = vec![held(None, 1, 0), held(None, 1, 1)];
        assert_eq!(missing_of_newest(&left, &ran, &names(&[1, 2])), names(&[]), "nothing newer is known");
        assert_eq!(missing_of_newest(&left, &ran, &names(&[0, 1])), ran, "no node that would know answers");
        left.push(held(Some(0), 2, 0));
        assert_eq!(missing_of_newest(&left, &ran, &names(&[1, 2])), names(&[1]), "n2 had no rank");
        assert_eq!(missing_of_newest(&left, &ran, &names(&[2])), names(&[]), "n1 answers, and does not have it");
        left.push(held(Some(1), 2, 1));
        assert_eq!(missing_of_newest(&left, &ran, &names(&[2])), names(&[]));
        assert_eq!(missing_of_newest(&left[2..3], &ran, &names(&[1, 2])), names(&[1, 2]), "nothing is usable");
    }

    #[test]
    fn what_each_nodes_loss_would_cost_is_found_in_one_look_a_rank() {
        let manifest = |rank| Manifest {
            run: RunId::EARLIER,
            id: id(1),
            name: "c".into(),
            program: "p".into(),
            rank,
            ranks: 1_000,
            level: Level::Partner,
            written_at: 0,
            needs: Vec::new(),
            files: Vec::new(),
            summary_of: None,
        };
        let nodes: Vec<Name> = (0..1_000).map(|at| format!("n{at}").parse().unwrap()).collect();
        let mut held = Vec::new();
        for rank in 0..1_000_u32 {
            let at = |node: u32| Keeper::Node(nodes[node as usize % nodes.len()].clone());
            let (piece, copy) = (Label::Piece(manifest(rank)), Label::Copy(manifest(rank)));
            held.push(Held { keeper: at(rank), object: Object::Piece { rank }, label: piece, id: id(1) });
            held.push(Held { keeper: at(rank + 1), object: Object::Copy { rank }, label: copy, id: id(1) });
        }
        let found = candidates(&held);
        let endurance = Endurance::new(&held, &found[0]);
        assert!(nodes.iter().all(|node| endurance.survives(&BTreeSet::from([node]))));
        assert_eq!(endurance.looks.get(), 2_000);
        assert!(!endurance.survives(&BTreeSet::from([&nodes[7], &nodes[8]])));
    }

    #[test]
    fn ranks_go_where_their_data_is_and_then_where_room_is() {
        let name = |at: usize| -> Name { format!("n{at}").parse().unwrap() };
        let room = |at, slots| Room { node: name(at), slots };
        let manifest = |rank| Manifest {
            run: RunId::EARLIER,
            id: id(1),
            name: "c".into(),
            program: "p".into(),
            rank,
            ranks: 3,
            level: Level::Partner,
            written_at: 0,
            needs: Vec::new(),
            files: Vec::new(),
            summary_of: None,
        };
        let held = |keeper: usize, object| {
            let rank = match object {
                Object::Piece { rank } | Object::Copy { rank } => rank,
                Object::Parity { .. } => unreachable!(),
            };
            let label = match object {
                Object::Copy { .. } => Label::Copy(manifest(rank)),
                _ => Label::Piece(manifest(rank)),
            };
            Held { keeper: Keeper::Node(name(keeper)), object, label, id: id(1) }
        };
        let left = [
            held(2, Object::Piece { rank: 0 }),
            held(0, Object::Piece { rank: 2 }),
            held(0, Object::Copy { rank: 1 }),
            held(3, Object::Copy { rank: 0 }),
        ];
        let candidates = candidates(&left);
        let names = |rooms: &[Room]| {
            let placed = place(3, rooms, candidates.first())?;
            Some(placed.iter().map(|node| node.as_str().to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(names(&[room(0, 2), room(2, 1), room(5, 1)]).unwrap(), ["n2", "n0", "n0"]);
        assert_eq!(names(&[room(0, 1), room(2, 1), room(5, 1)]).unwrap(), ["n2", "n5", "n0"]);
        assert_eq!(names(&[room(0, 1), room(3, 2)]).unwrap(), ["n3", "n3", "n0"]);
        assert_eq!(names(&[room(0, 1), room(2, 1)]), None);
    }
}
