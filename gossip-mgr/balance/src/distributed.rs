//! Balancing for an application whose processes have a part each: no process sees more than its own tasks and the
//! messages of others.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::diffusion::{AGREEMENT, AVERAGES, Coefficients, Node, momentum, start};
use crate::part::{Cargo, Edge, Part, Sums};
use crate::refinement::{Aims, Refiner};
use crate::region::Region;
use crate::run::{POWER, REFINING, ROUNDS, WORST, WORST_POWER, order};
use crate::selection::give;
use crate::{GraphError, Options};

pub use crate::part::Task;

/// How the process of a part talks to the others: MPI, or threads in a test.
pub trait Comm {
    /// This part.
    fn part(&self) -> u32;
    /// How many there are.
    fn parts(&self) -> u32;
    /// Sends without waiting for the receiver.
    fn send(&self, to: u32, bytes: Vec<u8>);
    /// The next message from this part.
    fn receive(&self, from: u32) -> Vec<u8>;
    /// Collective: sends to some, and receives from those that sent, by their number.
    fn deliver(&self, letters: Vec<(u32, Vec<u8>)>) -> Vec<(u32, Vec<u8>)>;
    /// Collective: the sum of all parts' values.
    fn sum(&self, value: f64) -> f64;
    /// Collective: the highest of all parts' values.
    fn max(&self, value: f64) -> f64;
}

/// Collective: takes the tasks of this part, and returns those that it has afterwards. All parts give the same options, and tasks
/// that fit each other as those of a [`crate::TaskGraph`] do.
///
/// # Errors
/// [`GraphError::Option`] if an option is out of its range, on all parts.
pub fn rebalance_own(comm: &impl Comm, tasks: &[Task], options: &Options) -> Result<Vec<Task>, GraphError> {
    options.check()?;
    let mut cargo = Cargo::default();
    for task in tasks {
        let edges = task.edges.iter().map(|&(to, part, weight)| Edge::new(to, part, weight));
        cargo.push(task.id, task.weight, comm.part(), edges);
    }
    let mut process = Process { comm, part: Part::new(comm.part(), &cargo), options, refiner: Refiner::default() };
    process.run(tasks.len());
    Ok(process.part.list())
}

/// A part and its way to the others.
struct Process<'a, C> {
    comm: &'a C,
    part: Part,
    options: &'a Options,
    refiner: Refiner,
}

fn pack(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("numbers in lists can be written")
}

fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> T {
    postcard::from_bytes(bytes).expect("all parts run the same program")
}

impl<C: Comm> Process<'_, C> {
    fn run(&mut self, tasks: usize) {
        let mean = |sum: f64| sum / f64::from(self.comm.parts());
        let mean_load = mean(self.comm.sum(self.part.sums.load));
        let mean_tasks = mean(self.comm.sum(tasks as f64));
        let limit = mean_load * (1.0 + self.options.tolerance);
        for _ in 0..ROUNDS {
            if self.comm.max(self.part.sums.load) <= limit || !self.balance() {
                break;
            }
            self.meet();
        }
        let aims = Aims { limit, mean_tasks, migration_price: self.options.migration_price, power: POWER };
        for (worst, power) in [(0.0, POWER), (WORST, WORST_POWER)] {
            for _ in 0..self.options.refinement_passes {
                let least = worst * self.comm.max(self.part.sums.cut);
                if !self.pass(least, Aims { power, ..aims }) {
                    break;
                }
                self.meet();
            }
        }
    }

    /// Whether anything happened anywhere.
    fn any(&self, here: bool) -> bool {
        self.comm.max(f64::from(u8::from(here))) > 0.0
    }

    /// Tells all neighbours a value and hears theirs.
    fn tell<T: Serialize + DeserializeOwned>(&self, value: &T) -> Vec<T> {
        let near = &self.part.neighbours;
        near.iter().for_each(|&to| self.comm.send(to, pack(value)));
        near.iter().map(|&from| unpack(&self.comm.receive(from))).collect()
    }

    fn deliver<T: Serialize + DeserializeOwned>(&self, letters: Vec<(u32, T)>) -> Vec<(u32, T)> {
        let letters = letters.into_iter().map(|(to, letter)| (to, pack(&letter))).collect();
        self.comm.deliver(letters).into_iter().map(|(from, bytes)| (from, unpack(&bytes))).collect()
    }

    fn meet(&mut self) {
        let (mut news, mut passed) = (Vec::new(), Vec::new());
        self.part.announce(&mut news);
        self.part.pass_on(&self.spread(&news), &mut passed);
        self.part.learn(&self.spread(&passed));
    }

    /// Sends news, which are sorted by their receivers, and returns the news from other parts, each with its sender.
    fn spread<T: Copy + Serialize + DeserializeOwned>(&self, news: &[(u32, T)]) -> Vec<(u32, T)> {
        let letters = news.chunk_by(|a, b| a.0 == b.0);
        let letters = letters.map(|of| (of[0].0, of.iter().map(|&(_, news)| news).collect::<Vec<T>>()));
        let heard = self.deliver(letters.collect()).into_iter();
        heard.flat_map(|(from, news)| news.into_iter().map(move |news| (from, news))).collect()
    }

    /// Lets load flow once; returns whether any task moved.
    fn balance(&mut self) -> bool {
        let (comm, load) = (self.comm, self.part.sums.load);
        let mean = comm.sum(load) / f64::from(comm.parts());
        let alpha = 1.0 / (1.0 + comm.max(self.part.neighbours.len() as f64));
        let coefficients =
            Coefficients { alpha, beta: self.beta(alpha), threshold: self.options.flow_threshold * mean, mean };
        let mut node = Node::new(load, self.part.neighbours.len(), coefficients);
        for _ in 0..self.options.max_iterations {
            let heard = self.tell(&node.load());
            let flowed = node.step(heard);
            if !self.any(flowed) {
                break;
            }
        }
        let neighbours = self.part.neighbours.clone();
        let given = give(&mut self.part, neighbours.into_iter().zip(node.amounts()));
        let moved = given.iter().any(|(_, cargo)| cargo.len() > 0);
        for (_, cargo) in self.deliver(given) {
            self.part.receive(&cargo);
        }
        self.any(moved)
    }

    fn beta(&self, alpha: f64) -> f64 {
        let (comm, parts) = (self.comm, f64::from(self.comm.parts()));
        let (mut value, mut gamma) = (start(comm.part() as usize), 0.0);
        for round in 0..=AVERAGES {
            if round % AGREEMENT == 0 {
                value -= comm.sum(value) / parts;
                let length = comm.sum(value * value).sqrt();
                if length < 1e-12 {
                    return 1.0;
                }
                value /= length;
                gamma = length.powf(1.0 / f64::from(AGREEMENT));
            }
            let others: f64 = self.tell(&value).into_iter().map(|other| other - value).sum();
            value += alpha * others;
        }
        momentum(gamma)
    }

    /// Refines its borders, of the worst parts only if `least` is above 0; returns whether any task moved.
    fn pass(&mut self, least: f64, aims: Aims) -> bool {
        let is_worst = self.part.sums.cut >= least;
        let others = self.tell(&is_worst);
        let near = self.part.neighbours.iter().zip(others).filter(|&(_, other)| is_worst || other);
        let mut pairs: Vec<(u32, u32)> =
            near.map(|(&near, _)| (near.min(self.part.id), near.max(self.part.id))).collect();
        pairs.sort_by_key(|&(a, b)| (order(a, b), a, b));
        let mut moved = false;
        for (a, b) in pairs {
            moved |= self.refine(if a == self.part.id { b } else { a }, aims);
        }
        self.any(moved)
    }

    /// Refines the border to another part, or helps it to; returns whether any task moved.
    fn refine(&mut self, other: u32, aims: Aims) -> bool {
        let (comm, part) = (self.comm, &mut self.part);
        comm.send(other, pack(&part.sums));
        let theirs: Sums = unpack(&comm.receive(other));
        if (part.sums.effort, part.id) <= (theirs.effort, other) {
            let (mut touched, mut given) = (Vec::new(), Cargo::default());
            part.touched_anew(&mut touched);
            comm.send(other, pack(&touched));
            let region: Region = unpack(&comm.receive(other));
            part.sums.effort += REFINING * region.tasks.len() as u64;
            self.refiner.refine(part, &region, aims);
            let swap = &self.refiner.swap;
            part.give(&swap.given, other, &mut given);
            comm.send(other, pack(&(&given, &swap.taken)));
            let taken: Cargo = unpack(&comm.receive(other));
            part.receive(&taken);
            return given.len() + taken.len() > 0;
        }
        let touched: Vec<u32> = unpack(&comm.receive(other));
        let (mut region, mut taken) = (Region::default(), Cargo::default());
        self.refiner.surveyor.survey_for(part, other, &touched, &mut region);
        part.sums.effort += region.tasks.len() as u64;
        comm.send(other, pack(&region));
        let (given, wanted): (Cargo, Vec<u32>) = unpack(&comm.receive(other));
        part.give(&wanted, other, &mut taken);
        comm.send(other, pack(&taken));
        part.receive(&given);
        given.len() + taken.len() > 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;
    use crate::mesh::Mesh;
    use crate::rebalance;

    /// A process that is a thread, with a channel to and from each.
    struct Thread {
        part: u32,
        to: Vec<Sender<Vec<u8>>>,
        from: Vec<Receiver<Vec<u8>>>,
    }

    impl Thread {
        fn all(&self, value: f64) -> impl Iterator<Item = f64> {
            self.to.iter().for_each(|to| to.send(pack(&value)).unwrap());
            self.from.iter().map(|from| unpack(&from.recv().unwrap()))
        }
    }

    impl Comm for Thread {
        fn part(&self) -> u32 {
            self.part
        }

        fn parts(&self) -> u32 {
            self.to.len() as u32
        }

        fn send(&self, to: u32, bytes: Vec<u8>) {
            self.to[to as usize].send(bytes).unwrap();
        }

        fn receive(&self, from: u32) -> Vec<u8> {
            self.from[from as usize].recv().unwrap()
        }

        fn deliver(&self, letters: Vec<(u32, Vec<u8>)>) -> Vec<(u32, Vec<u8>)> {
            let mut all = vec![Vec::new(); self.to.len()];
            letters.into_iter().for_each(|(to, letter)| all[to as usize] = letter);
            (0..).zip(all).for_each(|(to, letter)| self.send(to, letter));
            let heard = (0..self.parts()).map(|from| (from, self.receive(from)));
            heard.filter(|(_, letter)| !letter.is_empty()).collect()
        }

        fn sum(&self, value: f64) -> f64 {
            self.all(value).sum()
        }

        fn max(&self, value: f64) -> f64 {
            self.all(value).fold(value, f64::max)
        }
    }

    fn threads(count: u32) -> Vec<Thread> {
        let mut threads: Vec<Thread> =
            (0..count).map(|part| Thread { part, to: Vec::new(), from: Vec::new() }).collect();
        for from in 0..count as usize {
            for to in 0..count as usize {
                let (sender, receiver) = channel();
                threads[from].to.push(sender);
                threads[to].from.push(receiver);
            }
        }
        threads
    }

    #[test]
    fn processes_that_see_only_their_own_tasks_end_as_all_parts_in_one() {
        const PARTS: u32 = 12;
        let mesh = Mesh { size: [24, 12, 12] };
        let mut graph = mesh.graph(mesh.shock(0, 20, 2.0)).unwrap();
        let mut owner = mesh.bisect(&mesh.shock(0, 20, 2.0), PARTS);
        let mut tasks: Vec<Vec<Task>> = vec![Vec::new(); PARTS as usize];
        for (id, &part) in owner.iter().enumerate() {
            let edges = graph.edges(id).map(|(to, weight)| (to as u32, owner[to], weight)).collect();
            tasks[part as usize].push(Task { id: id as u32, weight: 0.0, edges });
        }
        for step in 5..8 {
            let weights = mesh.shock(step, 20, 2.0);
            graph.set_weights(weights.clone()).unwrap();
            tasks.iter_mut().flatten().for_each(|task| task.weight = weights[task.id as usize]);
            rebalance(&graph, &mut owner, PARTS, &Options::default()).unwrap();
            tasks = std::thread::scope(|scope| {
                let run = |(comm, tasks): (Thread, Vec<Task>)| {
                    scope.spawn(move || rebalance_own(&comm, &tasks, &Options::default()).unwrap())
                };
                let running: Vec<_> = threads(PARTS).into_iter().zip(tasks).map(run).collect();
                running.into_iter().map(|thread| thread.join().unwrap()).collect()
            });
            for (part, tasks) in (0..).zip(&tasks) {
                let expected = (0..mesh.len()).filter(|&task| owner[task] == part);
                assert!(tasks.iter().map(|task| task.id as usize).eq(expected), "part {part} in step {step}");
                let mut edges = tasks.iter().flat_map(|task| &task.edges);
                assert!(edges.all(|&(to, part, _)| owner[to as usize] == part));
            }
        }
    }
}
