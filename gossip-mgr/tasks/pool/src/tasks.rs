//! A phase whose arguments and values are bytes. The Rust interface and the C interface both stand on it.

use std::ops::Range;

use gossip_pool_core::message::Fingerprint;
use gossip_pool_core::{Addition, Bytes, Effect, Graph, Job, Results, Settings, TaskId};
use serde::Serialize;

use crate::Error;

/// Arguments begin at multiples of this, so that a C program can read any type from them.
const ALIGNMENT: usize = 16;

/// A running task.
pub struct Call<'a> {
    pub argument: &'a [u8],
    pub inputs: &'a [Bytes],
    arrays: &'a [Range<u64>],
    effect: Effect,
}

impl Call<'_> {
    pub fn set_value(&mut self, bytes: Bytes) {
        if let Effect::Done { value, .. } = &mut self.effect {
            *value = bytes;
        }
    }

    /// Adds terms to an array, from its element `first` on. The task fails if they do not fit.
    pub fn add(&mut self, array: usize, first: usize, terms: &[f64]) {
        let Some(cells) = self.arrays.get(array) else {
            return self.fail("the task adds to an array that its phase does not have".into());
        };
        let (length, count) = (cells.end - cells.start, terms.len());
        if first.saturating_add(count) as u64 > length {
            self.fail(format!(
                "the task adds {count} terms from element {first} on, and the array has {length} elements"
            ));
        } else if let Effect::Done { additions, .. } = &mut self.effect {
            additions.push(Addition { cell: cells.start + first as u64, terms: terms.to_vec() });
        }
    }

    /// Makes the task fail. The first reason stays, and the task's additions are dropped.
    pub fn fail(&mut self, reason: String) {
        if matches!(self.effect, Effect::Done { .. }) {
            self.effect = Effect::Failed(reason);
        }
    }
}

pub type Body<'a> = Box<dyn FnMut(&mut Call) + 'a>;

/// All of a phase that must be equal at all workers.
#[derive(Default, Serialize)]
struct Description {
    names: Vec<String>,
    /// For each task, its function and its part of `arguments`.
    tasks: Vec<(usize, Range<usize>)>,
    arguments: Vec<u8>,
    graph: Graph,
    /// The cells of each array.
    arrays: Vec<Range<u64>>,
    settings: Settings,
}

#[derive(Default)]
pub struct Tasks<'a> {
    description: Description,
    bodies: Vec<Body<'a>>,
    /// The first wrong call. A phase that lacks a task must not run, even if the program has ignored an error.
    mistake: Option<String>,
    /// The results of the last run, with all cells.
    results: Option<(Results, Vec<f64>)>,
}

impl<'a> Tasks<'a> {
    pub fn function(&mut self, name: &str, body: Body<'a>) -> usize {
        self.description.names.push(name.into());
        self.bodies.push(body);
        self.bodies.len() - 1
    }

    fn cells(&self) -> u64 {
        self.description.arrays.last().map_or(0, |cells| cells.end)
    }

    pub fn array(&mut self, length: usize) -> Result<usize, Error> {
        let end = self.cells().saturating_add(length as u64);
        if end > 1 << 40 {
            return Err(self.spoil(format!("an array of {length} elements is too large")));
        }
        self.description.arrays.push(self.cells()..end);
        self.results = None;
        Ok(self.description.arrays.len() - 1)
    }

    pub fn configure(&mut self, settings: Settings) -> Result<(), Error> {
        if settings.copies == 0 {
            return Err(self.spoil("a phase needs at least 1 copy of each result".into()));
        }
        self.description.settings = settings;
        Ok(())
    }

    pub fn spawn(&mut self, function: usize, argument: &[u8], inputs: &[TaskId]) -> Result<TaskId, Error> {
        let Description { tasks, arguments, graph, .. } = &mut self.description;
        let next = graph.len();
        if function >= self.bodies.len() {
            return Err(self.spoil(format!("task {next} has a function that its phase does not have")));
        }
        let Some(task) = graph.add(inputs) else {
            return Err(self.spoil(format!("task {next} has an input that is not an earlier task of its phase")));
        };
        let start = arguments.len().next_multiple_of(ALIGNMENT);
        arguments.resize(start, 0);
        arguments.extend_from_slice(argument);
        tasks.push((function, start..arguments.len()));
        self.results = None;
        Ok(task)
    }

    /// Notes a wrong call, so that the phase will not run.
    pub fn spoil(&mut self, mistake: String) -> Error {
        self.mistake.get_or_insert_with(|| mistake.clone());
        Error::Usage(mistake)
    }

    /// Forgets the last results. Returns all that a worker needs to begin: graph, settings, fingerprint and shape.
    pub fn prepare(&mut self) -> Result<(Graph, Settings, Fingerprint, u64), Error> {
        if let Some(mistake) = &self.mistake {
            return Err(Error::Usage(format!("the phase cannot run: {mistake}")));
        }
        self.results = None;
        let Description { names, graph, settings, .. } = &self.description;
        let shape = hash(&(names.iter().map(|name| shown(name)).collect::<Vec<_>>(), graph.len()));
        let shape = u64::from_le_bytes(std::array::from_fn(|at| shape[at]));
        Ok((graph.clone(), *settings, hash(&self.description), shape))
    }

    pub fn execute(&mut self, job: &Job) -> Effect {
        let Description { tasks, arguments, arrays, .. } = &self.description;
        let (function, argument) = tasks[job.task as usize].clone();
        let effect = Effect::Done { value: Bytes::new(), additions: Vec::new() };
        let mut call = Call { argument: &arguments[argument], inputs: &job.inputs, arrays, effect };
        self.bodies[function](&mut call);
        call.effect
    }

    fn name(&self, task: TaskId) -> String {
        format!("task {task} ({})", shown(&self.description.names[self.description.tasks[task as usize].0]))
    }

    /// Takes the results of a run. Fails if tasks have failed.
    pub fn conclude(&mut self, mut results: Results) -> Result<(), Error> {
        let mut cells = vec![0.0; self.cells() as usize];
        for (first, sums) in std::mem::take(&mut results.sums) {
            cells[first as usize..].iter_mut().zip(sums).for_each(|(cell, sum)| *cell = sum);
        }
        let (all, failed, blocked) = (self.description.graph.len(), results.failed.len(), results.blocked.len());
        let blocked =
            if blocked > 0 { format!(", and {blocked} that need their values have not run") } else { "".into() };
        let reasons = results.reasons.iter().map(|(&task, reason)| format!("\n{}: {reason}", self.name(task)));
        let failure = format!("{failed} of {all} tasks have failed{blocked}:{}", reasons.collect::<String>());
        self.results = Some((results, cells));
        if failed == 0 { Ok(()) } else { Err(Error::Failed(failure)) }
    }

    fn results(&self) -> Result<&(Results, Vec<f64>), Error> {
        self.results.as_ref().ok_or_else(|| Error::Usage("the phase has no results: run it first".into()))
    }

    pub fn value(&self, task: TaskId) -> Result<&[u8], Error> {
        let (results, _) = self.results()?;
        if task >= self.description.graph.len() {
            Err(Error::Usage("the phase has no such task".into()))
        } else if results.failed.contains(task) {
            let reason = results.reasons.get(&task).map_or(String::new(), |reason| format!(": {reason}"));
            Err(Error::Failed(format!("{} has failed{reason}", self.name(task))))
        } else if results.blocked.contains(task) {
            Err(Error::Failed(format!("{} has not run, because one of its inputs has failed", self.name(task))))
        } else if self.description.graph.is_input(task) {
            Err(Error::Usage(format!(
                "the value of {} has stayed in the store, because it is an input. To get the value, spawn a task that \
                 returns it",
                self.name(task)
            )))
        } else {
            let found = results.values.binary_search_by_key(&task, |&(task, _)| task);
            Ok(found.map_or(&[], |at| &results.values[at].1))
        }
    }

    pub fn sums(&self, array: usize) -> Result<&[f64], Error> {
        let (_, cells) = self.results()?;
        let range = self.description.arrays.get(array).ok_or(Error::Usage("the phase has no such array".into()))?;
        Ok(&cells[range.start as usize..range.end as usize])
    }
}

/// A function's name without the description of its bound data, which follows a unit separator.
fn shown(name: &str) -> &str {
    name.split('\x1f').next().unwrap_or(name)
}

fn hash(data: &impl Serialize) -> Fingerprint {
    blake3::hash(&postcard::to_vec(data).expect("numbers and lists can be serialised")).into()
}
