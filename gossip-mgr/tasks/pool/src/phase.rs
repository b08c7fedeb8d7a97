//! The Rust interface of a phase: functions, tasks and shared arrays with types.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};

use gossip_pool_core::{Settings, TaskId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::tasks::{Call, Tasks};

/// Gives each phase of this process a number, by which a handle of another phase is noticed.
static PHASES: AtomicU64 = AtomicU64::new(0);

/// Tasks that run together. A phase can be run again and again.
pub struct Phase<'a> {
    number: u64,
    pub(crate) tasks: Tasks<'a>,
}

/// A function of a phase, with the types of its argument, its inputs and its value.
pub struct Function<A, I, V> {
    phase: u64,
    index: usize,
    types: PhantomData<fn(A, I) -> V>,
}

/// A task of a phase, with the type of its value.
pub struct Task<V> {
    phase: u64,
    id: TaskId,
    value: PhantomData<fn() -> V>,
}

/// A shared array of a phase. Its elements are zero at the start of each run.
#[derive(Clone, Copy, Debug)]
pub struct Array {
    phase: u64,
    index: usize,
}

/// A running task's way to the shared arrays.
pub struct Sums<'a, 'b> {
    phase: u64,
    call: &'a mut Call<'b>,
}

// A derived `Copy` would ask the types for it too.
impl<A, I, V> Copy for Function<A, I, V> {}
impl<A, I, V> Clone for Function<A, I, V> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<V> Copy for Task<V> {}
impl<V> Clone for Task<V> {
    fn clone(&self) -> Self {
        *self
    }
}

/// The number of a handle, or a number that no phase has if the handle is of another phase.
fn checked<T>(own: u64, phase: u64, number: T, invalid: T) -> T {
    if own == phase { number } else { invalid }
}

impl Sums<'_, '_> {
    /// Adds terms to an array, from its element `first` on. The terms count once, and only if the task succeeds. The
    /// task fails if they do not fit.
    pub fn add(&mut self, array: Array, first: usize, terms: &[f64]) {
        self.call.add(checked(self.phase, array.phase, array.index, usize::MAX), first, terms);
    }
}

impl Default for Phase<'_> {
    fn default() -> Self {
        Self::new()
    }
}

/// The calls that build a phase cannot fail. After a wrong call, [`Pool::run`](crate::Pool::run) returns the error.
impl<'a> Phase<'a> {
    /// A phase without tasks.
    pub fn new() -> Self {
        Self { number: PHASES.fetch_add(1, Ordering::Relaxed), tasks: Tasks::default() }
    }

    /// Chooses the balancing and the number of copies.
    pub fn configure(&mut self, settings: Settings) {
        let _ = self.tasks.configure(settings);
    }

    /// Adds a function, which gets a task's argument and the values of the task's inputs. The function must give the
    /// same answer at each worker.
    pub fn function<A, I, V>(
        &mut self,
        name: &str,
        mut body: impl FnMut(A, Vec<I>, &mut Sums) -> Result<V, Box<dyn std::error::Error>> + 'a,
    ) -> Function<A, I, V>
    where
        A: DeserializeOwned,
        I: DeserializeOwned,
        V: Serialize,
    {
        let phase = self.number;
        let mut typed = move |call: &mut Call| -> Result<Vec<u8>, Box<dyn std::error::Error>> {
            let inputs = call.inputs.iter().map(|input| postcard::from_bytes(input)).collect::<Result<_, _>>()?;
            let value = body(postcard::from_bytes(call.argument)?, inputs, &mut Sums { phase, call })?;
            Ok(postcard::to_vec(&value)?)
        };
        let untyped = move |call: &mut Call| match typed(call) {
            Ok(value) => call.set_value(value.into()),
            Err(error) => call.fail(error.to_string()),
        };
        Function { phase, index: self.tasks.function(name, Box::new(untyped)), types: PhantomData }
    }

    /// Adds a shared array of `length` elements. A function that adds to the array takes it with `move`.
    pub fn array(&mut self, length: usize) -> Array {
        Array { phase: self.number, index: self.tasks.array(length).unwrap_or(usize::MAX) }
    }

    /// Adds a task, which runs when the values of its inputs exist.
    pub fn spawn<A: Serialize, I, V>(
        &mut self,
        function: Function<A, I, V>,
        argument: &A,
        inputs: &[Task<I>],
    ) -> Task<V> {
        let inputs: Vec<TaskId> = inputs.iter().map(|input| self.id(*input)).collect();
        let function = checked(self.number, function.phase, function.index, usize::MAX);
        let id = match postcard::to_vec(argument) {
            Ok(argument) => self.tasks.spawn(function, &argument, &inputs),
            Err(error) => Err(self.tasks.spoil(format!("an argument cannot be serialised: {error}"))),
        };
        Task { phase: self.number, id: id.unwrap_or(TaskId::MAX), value: PhantomData }
    }

    fn id<V>(&self, task: Task<V>) -> TaskId {
        checked(self.number, task.phase, task.id, TaskId::MAX)
    }

    /// The value of a task after a run.
    ///
    /// # Errors
    /// If the task has not succeeded, or if it is an input of another task.
    pub fn value<V: DeserializeOwned>(&self, task: Task<V>) -> Result<V, Error> {
        let value = postcard::from_bytes(self.tasks.value(self.id(task))?);
        value.map_err(|error| Error::Usage(format!("the value of task {} cannot be deserialised: {error}", task.id)))
    }

    /// The elements of an array after a run: the sums of the terms of all tasks that have succeeded.
    ///
    /// # Errors
    /// If the phase has not run.
    pub fn sums(&self, array: Array) -> Result<&[f64], Error> {
        self.tasks.sums(checked(self.number, array.phase, array.index, usize::MAX))
    }
}
