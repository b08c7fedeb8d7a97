//! A verb or an option of an earlier release is refused, and the refusal names its successor.

use std::process::Command;

#[test]
fn a_removed_verb_names_its_successor_and_does_not_run() {
    for (line, tip) in [
        ("run --quick", "'run' is gone: use mk fwq --meter"),
        ("--no-install bench cores", "use mk bench boot"),
        ("bench --boots 3", "use mk bench boot --seeds"),
        ("bench apps --repeat=3", "use --seeds"),
        ("cluster cores", "unrecognized subcommand 'cores'\n\nUsage"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_mk")).args(line.split(' ')).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(tip), "{line}: {said}");
    }
}
