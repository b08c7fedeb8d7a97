//! Any bytes but NUL, from every source and at every kind of place, arrive unchanged or are refused.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;

use fastrand::Rng;

use super::{BINARY, Study, mortal};

const SYNTAX: [&str; 22] = [
    "'", "\"", "\\", " ", "\n", "*", "$HOME", "$(>X)", "`>X`", ";>X;", "{}", "{1}", "#", "~", "é", "-n", "END", ")",
    "!", ",", "2", "a",
];

/// Each script prints `<VALUE>` and a line end, and takes every value.
const SCRIPTS: [&str; 9] = [
    r"printf '<%s>\n' {}",
    r#"printf '%s\n' "<{1}>""#,
    r"printf '%s\n' '<{}>'",
    r#"v={}; printf '<%s>\n' "${v}""#,
    r#"printf '%s\n' "$(printf '<%s>' {})""#,
    r#"v=`printf '<%s>' "{}"`; printf '%s\n' "$v""#,
    "# it's a comment\n: $((1 << (2))) \\'; printf '<%s>\\n' $unset{}>&1",
    "cat <<END\n<{}>\nEND",
    ": <<-'END'\n\"\n\tEND\nprintf '<%s>\\n' {}",
];

/// Each command prints the same, but refuses some values.
const STRICT: [&[&str]; 4] = [
    &["sh", "-c", "cat <<'END'\n<{}>\nEND"],
    &["sh", "-c", r#"eval "echo '<{}>'""#],
    &["sh", "-c", r#"sh -c 'echo "<{}>"'"#],
    &["awk", r#"BEGIN {{ print "<{}>" }}"#],
];

fn value(rng: &mut Rng, highest: u8) -> Vec<u8> {
    let length = rng.usize(..5);
    let part = |_| if rng.bool() { vec![rng.u8(1..=highest)] } else { SYNTAX[rng.usize(..SYNTAX.len())].into() };
    (0..length).flat_map(part).collect()
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Each,
    Lines,
    Table,
}

/// Returns whether the values have arrived, and false if they were refused.
fn arrive(source: Source, values: &[Vec<u8>], words: &[&str]) -> bool {
    let study = Study::new();
    let mut command = study.prepare(mortal(BINARY));
    command.args(["tasks", "run"]);
    let mut input = Vec::new();
    if let Source::Table = source {
        command.args(["--from", "input"]);
        input.extend(b"n,v\n");
    }
    for value in values {
        let quoted = value.split(|byte| *byte == b'"').collect::<Vec<_>>().join(&b"\"\""[..]);
        match source {
            Source::Each => _ = command.arg(OsStr::from_bytes(&[b"--each=", &value[..]].concat())),
            Source::Lines => input.extend([value, &b"\r\n"[..]].concat()),
            Source::Table => input.extend([b"1,\"", &quoted[..], b"\"\n"].concat()),
        }
    }
    fs::write(study.at("input"), input).unwrap();
    let run = command.arg("--").args(words).stdin(fs::File::open(study.at("input")).unwrap()).output().unwrap();
    assert!(!study.at("X").exists(), "{words:?} {values:?}");
    if run.status.code() == Some(2) && !study.at("tasks.jsonl").exists() {
        return false;
    }
    let expected: Vec<u8> = values.iter().flat_map(|value| [b"<", &value[..], b">\n"].concat()).collect();
    assert_eq!(Ok(study.tasks(&["output"]).output), String::from_utf8(expected), "{source:?} {words:?} {run:?}");
    true
}

#[test]
fn text_arrives_unchanged_in_arguments_and_in_scripts() {
    let mut rng = Rng::with_seed(1);
    let mut commands = vec![vec!["printf", "%s\n", "<{}>"], vec!["sh", "-c", r#"printf '<%s>\n' "$1""#, "sh", "{}"]];
    for script in SCRIPTS {
        commands.extend([vec!["sh", "-c", script], vec!["env", "bash", "-eo", "pipefail", "-c", script]]);
    }
    for words in commands {
        // Brackets before a substitution are refused.
        let values: Vec<_> = (0..30).map(|_| value(&mut rng, 127)).filter(|value| !value.contains(&b'[')).collect();
        assert!(arrive(Source::Each, &values, &words), "{words:?}");
    }
}

#[test]
fn any_bytes_arrive_unchanged_or_are_refused() {
    let mut rng = Rng::with_seed(2);
    let mut answers = Vec::new();
    for _ in 0..16 {
        answers.extend(STRICT.map(|words| arrive(Source::Each, &[value(&mut rng, 255)], words)));
        let mut line = [value(&mut rng, 160), "x".into(), value(&mut rng, 160)].concat();
        line.retain(|byte| *byte != b'\n');
        answers.push(arrive(Source::Lines, &[line], &["sh", "-c", SCRIPTS[0]]));
        // Blanks around a cell are no part of the value.
        let cell = ["x".into(), value(&mut rng, 160), "x".into()].concat();
        answers.push(arrive(Source::Table, &[cell], &["sh", "-c", &SCRIPTS[0].replace("{}", "{v}")]));
    }
    assert!(
        [true, false].iter().all(|kind| answers.iter().filter(|answer| *answer == kind).count() > 20),
        "{answers:?}"
    );
}
