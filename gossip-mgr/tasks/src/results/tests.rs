use std::fs;
use std::path::Path;

use super::earlier::{self, Past};
use super::history::History;
use super::line::{End, Line, Outcome, Part};
use super::{Bytes, ResultsFile};
use crate::graph::Graph;
use crate::parameters::{Parameters, Source};
use crate::plan::Plan;
use crate::template::Template;

/// Tasks `./x 0`, `./x 1` and so on, unless `program` is another.
fn plan(program: &str, tasks: u32) -> Plan {
    let command = Template::parse(&[program.into(), "{}".into()]).unwrap();
    let values: Vec<String> = (0..tasks).map(|value| value.to_string()).collect();
    Plan::of_parameters(program.into(), Parameters::read(&command, &Source::Values(&values)).unwrap())
}

fn end(plan: &Plan, task: &str, attempt: u32, outcome: Outcome) -> Line {
    Line::End(Box::new(End {
        task: task.into(),
        attempt,
        command: plan.command(plan.find(task).unwrap()),
        node: "n1".into(),
        outcome,
        again: false,
        seconds: 1.5,
        ended: 2.5,
        output: Bytes(format!("end of {task}\n").into()),
        errors: Bytes::default(),
    }))
}

fn done(plan: &Plan, task: &str, attempt: u32) -> Line {
    end(plan, task, attempt, Outcome::Exit(0))
}

fn write(path: &Path, plan: &Plan, lines: &[Line]) -> Vec<Past> {
    let (mut file, past) = ResultsFile::open(path, plan).unwrap();
    lines.iter().for_each(|line| file.add(line));
    file.finish().unwrap();
    past
}

const DONE: Past = Past { attempts: 1, is_done: true, ..NEW };
const NEW: Past = Past { attempts: 0, is_done: false, retried: 0, has_failed: false };

#[test]
fn a_second_start_knows_what_is_done_and_failed() {
    let dir = tempfile::tempdir().unwrap();
    let (path, plan) = (dir.path().join("r"), plan("./x", 3));
    assert_eq!(write(&path, &plan, &[done(&plan, "2", 1), end(&plan, "1", 1, Outcome::Signal(9))]), [NEW; 3]);
    assert_eq!(write(&path, &plan, &[done(&plan, "1", 2)]), [Past { attempts: 1, ..NEW }, DONE, NEW]);
    assert_eq!(write(&path, &plan, &[]), [Past { attempts: 2, ..DONE }, DONE, NEW]);
}

#[test]
fn a_file_that_was_torn_anywhere_loses_no_earlier_line() {
    let dir = tempfile::tempdir().unwrap();
    let (path, plan) = (dir.path().join("r"), plan("./x", 3));
    write(&path, &plan, &[done(&plan, "1", 1)]);
    let before = fs::read(&path).unwrap();
    write(&path, &plan, &[done(&plan, "2", 1)]);
    let whole = fs::read(&path).unwrap();
    for length in before.len()..=whole.len() {
        for zeros in [0, 7] {
            fs::write(&path, [&whole[..length], &vec![0; zeros]].concat()).unwrap();
            let past = write(&path, &plan, &[done(&plan, "3", 1)]);
            assert_eq!((past[0], past[1].is_done), (DONE, length == whole.len()), "at {length}");
            let lines = fs::read_to_string(&path).unwrap();
            assert!(lines.lines().all(|line| serde_json::from_str::<Line>(line).is_ok()), "at {length}: {lines}");
        }
    }
}

#[test]
fn the_file_of_another_run_is_refused_and_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("r");
    let refused = |plan: &Plan, expected: &str| {
        let before = fs::read(&path).unwrap();
        let error = format!("{:#}", ResultsFile::open(&path, plan).err().unwrap());
        assert!(error.ends_with(expected), "{error}");
        assert_eq!(fs::read(&path).unwrap(), before);
    };
    let first = plan("./x", 3);
    write(&path, &first, &[done(&first, "3", 1)]);
    let what_to_do = ". Name another file with --results, or remove this one";
    refused(
        &plan("./y", 3),
        &format!("it has the results of another run: task 3 was `./x 2`, here it is `./y 2`{what_to_do}"),
    );
    refused(&plan("./x", 2), &format!("task 3 was `./x 2`, here there is no such task{what_to_do}"));
    // More tasks at the end change nothing.
    assert_eq!(write(&path, &plan("./x", 4), &[]), [NEW, NEW, DONE, NEW]);
    fs::write(&path, "my notes\n").unwrap();
    refused(&first, "it is no results file of `gossip-mgr tasks`");
    fs::write(&path, "{\"format\":\"gossip-mgr tasks\",\"version\":2,\"run\":\"\",\"tasks\":1,\"started\":0}\n")
        .unwrap();
    refused(&first, "a later release of gossip-mgr has written it");
}

#[test]
fn only_one_run_writes_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let (path, plan) = (dir.path().join("r"), plan("./x", 1));
    let (file, _) = ResultsFile::open(&path, &plan).unwrap();
    let error = format!("{:#}", ResultsFile::open(&path, &plan).err().unwrap());
    assert!(error.ends_with("another `gossip-mgr tasks run` is writing it"), "{error}");
    assert!(History::read(&path).unwrap().is_running());
    file.finish().unwrap();
    assert!(!History::read(&path).unwrap().is_running());
}

#[test]
fn long_output_comes_back_whole_from_the_attempt_that_counts() {
    let dir = tempfile::tempdir().unwrap();
    let (path, plan) = (dir.path().join("r"), plan("./x", 12));
    let part = |attempt, text: &str| {
        let (output, errors) = (Bytes(text.into()), Bytes::default());
        Line::Part(Part { task: "11".into(), attempt, output, errors })
    };
    let lines = [part(1, "lost "), done(&plan, "2", 1), part(2, "first, "), part(2, "then the "), done(&plan, "11", 2)];
    write(&path, &plan, &lines);
    let history = History::read(&path).unwrap();
    assert_eq!(history.done_tasks(), ["2", "11"]);
    let mut text = Vec::new();
    let take = |output: &[u8], _: &[u8]| {
        text.extend(output);
        Ok(())
    };
    history.output("11", take).unwrap();
    assert_eq!(String::from_utf8(text).unwrap(), "first, then the end of 11\n");
    assert!(history.output("3", |_, _| Ok(())).is_err());
}

#[test]
fn outputs_that_are_gone_are_made_again_only_if_somebody_needs_them() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("graph");
    let task = |name: &str, input: &str| {
        format!("[[task]]\nname = '{name}'\ncommand = ['x']\ninputs = [{input}]\noutputs = ['/none/{name}']\n")
    };
    fs::write(&file, task("a", "") + &task("b", "'/none/a'") + &task("c", "'/none/b'")).unwrap();
    let plan = Plan::of_graph("graph".into(), Graph::read(&file).unwrap());
    let left = |done: [bool; 3], gone: &[&str]| {
        let mut past = done.map(|is_done| Past { is_done, ..DONE });
        earlier::forget_lost_outputs(&plan, &mut past, |path| !gone.iter().any(|name| path.ends_with(name)));
        past.map(|past| past.is_done)
    };
    assert_eq!(left([true; 3], &["a", "b"]), [true; 3]);
    assert_eq!(left([true; 3], &["a", "b", "c"]), [false; 3]);
    assert_eq!(left([true, true, false], &["a"]), [true, true, false]);
    assert_eq!(left([true, true, false], &["a", "b"]), [false; 3]);
}
