//! The tasks of a phase and their inputs.

use serde::Serialize;

use crate::TaskId;

/// A task's inputs are earlier tasks, so a graph cannot have a circle.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Graph {
    /// For each task, the end of its part of `inputs`.
    ends: Vec<usize>,
    inputs: Vec<TaskId>,
    is_input: Vec<bool>,
}

impl Graph {
    /// Adds a task. Returns `None` if an input is not an earlier task, or if the numbers are used up.
    pub fn add(&mut self, inputs: &[TaskId]) -> Option<TaskId> {
        let task = self.len();
        if task == TaskId::MAX - 1 || inputs.iter().any(|&input| input >= task) {
            return None;
        }
        inputs.iter().for_each(|&input| self.is_input[input as usize] = true);
        self.inputs.extend(inputs);
        self.ends.push(self.inputs.len());
        self.is_input.push(false);
        Some(task)
    }

    /// The number of tasks.
    pub fn len(&self) -> u32 {
        self.ends.len() as u32
    }

    /// Whether the graph has no task.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The tasks whose values `task` needs.
    pub fn inputs(&self, task: TaskId) -> &[TaskId] {
        let start = task.checked_sub(1).map_or(0, |before| self.ends[before as usize]);
        &self.inputs[start..self.ends[task as usize]]
    }

    /// Whether another task needs the value of `task`. Such a value stays in the store. The other values are the
    /// results of the phase.
    pub fn is_input(&self, task: TaskId) -> bool {
        self.is_input[task as usize]
    }

    /// Whether no task has an input.
    pub(crate) fn is_bag(&self) -> bool {
        self.inputs.is_empty()
    }
}
