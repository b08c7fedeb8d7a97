//! The tasks of a run, from parameters or from a graph.

use std::collections::BTreeSet;

use crate::digest::Digest;
use crate::graph::{Graph, GraphTask};
use crate::parameters::Parameters;
use crate::results::line::{Listed, Listing};
use crate::schedule::{Room, TaskId};

/// The tasks of a run.
pub struct Plan {
    /// The command as it was typed, or the file with the graph.
    pub title: String,
    tasks: Tasks,
}

enum Tasks {
    Parameters(Parameters),
    Graph(Graph),
}

impl Plan {
    /// A task for each row of parameters.
    pub fn of_parameters(title: String, parameters: Parameters) -> Self {
        Self { title, tasks: Tasks::Parameters(parameters) }
    }

    /// The tasks of a graph.
    pub fn of_graph(title: String, graph: Graph) -> Self {
        Self { title, tasks: Tasks::Graph(graph) }
    }

    /// The number of tasks.
    pub fn len(&self) -> usize {
        match &self.tasks {
            Tasks::Parameters(parameters) => parameters.rows.len(),
            Tasks::Graph(graph) => graph.tasks.len(),
        }
    }

    /// All tasks.
    pub fn ids(&self) -> impl Iterator<Item = TaskId> + use<> {
        (0..self.len() as u32).map(TaskId)
    }

    /// By which results and messages name a task.
    pub fn name(&self, task: TaskId) -> String {
        self.of_file(task).map_or_else(|| (task.0 + 1).to_string(), |task| task.name.clone())
    }

    /// Whether the tasks come from a graph.
    pub fn is_graph(&self) -> bool {
        matches!(self.tasks, Tasks::Graph(_))
    }

    /// The tasks as the results file lists them.
    pub fn listing(&self) -> Listing {
        let listed = |id| {
            let GraphTask { name, inputs, outputs, .. } = self.of_file(id)?;
            let after = self.after(id).iter().map(|maker| maker.0 as usize).collect();
            Some(Listed { name: name.clone(), inputs: inputs.clone(), outputs: outputs.clone(), after })
        };
        let commands = self.ids().map(|task| Digest::of(self.command(task))).collect();
        Listing { commands, graph: self.ids().filter_map(listed).collect() }
    }

    /// The files that a task reads.
    pub fn inputs(&self, task: TaskId) -> &[String] {
        self.of_file(task).map_or(&[], |task| &task.inputs)
    }

    fn of_file(&self, task: TaskId) -> Option<&GraphTask> {
        match &self.tasks {
            Tasks::Parameters(_) => None,
            Tasks::Graph(graph) => graph.tasks.get(task.0 as usize),
        }
    }

    /// The program and the arguments of a task.
    pub fn command(&self, task: TaskId) -> Vec<String> {
        match &self.tasks {
            Tasks::Parameters(parameters) => parameters.filled(task.0 as usize),
            Tasks::Graph(graph) => graph.tasks[task.0 as usize].command.clone(),
        }
    }

    /// The files that a task makes.
    pub fn outputs(&self, task: TaskId) -> &[String] {
        self.of_file(task).map_or(&[], |task| &task.outputs)
    }

    /// The tasks that make the inputs of a task.
    pub fn after(&self, task: TaskId) -> Vec<TaskId> {
        match &self.tasks {
            Tasks::Parameters(_) => Vec::new(),
            Tasks::Graph(graph) => graph.makers[task.0 as usize].iter().map(|at| TaskId(*at as u32)).collect(),
        }
    }

    /// The cores and the memory that a task needs.
    pub fn need(&self, task: TaskId) -> Room {
        self.of_file(task)
            .map_or(Room { cores: 1, memory: 0 }, |task| Room { cores: task.cores.get(), memory: task.memory })
    }

    /// How often a task is tried again, if it has its own number.
    pub fn retries(&self, task: TaskId) -> Option<u32> {
        self.of_file(task)?.retries
    }

    /// The programs that must be there from the beginning. Programs that tasks make, or that are parameters, need not.
    pub fn programs(&self) -> BTreeSet<String> {
        match &self.tasks {
            Tasks::Parameters(parameters) => parameters.command.program().map(String::from).into_iter().collect(),
            Tasks::Graph(graph) => graph.programs.clone(),
        }
    }
}
