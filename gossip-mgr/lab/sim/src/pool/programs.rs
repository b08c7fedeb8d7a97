//! Programs for a simulated pool. Their numbers are chosen so that the order of plain additions would show in the bits.

use std::sync::Arc;

use gossip_core::rng::Rng;
use gossip_pool_core::{Addition, Bytes, Effect, Graph, Nanos, TaskId};

/// Computes a task from the values of its inputs.
type Compute = Box<dyn Fn(TaskId, &[Bytes]) -> Effect>;

/// The tasks of a phase.
pub struct Program {
    /// The tasks and their inputs.
    pub graph: Arc<Graph>,
    /// The time that each task takes at full speed.
    pub times: Vec<Nanos>,
    /// The function of all tasks.
    pub compute: Compute,
}

fn encode(numbers: impl IntoIterator<Item = f64>) -> Bytes {
    numbers.into_iter().flat_map(f64::to_le_bytes).collect()
}

fn decode(bytes: &[u8]) -> Vec<f64> {
    bytes.as_chunks().0.iter().copied().map(f64::from_le_bytes).collect()
}

fn add(graph: &mut Graph, inputs: &[TaskId]) -> TaskId {
    graph.add(inputs).expect("the inputs were added before")
}

impl Program {
    /// The tasks take from a half to one and a half of `mean`.
    fn new(graph: Graph, mean: Nanos, compute: Compute) -> Self {
        let mut rng = Rng::new(0, 0);
        Self { times: (0..graph.len()).map(|_| mean / 2 + rng.below(mean)).collect(), graph: Arc::new(graph), compute }
    }

    fn bag(tasks: u32, mean: Nanos, compute: Compute) -> Self {
        let mut graph = Graph::default();
        for _ in 0..tasks {
            add(&mut graph, &[]);
        }
        Self::new(graph, mean, compute)
    }

    /// Tasks that only take time.
    pub fn idle(tasks: u32, mean: Nanos) -> Self {
        Self::bag(tasks, mean, Box::new(|_, _| Effect::Done { value: Bytes::new(), additions: Vec::new() }))
    }

    /// Each task returns its own estimate of a quarter of pi.
    pub fn monte_carlo(tasks: u32, mean: Nanos) -> Self {
        let compute = |task: TaskId, _: &[Bytes]| {
            let mut rng = Rng::new(1, task.into());
            let hits = (0..20).filter(|_| rng.unit().hypot(rng.unit()) < 1.0).count();
            Effect::Done { value: encode([hits as f64 / 20.0]), additions: Vec::new() }
        };
        Self::bag(tasks, mean, Box::new(compute))
    }

    /// Each task adds terms of very different sizes to 20 of 60 shared cells.
    pub fn accumulation(tasks: u32, mean: Nanos) -> Self {
        let compute = |task: TaskId, _: &[Bytes]| {
            let mut rng = Rng::new(2, task.into());
            let terms = (0..20).map(|_| (rng.unit() - 0.5) * 10f64.powi(rng.below(12) as i32)).collect();
            Effect::Done { value: Bytes::new(), additions: vec![Addition { cell: rng.below(41), terms }] }
        };
        Self::bag(tasks, mean, Box::new(compute))
    }

    /// The product of two matrices of `tiles` by `tiles` tiles. A task makes each tile of the factors. A chain of tasks
    /// makes each tile of the product. The chains also add to a shared cell, so that their tasks have both effects.
    pub fn matrix_product(tiles: u32, mean: Nanos) -> Self {
        const SIDE: usize = 2;
        let mut graph = Graph::default();
        let factors: Vec<TaskId> = (0..2 * tiles * tiles).map(|_| add(&mut graph, &[])).collect();
        let (left, right) = factors.split_at(factors.len() / 2);
        let tiles = tiles as usize;
        for (row, column) in (0..tiles * tiles).map(|tile| (tile / tiles, tile % tiles)) {
            let mut sum = None;
            for step in 0..tiles {
                let inputs = [left[row * tiles + step], right[step * tiles + column]].into_iter().chain(sum);
                sum = Some(add(&mut graph, &inputs.collect::<Vec<_>>()));
            }
        }
        let compute = |task: TaskId, inputs: &[Bytes]| {
            let tiles: Vec<Vec<f64>> = inputs.iter().map(|input| decode(input)).collect();
            let [left, right, sum @ ..] = &tiles[..] else {
                let mut rng = Rng::new(3, task.into());
                return Effect::Done { value: encode((0..SIDE * SIDE).map(|_| rng.unit())), additions: Vec::new() };
            };
            let element = |at: usize| {
                let product: f64 = (0..SIDE).map(|k| left[at / SIDE * SIDE + k] * right[k * SIDE + at % SIDE]).sum();
                product + sum.first().map_or(0.0, |sum| sum[at])
            };
            let additions = vec![Addition { cell: 0, terms: vec![element(0)] }];
            Effect::Done { value: encode((0..SIDE * SIDE).map(element)), additions }
        };
        Self::new(graph, mean, Box::new(compute))
    }
}
