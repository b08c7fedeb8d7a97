//! The programs of this node that talk with the manager by libgossip, and the cores that each of them has.
//!
//! The first program that asks for a free core gets it, and it is never taken away. While some programs have less than
//! an equal share, those above it are told how many cores they should give back, and get no more. The broker may set
//! other shares. The programs of a cell share the cell's cores among themselves. Nothing here keeps a program from
//! using a core that it was not given.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use gossip::Told;
use serde::{Deserialize, Serialize};

use super::pace::Pace;

/// The status of a program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProgramStatus {
    /// Its process.
    pub pid: i32,
    /// Seconds since its last message.
    pub age_s: f64,
    /// Its last message, with the cores that it has.
    #[serde(flatten)]
    pub told: Told,
    /// Why it will miss its target.
    #[serde(default)]
    pub missed: Option<String>,
}

/// A program that is connected.
pub struct Program {
    /// Its process.
    pub pid: i32,
    /// The cell that it is in.
    pub cell: Option<String>,
    /// Its last message, with the cores that it has.
    pub told: Told,
    told_at: Instant,
    /// Its steps.
    pub pace: Pace,
    /// The cores that it could use.
    pub most: usize,
    /// Its share, if the broker has set one.
    pub cap: Option<usize>,
    /// Why it will miss its target.
    pub missed: Option<String>,
    /// Whether the last answer has asked it to give cores back.
    is_asked: bool,
}

impl Program {
    fn new(pid: i32) -> Self {
        let (told, told_at, pace) = (Told::default(), Instant::now(), Pace::default());
        Self { pid, cell: None, told, told_at, pace, most: 0, cap: None, missed: None, is_asked: false }
    }

    fn wanted(&self) -> usize {
        self.told.wanted.min(self.cap.unwrap_or(usize::MAX))
    }
}

/// The answer to a program.
#[derive(Debug)]
pub struct Grant {
    /// Its cores.
    pub cores: Vec<u16>,
    /// How many of them it should give back.
    pub due: usize,
    /// Why it will miss its target.
    pub missed: Option<String>,
}

/// All that are connected, by the numbers of their connections.
#[derive(Default)]
pub struct Programs(BTreeMap<u64, Program>);

/// The programs' demand for the node's cores.
struct Demand {
    /// Cores that one may have while others have fewer and want more.
    share: usize,
    /// How many more are needed until everybody has a share, or all that it wants.
    missing: usize,
}

impl Programs {
    /// Takes a program's message, and gives the program cores out of `idle`. In a `cell`, `idle` has the cell's cores.
    /// Otherwise `idle` has the node's cores that are not in use.
    pub fn tell(&mut self, id: u64, pid: i32, cell: Option<&String>, mut told: Told, idle: &[u16]) -> Grant {
        let others = || self.0.iter().filter(|(other, _)| **other != id).map(|(_, other)| other);
        let taken: BTreeSet<u16> = others().flat_map(|other| other.told.cores.clone()).collect();
        let in_cell = others().filter(|other| cell.is_some() && other.cell.as_ref() == cell);
        let tenants_cores = told.cores.len() + in_cell.map(|other| other.told.cores.len()).sum::<usize>();
        // Cores that the program got from an earlier run of this manager may belong to another program by now.
        told.cores.retain(|core| !taken.contains(core) && (cell.is_none() || idle.contains(core)));
        let free: Vec<u16> =
            idle.iter().copied().filter(|core| !taken.contains(core) && !told.cores.contains(core)).collect();

        let program = self.0.entry(id).or_insert_with(|| Program::new(pid));
        program.pace.note(&program.told, &told, tenants_cores);
        // The wish of a program that gives cores back says nothing about the cores that it could use.
        if told.wanted != program.told.wanted && !(program.is_asked && told.wanted < program.told.wanted) {
            program.most = told.wanted;
        }
        // The daemon looks for the cell only of a program that wants cores.
        if told.wanted > 0 {
            program.cell = cell.cloned();
        }
        (program.told, program.told_at) = (told, Instant::now());
        let (has, wanted) = (program.told.cores.len(), program.wanted());

        let Demand { share, missing } = self.demand(cell, free.len());
        let own = wanted.min(share).saturating_sub(has);
        let beyond = wanted.saturating_sub(has.max(share)).min(free.len().saturating_sub(missing));
        self.0.get_mut(&id).expect("it was just put there").told.cores.extend(free.iter().take(own + beyond));
        let due = self.due(id, cell, free.len().saturating_sub(own + beyond));
        let program = self.0.get_mut(&id).expect("it was just put there");
        program.is_asked = due > 0;
        Grant { cores: program.told.cores.clone(), due, missed: program.missed.clone() }
    }

    /// All of them, with the numbers of their connections.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Program)> {
        self.0.iter_mut().map(|(&id, program)| (id, program))
    }

    /// A program has ended, or closed its connection.
    pub fn forget(&mut self, id: u64) {
        self.0.remove(&id);
    }

    /// The programs that share the cores of a cell, or those outside of all cells.
    fn neighbours(&self, cell: Option<&String>) -> impl Iterator<Item = (u64, &Program)> {
        self.0.iter().filter(move |(_, program)| program.cell.as_ref() == cell).map(|(&id, program)| (id, program))
    }

    fn demand(&self, cell: Option<&String>, free: usize) -> Demand {
        let asking = || self.neighbours(cell).map(|(_, program)| program).filter(|program| program.wanted() > 0);
        let all = free + asking().map(|program| program.told.cores.len()).sum::<usize>();
        let share = (all / asking().count().max(1)).max(1);
        let missing = asking().map(|it| it.wanted().min(share).saturating_sub(it.told.cores.len())).sum();
        Demand { share, missing }
    }

    /// How many cores a program should give back. Under a broker the cores beyond the program's share are due. Without a
    /// broker the program with most cores gives first, and no program gives as long as free cores are enough.
    fn due(&self, id: u64, cell: Option<&String>, free: usize) -> usize {
        if let Program { cap: Some(cap), told, .. } = &self.0[&id] {
            return told.cores.len().saturating_sub(*cap);
        }
        let Demand { share, missing } = self.demand(cell, free);
        let mut missing = missing.saturating_sub(free);
        let mut holders: Vec<(Reverse<usize>, u64)> =
            self.neighbours(cell).map(|(id, program)| (Reverse(program.told.cores.len()), id)).collect();
        holders.sort_unstable();
        for (Reverse(has), holder) in holders {
            let due = has.saturating_sub(share).min(missing);
            if holder == id {
                return due;
            }
            missing -= due;
        }
        0
    }

    /// All of them, ranks of a program in their order. Of a program that is not `visible` by the number of its
    /// connection, only the cores are told, which concern everybody.
    pub fn status(&self, visible: impl Fn(u64) -> bool) -> Vec<ProgramStatus> {
        let status = |(&id, program): (&u64, &Program)| {
            let Program { pid, told, missed, .. } = program;
            let hidden = || Told { cores: told.cores.clone(), wanted: told.wanted, ..Told::default() };
            let (told, missed) = if visible(id) { (told.clone(), missed.clone()) } else { (hidden(), None) };
            ProgramStatus { pid: *pid, age_s: program.told_at.elapsed().as_secs_f64(), told, missed }
        };
        let mut all: Vec<ProgramStatus> = self.0.iter().map(status).collect();
        all.sort_by(|a, b| (&a.told.program, a.told.rank, a.pid).cmp(&(&b.told.program, b.told.rank, b.pid)));
        all
    }
}

/// Failed nodes that are remembered: a program that asks less often than so many fail hears of the newest.
const FAILURES: usize = 1_024;

/// Nodes that have failed, and which of them each program has heard of.
#[derive(Default)]
pub struct Failures {
    names: VecDeque<String>,
    /// How many there have been.
    count: u64,
    /// How many of them each connection has heard of.
    heard: BTreeMap<u64, u64>,
}

impl Failures {
    /// A node was declared dead.
    pub fn note(&mut self, name: String) {
        self.names.push_back(name);
        self.count += 1;
        if self.names.len() > FAILURES {
            self.names.pop_front();
        }
    }

    /// Nodes that failed since this connection last asked; at first none.
    pub fn since(&mut self, connection: u64) -> Vec<String> {
        let heard = self.heard.insert(connection, self.count).unwrap_or(self.count);
        let new = (self.count - heard).min(self.names.len() as u64) as usize;
        self.names.iter().skip(self.names.len() - new).cloned().collect()
    }

    /// A connection has ended.
    pub fn forget(&mut self, connection: u64) {
        self.heard.remove(&connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node with cores 1 to 4, all idle.
    fn ask(programs: &mut Programs, id: u64, wanted: usize, keeps: &[u16]) -> (Vec<u16>, usize) {
        let told = Told { wanted, cores: keeps.to_vec(), ..Told::default() };
        let Grant { cores, due, .. } = programs.tell(id, id as i32, None, told, &[1, 2, 3, 4]);
        (cores, due)
    }

    #[test]
    fn who_has_more_than_a_share_is_asked_and_its_cores_go_to_who_waits() {
        let mut programs = Programs::default();
        assert_eq!(ask(&mut programs, 1, 9, &[]), (vec![1, 2, 3, 4], 0));
        assert_eq!(ask(&mut programs, 2, 1, &[]), (vec![], 0));
        assert_eq!(ask(&mut programs, 1, 9, &[1, 2, 3, 4]), (vec![1, 2, 3, 4], 1));
        // It gives one back and asks for it again at once: that one is for the other.
        assert_eq!(ask(&mut programs, 1, 3, &[1, 2, 3]), (vec![1, 2, 3], 0));
        assert_eq!(ask(&mut programs, 1, 4, &[1, 2, 3]), (vec![1, 2, 3], 0));
        assert_eq!(ask(&mut programs, 2, 1, &[]), (vec![4], 0));
        programs.forget(2);
        assert_eq!(ask(&mut programs, 1, 4, &[1, 2, 3]), (vec![1, 2, 3, 4], 0));
    }

    #[test]
    fn a_program_hears_of_each_failure_once() {
        let mut failures = Failures::default();
        failures.note("before".into());
        assert!(failures.since(1).is_empty(), "what was before it came is not news");
        failures.note("n1".into());
        assert_eq!(failures.since(1), ["n1"]);
        assert!(failures.since(1).is_empty());
    }

    #[test]
    fn a_core_has_one_owner_also_after_a_restart_of_the_manager() {
        let mut programs = Programs::default();
        assert_eq!(ask(&mut programs, 1, 2, &[3, 4]).0, [3, 4]);
        assert_eq!(ask(&mut programs, 2, 2, &[4, 1]).0, [1, 2]);
    }

    #[test]
    fn more_programs_than_cores_wait_for_nobody_with_one_core() {
        let mut programs = Programs::default();
        for id in 1..=4 {
            assert_eq!(ask(&mut programs, id, 1, &[]).0, [id as u16]);
        }
        assert_eq!(ask(&mut programs, 5, 1, &[]), (vec![], 0));
        assert_eq!(ask(&mut programs, 1, 1, &[1]), (vec![1], 0));
    }
}
