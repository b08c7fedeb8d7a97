//! Random graphs and tables, with failures, signals, kills and edits between their runs. After status 0 the files and
//! the output equal those of one clean run, and no task has run that the events have not affected.
//!
//! `TASKS_SEEDS=100` tries more studies.

use std::collections::BTreeSet;
use std::fs;

use fastrand::Rng;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::{Study, coordinator, end, wait_for, workers};

/// Arguments: number, version, inputs. A graph's task appends to its output, so the rest of an earlier attempt shows.
const PROGRAM: &str = r#"n=$1; echo $n >>calls
[ -e graph ] || : >out$n
echo "task $n, version $2" | tee -a out$n; shift 2
[ -e fail$n ] && exit 1
[ -e crash$n ] && kill -KILL $$
if [ -e hold$n ]; then trap 'exit 0' TERM; mv hold$n held; while :; do sleep 0.05; done; fi
cat /dev/null "$@" | cksum | tee -a out$n
"#;

struct Task {
    number: u32,
    version: u32,
    source: Option<usize>,
    makers: Vec<u32>,
}

struct Model {
    rng: Rng,
    is_graph: bool,
    tasks: Vec<Task>,
    sources: [u32; 2],
    next: u32,
    /// The tasks that may run.
    affected: BTreeSet<u32>,
}

impl Model {
    fn add(&mut self) {
        let makers =
            self.tasks.iter().map(|task| task.number).filter(|_| self.is_graph && self.rng.u8(..3) == 0).collect();
        let source = Some(self.rng.usize(..4)).filter(|source| self.is_graph && *source < 2);
        self.tasks.insert(self.rng.usize(..=self.tasks.len()), Task { number: self.next, version: 0, source, makers });
        self.affected.insert(self.next);
        self.next += 1;
    }

    fn affect(&mut self, is_hit: &dyn Fn(&Task) -> bool) {
        for number in self.tasks.iter().filter(|task| is_hit(task)).map(|task| task.number).collect::<Vec<_>>() {
            self.affected.insert(number);
            self.affect(&|task| task.makers.contains(&number));
        }
    }

    fn edit(&mut self, study: &Study) {
        let at = self.rng.usize(..self.tasks.len());
        let number = self.tasks[at].number;
        let output = study.at(&format!("out{number}"));
        match self.rng.u8(..if self.is_graph { 6 } else { 3 }) {
            0 => return self.add(),
            1 if self.tasks.len() > 2 => {
                self.affect(&|task| task.number == number);
                self.tasks.remove(at);
                self.tasks.iter_mut().for_each(|task| task.makers.retain(|maker| *maker != number));
            }
            // Edits often go back to an earlier version.
            1 | 2 => self.tasks[at].version ^= 1,
            3 => {
                self.sources[at % 2] ^= 1;
                return self.affect(&|task| task.source == Some(at % 2));
            }
            4 if output.exists() => fs::write(output, "edited").unwrap(),
            _ => drop(fs::remove_file(output)),
        }
        self.affect(&|task| task.number == number);
    }

    /// Writes the study, with new spellings of its paths. Returns the arguments of `tasks run`.
    fn write(&mut self, study: &Study) -> Vec<&'static str> {
        fs::write(study.at("program"), PROGRAM).unwrap();
        if !self.is_graph {
            let rows: Vec<String> = self.tasks.iter().map(|task| format!("{},{}", task.number, task.version)).collect();
            fs::write(study.at("table"), format!("n,v\n{}", rows.join("\n"))).unwrap();
            return vec!["--continue", "-j2", "--from", "table", "--", "sh", "program", "{n}", "{v}"];
        }
        for (source, version) in self.sources.iter().enumerate() {
            fs::write(study.at(&format!("source{source}")), version.to_string()).unwrap();
        }
        let prefixes = [String::new(), "./".into(), "bin/../".into(), study.at("").display().to_string()];
        let mut spell = |file: &String| format!("{}{file}", prefixes[self.rng.usize(..4)]);
        let describe = |Task { number, version, source, makers }: &Task| {
            let made = makers.iter().map(|maker| format!("out{maker}"));
            let inputs: Vec<String> = made.chain(source.map(|source| format!("source{source}"))).collect();
            let command = format!("sh program {number} {version} {}", inputs.join(" "));
            json!({
                "name": format!("t{number}"),
                "command": command.split_whitespace().collect::<Vec<_>>(),
                "inputs": inputs.iter().map(&mut spell).collect::<Vec<_>>(),
                "outputs": [spell(&format!("out{number}"))],
            })
        };
        let tasks: Vec<Value> = self.tasks.iter().map(describe).collect();
        fs::write(study.at("graph"), json!({ "task": tasks }).to_string()).unwrap();
        vec!["--continue", "-j2", "--graph", "graph"]
    }

    /// Runs the study while one task has a fault, and returns whether the status was 0.
    fn run(&mut self, study: &Study, fault: &str) -> bool {
        let victim = self.rng.choice(&self.affected).copied().unwrap_or_default();
        let (fault, before) = (format!("{fault}{victim}"), study.read("tasks.jsonl").lines().count());
        fs::write(study.at(&fault), "").unwrap();
        let mut run = study.start(&self.write(study));
        if wait_for("the run", || run.try_wait().unwrap().map(|_| false).or(study.at("held").exists().then_some(true)))
        {
            let (command, coordinator, (outer, inner)) =
                (Pid::from_raw(run.id() as i32), coordinator(&run), workers(&run));
            let (signal, targets) = match self.rng.u8(..5) {
                0 => (Signal::SIGTERM, vec![command]),
                1 => (Signal::SIGTERM, vec![coordinator]),
                2 => (Signal::SIGKILL, inner),
                3 => (Signal::SIGKILL, vec![coordinator]),
                _ => (Signal::SIGKILL, [vec![command, coordinator], outer, inner].concat()),
            };
            // A worker may have ended with its coordinator.
            targets.into_iter().for_each(|target| _ = kill(target, signal));
        }
        let status = end(run);
        if status.is_none() {
            // The next run would end the orphans, too, but their calls would count as calls of that run.
            assert_eq!(end(study.start(&self.write(study))), Some(0), "{}", study.read("log"));
        }
        let calls: BTreeSet<u32> = study.read("calls").lines().map(|call| call.parse().unwrap()).collect();
        assert!(calls.is_subset(&self.affected), "{calls:?} ran, and {:?} were affected", self.affected);
        let results = study.read("tasks.jsonl");
        for line in
            results.lines().skip(before).flat_map(serde_json::from_str::<Value>).filter(|line| line["exit"] == 0)
        {
            let number = line["command"][2].as_str().unwrap().parse().unwrap();
            assert!(self.affected.remove(&number), "task {number} has succeeded twice");
        }
        for file in [&fault, "held", "calls"] {
            let _ = fs::remove_file(study.at(file));
        }
        status.unwrap_or(0) == 0
    }

    fn compare_with_a_clean_run(&mut self, study: &Study) {
        let clean = Study::new();
        assert_eq!(end(clean.start(&self.write(&clean))), Some(0), "{}", clean.read("log"));
        let results = |study: &Study| {
            let output = study.tasks(&["output"]);
            assert_eq!(output.status, Some(0), "{}", output.errors);
            (
                output.output,
                self.tasks.iter().map(|task| study.read(&format!("out{}", task.number))).collect::<Vec<_>>(),
            )
        };
        assert_eq!(results(study), results(&clean));
        assert!(!study.is_busy());
        self.affected.clear();
    }
}

#[test]
fn status_0_means_the_results_of_a_clean_run() {
    for seed in 0..std::env::var("TASKS_SEEDS").map_or(6, |seeds| seeds.parse().unwrap()) {
        let (study, rng, affected) = (Study::new(), Rng::with_seed(seed), BTreeSet::new());
        let mut model = Model { rng, is_graph: seed % 3 != 2, tasks: Vec::new(), sources: [0; 2], next: 0, affected };
        (0..6).for_each(|_| model.add());
        for round in 0..7 {
            let fault =
                if round == 6 { "none" } else { ["none", "fail", "crash", "hold", "hold"][model.rng.usize(..5)] };
            println!("seed {seed}, round {round}, fault {fault}");
            if model.run(&study, fault) {
                model.compare_with_a_clean_run(&study);
            } else {
                assert_ne!(fault, "none", "{}", study.read("log"));
            }
            (0..model.rng.u8(1..3)).for_each(|_| model.edit(&study));
        }
    }
}
