use std::fs;
use std::path::Path;

use super::history::{History, Latest};
use super::line::{End, FORMAT, Line, Listing, Outcome, Part, Start, VERSION};
use super::{Bytes, ResultsFile};
use crate::digest::{Checksum, Digest};

/// The successful end of a task whose command is one letter. `before` is the output in its parts.
fn end(task: u32, command: &str, attempt: u32, before: &str) -> Line {
    let mut checksum = Checksum::default();
    checksum.add(format!("{before}end").as_bytes(), b"");
    Line::End(Box::new(End {
        task: task.to_string(),
        attempt,
        command: vec![command.into()],
        node: "n1".into(),
        outcome: Outcome::Exit(0),
        again: false,
        stopped: false,
        seconds: 1.5,
        ended: 2.5,
        checksum: Some(checksum.digest()),
        named: Vec::new(),
        files: None,
        output: Bytes("end".into()),
        errors: Bytes::default(),
    }))
}

/// Adds a start with a task for each letter of `commands`, and returns the letters of the tasks that have succeeded.
fn write(path: &Path, commands: &str, lines: &[Line]) -> String {
    let length = History::read(path, None).map_or(0, |history| history.length);
    let listing =
        Some(Listing { commands: commands.bytes().map(|letter| Digest::of([[letter]])).collect(), graph: Vec::new() });
    let mut file = ResultsFile::open(path).unwrap();
    file.begin(length, Start { format: FORMAT.into(), version: VERSION, listing, ..Start::default() }).unwrap();
    lines.iter().for_each(|line| file.add(line));
    file.finish().unwrap();
    let tasks = History::read(path, None).unwrap().tasks;
    commands
        .chars()
        .zip(tasks)
        .map(|(letter, task)| if task.latest == Latest::Succeeded { letter } else { '-' })
        .collect()
}

#[test]
fn a_result_follows_its_command_until_another_task_has_run_in_its_place() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    assert_eq!(write(path, "abc", &[end(1, "a", 1, ""), end(3, "c", 1, "")]), "a-c");
    assert_eq!(write(path, "xccba", &[]), "-c--a");
    assert_eq!(write(path, "b", &[end(1, "b", 1, "")]), "b");
    assert_eq!(write(path, "abc", &[]), "abc");
    assert_eq!(write(path, "aBc", &[end(2, "B", 1, "")]), "aBc");
    assert_eq!(write(path, "abc", &[]), "a-c");
    assert_eq!(write(path, "abc", &[Line::Revoked { revoked: "3".into() }]), "a--");
}

#[test]
fn a_file_that_was_torn_anywhere_loses_no_earlier_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    write(path, "abc", &[end(1, "a", 1, "")]);
    let before = fs::read(path).unwrap();
    write(path, "abc", &[end(2, "b", 1, "")]);
    let whole = fs::read(path).unwrap();
    for length in before.len()..=whole.len() {
        fs::write(path, [&whole[..length], &vec![0; length % 2 * 7]].concat()).unwrap();
        let expected = if length == whole.len() { "abc" } else { "a-c" };
        assert_eq!(write(path, "abc", &[end(3, "c", 1, "")]), expected, "at {length}");
        let lines = fs::read_to_string(path).unwrap();
        assert!(lines.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()), "{lines}");
    }
}

#[test]
fn only_one_run_writes_a_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    write(path, "a", &[]);
    let results = ResultsFile::open(path).unwrap();
    assert_eq!(ResultsFile::open(path).err().unwrap().to_string(), "another `gossip-mgr tasks run` is writing it");
    assert!(History::read(path, None).unwrap().is_running());
    drop(results);
    assert!(!History::read(path, None).unwrap().is_running());
}

#[test]
fn long_output_comes_back_whole_from_the_attempt_that_counts() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let part =
        |attempt, text: &str| Part { task: "1".into(), attempt, output: Bytes(text.into()), errors: Bytes::default() };
    let preview = |text| Line::Preview { preview: part(2, text) };
    let lines = [
        Line::Part(part(1, "lost ")),
        preview("th"),
        Line::Part(part(2, "the ")),
        preview("e"),
        end(1, "a", 2, "the "),
    ];
    assert_eq!(write(file.path(), "a", &lines), "a");
    let history = History::read(file.path(), None).unwrap();
    let mut text = Vec::new();
    let take = |output: &[u8], _: &[u8]| {
        text.extend(output);
        Ok(())
    };
    history.output(&history.tasks[0], take).unwrap();
    assert_eq!(String::from_utf8(text).unwrap(), "the end");
    assert_eq!(write(file.path(), "a", &[end(1, "a", 3, "a missing part")]), "-");
}
