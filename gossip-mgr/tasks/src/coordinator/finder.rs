//! Finds the paths in a task's command that may be [its files](crate::named).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use crate::named::{Candidates, find_program, stored};
use crate::plan::Plan;
use crate::schedule::TaskId;

/// The files below these directories have no lasting content.
const VOLATILE: [&str; 3] = ["/proc", "/sys", "/dev"];

/// The words of a text, as a shell or an option might divide it, without the files behind `>>`: these collect the lines
/// of many tasks.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split(">>").enumerate().flat_map(|(at, piece)| {
        let words = piece.split(|c: char| c.is_whitespace() || "=,;:|&<>()`'\"@".contains(c));
        words.filter(|word| !word.is_empty()).skip(usize::from(at > 0))
    });
    // A path may have `=` or `,` in it, too.
    let whole = text.split(">>").enumerate().flat_map(|(at, piece)| {
        let words = piece.split(|c: char| c.is_whitespace() || ";|&<>()`'\"".contains(c));
        words.filter(|word| !word.is_empty()).skip(usize::from(at > 0))
    });
    let with_values = whole.flat_map(|word| [Some(word), word.split_once('=').map(|(_, value)| value)]).flatten();
    pieces.chain(with_values).chain([text]).chain(text.split_once('=').map(|(_, value)| value))
}

/// Finds the candidates of a run's tasks.
pub struct Finder {
    directory: PathBuf,
    /// The files with stamps of their own, the results file, and the files that the user does not want compared.
    excluded: HashSet<PathBuf>,
    /// Values that several tasks have.
    common: HashSet<String>,
    /// Where `PATH` leads for the words that were looked up.
    programs: HashMap<String, Option<String>>,
}

impl Finder {
    /// A finder for the tasks of a plan that run in `directory`.
    pub fn new<'a>(plan: &'a Plan, directory: PathBuf, excluded: impl Iterator<Item = &'a String>) -> Self {
        let declared = plan.ids().flat_map(|task| plan.outputs(task));
        let excluded = excluded.chain(declared).filter_map(|path| stored(Path::new(path), &directory));
        let mut seen = HashSet::new();
        let common =
            plan.ids().flat_map(|task| BTreeSet::from_iter(plan.values(task))).filter(|value| !seen.insert(*value));
        let (excluded, common) = (excluded.map(PathBuf::from).collect(), common.map(String::from).collect());
        Self { directory, excluded, common, programs: HashMap::new() }
    }

    fn path(&self, word: &str, inputs: &[String]) -> Option<String> {
        let path = stored(Path::new(word), &self.directory)?;
        let is_excluded =
            |above: &Path| self.excluded.contains(above) || inputs.iter().any(|input| Path::new(input) == above);
        let is_volatile =
            VOLATILE.iter().any(|top| Path::new(&path).starts_with(top)) && !path.starts_with("/dev/shm/");
        (!is_volatile && !Path::new(&path).ancestors().any(is_excluded)).then_some(path)
    }

    /// The candidates of a task in the study's directory, and those elsewhere.
    pub fn candidates(&mut self, plan: &Plan, task: TaskId, command: &[String]) -> (Candidates, Candidates) {
        let (inputs, values) = (plan.inputs(task), plan.values(task));
        let words = command.iter().flat_map(|word| parts(word)).chain(values.iter().copied());
        let mut paths: BTreeMap<_, _> = words.filter_map(|word| Some((self.path(word, inputs)?, None))).collect();
        // Any fixed word may be a program, as in `mpirun -n 2 solver`.
        let fixed = plan.fixed_texts(task);
        let fixed = fixed.iter().flat_map(|text| parts(text)).filter(|word| !word.contains(['/', ' ']));
        for word in fixed.chain(command.first().map(String::as_str)) {
            if !self.programs.contains_key(word) {
                self.programs.insert(word.into(), find_program(word, &self.directory));
            }
            let path = self.programs[word].as_ref().and_then(|path| self.path(path, inputs));
            paths.extend(path.map(|path| (path, Some(word.into()))));
        }
        let is_inside = |path: &String| Path::new(path).is_relative();
        let own = values
            .into_iter()
            .filter(|value| !self.common.contains(*value))
            .filter_map(|value| self.path(value, inputs));
        let own = own.filter(|path| is_inside(path) && !Path::new(path).starts_with("..")).collect();
        let (inside, elsewhere) = paths.into_iter().partition(|(path, _)| is_inside(path));
        (Candidates { paths: inside, own }, Candidates { paths: elsewhere, own: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_found_in_an_option_and_in_a_script_but_not_behind_an_append() {
        let has = |text: &str, path: &str| parts(text).any(|part| part == path);
        assert!(has("my input", "my input") && has("--in=my input", "my input") && has("@list", "list"));
        let script = "./T=300/solver --mesh=a,b/m <'in.txt'|tee out >> all.log 2>>errors";
        assert!(["./T=300/solver", "a,b/m", "in.txt", "tee", "out"].iter().all(|path| has(script, path)));
        assert!(!has(script, "all.log") && !has(script, "errors"));
    }
}
