//! Task graphs: a TOML or JSON file with tasks, of which some need the files that others make.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use decouple::memory::Memory;
use serde::{Deserialize, Deserializer};

use crate::paths::{resolve, stored};

/// A task of a graph, as the file describes it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GraphTask {
    /// By which results and messages name it.
    pub name: String,
    /// The program and its arguments.
    #[serde(deserialize_with = "words")]
    pub command: Vec<String>,
    /// Files that must exist before it starts.
    #[serde(default)]
    pub inputs: Vec<String>,
    /// Files that it makes.
    #[serde(default)]
    pub outputs: Vec<String>,
    /// Cores that it keeps busy.
    #[serde(default = "one")]
    pub cores: NonZeroU32,
    /// Bytes of memory that it uses at most.
    #[serde(default, deserialize_with = "bytes")]
    pub memory: u64,
    /// How often it is tried again after a failure, if not as often as the other tasks.
    pub retries: Option<u32>,
}

fn one() -> NonZeroU32 {
    NonZeroU32::MIN
}

fn words<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let example = r#"the command must be a list, as in ["./solve", "mesh.dat"]"#;
    Vec::deserialize(from).map_err(|error| serde::de::Error::custom(format!("{example}: {error}")))
}

fn bytes<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let text = String::deserialize(from)?;
    let memory: Memory = text.parse().map_err(serde::de::Error::custom)?;
    match memory.node {
        None => Ok(memory.bytes),
        Some(_) => Err(serde::de::Error::custom(format!("'{text}': a task cannot choose a NUMA node"))),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GraphFile {
    task: Vec<GraphTask>,
}

/// Tasks, and which of them wait for which others.
#[derive(Debug)]
pub struct Graph {
    /// The tasks, in the order of the file. Each path has its one spelling.
    pub tasks: Vec<GraphTask>,
    /// For each task the positions of the tasks that make its inputs.
    pub makers: Vec<Vec<usize>>,
    /// The programs that no task makes.
    pub programs: BTreeSet<String>,
}

/// A graph that cannot be run.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GraphError {
    /// Results could not be told apart.
    #[error("two tasks have the name '{0}'")]
    SameName(String),
    /// A task without a program.
    #[error("the command of task '{0}' is empty")]
    NoCommand(String),
    /// The file would have the contents of the task that ends last.
    #[error("the tasks '{first}' and '{second}' both make {file}")]
    SameOutput {
        /// The file.
        file: String,
        /// The task that stands first in the graph.
        first: String,
        /// The other one.
        second: String,
    },
    /// The task could never start.
    #[error("task '{task}' needs {file}, which does not exist, and no task makes it")]
    NoInput {
        /// The task.
        task: String,
        /// Its input.
        file: String,
    },
    /// Each of these tasks waits for the one before.
    #[error("these tasks wait for each other: {0}")]
    Circle(String),
}

impl Graph {
    /// Reads a graph.
    ///
    /// # Errors
    /// If the text is no graph, or the graph cannot be run.
    pub fn read(text: &str) -> anyhow::Result<Self> {
        Ok(Self::new(parse(text)?, &std::env::current_dir()?, Path::exists)?)
    }

    fn new(mut tasks: Vec<GraphTask>, base: &Path, exists: impl Fn(&Path) -> bool) -> Result<Self, GraphError> {
        let mut names = HashSet::new();
        for task in &tasks {
            if task.command.is_empty() {
                return Err(GraphError::NoCommand(task.name.clone()));
            }
            if !names.insert(&task.name) {
                return Err(GraphError::SameName(task.name.clone()));
            }
        }
        let outputs = Outputs::resolve(&mut tasks, base)?;
        let resolved = |file: &String| resolve(base, Path::new(file), &|path| outputs.0.contains_key(path));
        let inputs: Vec<Vec<PathBuf>> = tasks.iter().map(|task| task.inputs.iter().map(resolved).collect()).collect();
        let directories = outputs.below(&inputs);
        let (mut makers, mut programs) = (Vec::new(), BTreeSet::new());
        for (at, task) in tasks.iter_mut().enumerate() {
            let (mut after, mut read) = (BTreeSet::new(), BTreeSet::new());
            for (file, path) in task.inputs.iter().zip(&inputs[at]) {
                let (maker, directory) = (outputs.maker(path), directories.get(path.as_path()));
                if maker.is_none() && directory.is_none() && !exists(path) {
                    return Err(GraphError::NoInput { task: task.name.clone(), file: file.clone() });
                }
                // A task may read a file in the directory that it fills.
                after.extend(maker.filter(|maker| *maker != at || outputs.0.contains_key(path)));
                read.insert(stored(base, path));
                for (maker, files) in directory.into_iter().flat_map(|directory| directory.before(at)) {
                    after.insert(*maker);
                    read.extend(files.iter().map(|file| stored(base, file)));
                }
            }
            let program = &task.command[0];
            match outputs.maker(&resolved(program)) {
                Some(maker) => after.extend(Some(maker).filter(|maker| *maker != at && program.contains('/'))),
                None => drop(programs.insert(program.clone())),
            }
            task.inputs = Vec::from_iter(read);
            makers.push(Vec::from_iter(after));
        }
        match circle(&makers) {
            None => Ok(Self { tasks, makers, programs }),
            Some(circle) => {
                let names: Vec<&str> = circle.iter().map(|at| tasks[*at].name.as_str()).collect();
                Err(GraphError::Circle(names.join(" → ")))
            }
        }
    }
}

/// JSON if the text begins as an object of JSON does, which no TOML does.
fn parse(text: &str) -> anyhow::Result<Vec<GraphTask>> {
    let text = text.trim_start_matches('\u{feff}');
    if text.trim_start().starts_with('{') {
        return Ok(serde_json::from_str::<GraphFile>(text)?.task);
    }
    let file: Result<GraphFile, _> = toml::from_str(text);
    file.map(|file| file.task).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        anyhow::anyhow!("line {}: {}", 1 + before.matches('\n').count(), error.message())
    })
}

/// The position of the task that makes each resolved path.
struct Outputs(HashMap<PathBuf, usize>);

impl Outputs {
    /// Gives each output of the tasks its one spelling.
    fn resolve(tasks: &mut [GraphTask], base: &Path) -> Result<Self, GraphError> {
        let written: HashSet<PathBuf> =
            tasks.iter().flat_map(|task| &task.outputs).map(|file| base.join(file)).collect();
        let mut makers = HashMap::new();
        for at in 0..tasks.len() {
            for file in std::mem::take(&mut tasks[at].outputs) {
                // An output may be a symbolic link, so its last part is not followed.
                let path = Path::new(&file);
                let (directory, name) = path.parent().zip(path.file_name()).map_or((path, None), |(a, b)| (a, Some(b)));
                let mut path = resolve(base, directory, &|path| written.contains(path));
                path.extend(name);
                tasks[at].outputs.push(stored(base, &path));
                if let Some(first) = makers.insert(path, at).filter(|first| *first != at) {
                    let (first, second) = (tasks[first].name.clone(), tasks[at].name.clone());
                    return Err(GraphError::SameOutput { file, first, second });
                }
            }
        }
        Ok(Self(makers))
    }

    /// The task that makes a path, or the nearest directory above the path.
    fn maker(&self, path: &Path) -> Option<usize> {
        path.ancestors().find_map(|path| self.0.get(path).copied())
    }

    /// The inputs that have outputs below them.
    fn below(&self, inputs: &[Vec<PathBuf>]) -> HashMap<&Path, Directory> {
        let all: HashSet<&Path> = inputs.iter().flatten().map(PathBuf::as_path).collect();
        let mut directories: HashMap<&Path, Directory> = HashMap::new();
        for (output, &maker) in &self.0 {
            for path in output.ancestors().skip(1).filter(|path| all.contains(path)) {
                let Directory { writers, sharers } = directories.entry(path).or_default();
                let is_reader = inputs[maker].iter().any(|input| input == path);
                (if is_reader { sharers } else { writers }).entry(maker).or_default().push(output.clone());
            }
        }
        directories
    }
}

/// The tasks with outputs in a directory that is an input.
#[derive(Default)]
struct Directory {
    writers: BTreeMap<usize, Vec<PathBuf>>,
    /// These tasks also have the directory as an input. They work in it side by side, and do not wait for each other.
    sharers: BTreeMap<usize, Vec<PathBuf>>,
}

impl Directory {
    /// The tasks for which a reader of the directory waits, with their outputs there.
    fn before(&self, reader: usize) -> impl Iterator<Item = (&usize, &Vec<PathBuf>)> {
        let sharers = Some(&self.sharers).filter(|sharers| !sharers.contains_key(&reader));
        self.writers.iter().chain(sharers.into_iter().flatten())
    }
}

/// Finds a circle and returns its tasks, the first of them again at the end.
fn circle(makers: &[Vec<usize>]) -> Option<Vec<usize>> {
    let mut followers = vec![Vec::new(); makers.len()];
    let mut waits_for: Vec<usize> = makers.iter().map(Vec::len).collect();
    for (task, makers) in makers.iter().enumerate() {
        makers.iter().for_each(|maker| followers[*maker].push(task));
    }
    let mut free: Vec<usize> = (0..makers.len()).filter(|task| waits_for[*task] == 0).collect();
    while let Some(task) = free.pop() {
        for follower in &followers[task] {
            waits_for[*follower] -= 1;
            if waits_for[*follower] == 0 {
                free.push(*follower);
            }
        }
    }
    // Each task that is left waits for another one that is left, so the way back along them meets itself.
    let mut way = vec![waits_for.iter().position(|count| *count > 0)?];
    loop {
        let task = way[way.len() - 1];
        let next = *makers[task].iter().find(|maker| waits_for[**maker] > 0)?;
        if let Some(first) = way.iter().position(|seen| *seen == next) {
            way.push(next);
            way.drain(..first);
            way.reverse();
            return Some(way);
        }
        way.push(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(text: &str) -> Result<Graph, GraphError> {
        Graph::new(parse(text).unwrap(), Path::new("/study"), |path| path.ends_with("mesh.geo"))
    }

    fn task(name: &str, inputs: &str, outputs: &str) -> String {
        format!("[[task]]\nname = '{name}'\ncommand = ['x']\ninputs = [{inputs}]\noutputs = [{outputs}]\n")
    }

    #[test]
    fn toml_and_json_describe_the_same_graph() {
        let toml = "[[task]]\nname = 'mesh'\ncommand = ['gmsh', 'mesh.geo']\ninputs = ['./mesh.geo']\noutputs = ['a.msh']\n\
                    [[task]]\nname = 'solve'\ncommand = ['./solve', 'a.msh']\ninputs = ['./a.msh']\ncores = 4\nmemory = '2G'\nretries = 1\n";
        let json = r#"{"task": [
            {"name": "mesh", "command": ["gmsh", "mesh.geo"], "inputs": ["./mesh.geo"], "outputs": ["a.msh"]},
            {"name": "solve", "command": ["./solve", "a.msh"], "inputs": ["./a.msh"], "cores": 4, "memory": "2G", "retries": 1}]}"#;
        let (toml, json) = (graph(toml).unwrap(), graph(json).unwrap());
        assert_eq!(format!("{toml:?}"), format!("{json:?}"));
        assert_eq!(toml.makers, [vec![], vec![0]]);
        assert_eq!((toml.tasks[1].cores.get(), toml.tasks[1].memory, toml.tasks[1].retries), (4, 2 << 30, Some(1)));
    }

    #[test]
    fn a_circle_is_named() {
        let text =
            task("a", "'c.out'", "'a.out'") + &task("b", "'a.out'", "'b.out'") + &task("c", "'b.out'", "'c.out'");
        let after = text.clone() + &task("d", "'c.out'", "");
        for text in [text, after] {
            assert_eq!(graph(&text).unwrap_err().to_string(), "these tasks wait for each other: a → b → c → a");
        }
        assert_eq!(graph(&task("a", "'a'", "'a'")).unwrap_err(), GraphError::Circle("a → a".into()));
    }

    #[test]
    fn what_could_not_run_is_refused_with_its_names() {
        let error = |text: &str| graph(text).unwrap_err().to_string();
        assert_eq!(error(&(task("a", "", "") + &task("a", "", ""))), "two tasks have the name 'a'");
        assert_eq!(error(&(task("a", "", "'x'") + &task("b", "", "'./x'"))), "the tasks 'a' and 'b' both make ./x");
        assert_eq!(error(&task("a", "'y'", "")), "task 'a' needs y, which does not exist, and no task makes it");
        assert_eq!(error("[[task]]\nname = 'a'\ncommand = []\n"), "the command of task 'a' is empty");
    }

    #[test]
    fn an_error_of_the_text_has_its_line() {
        let error = |text: &str| parse(text).unwrap_err().to_string();
        let unknown = error("[[task]]\nname = 'a'\ncomand = ['x']\n");
        assert!(unknown.starts_with("line 3: unknown field `comand`, expected one of `name`, `command`"), "{unknown}");
        assert!(error("[[task]]\nname = 'a'\ncommand = ['x']\nmemory = '2X'\n").contains("it looks like 512M, 2G"));
        let one_string = error("[[task]]\nname = 'a'\ncommand = './solve mesh.dat'\n");
        assert!(one_string.starts_with("line 3: the command must be a list, as in"), "{one_string}");
        assert!(error("{\"task\": [{\"nam\": \"a\"}]}").contains("unknown field `nam`"));
    }
}
