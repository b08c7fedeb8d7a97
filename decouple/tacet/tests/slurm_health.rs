//! decouple/slurm/slurm-health, beside stand-ins for `tacet` and `scontrol`.

use std::process::Command;

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../slurm/slurm-health");
const OURS: &str = "tacet health: it is $(broken) *";

/// An empty state stands for a controller that does not answer.
const SCRIPT: &str = r#"
mkdir -p bin lib/decouple && cp "$0" lib/decouple/
printf '%s\n' '#!/bin/sh' '[ $HEALTHY = true ] && echo healthy || ! echo "sick: it is \$(broken) *"' >bin/tacet
cat >bin/scontrol <<'END'
#!/bin/sh
[ -n "$STATE" ] || { echo 'Unable to contact slurm controller' >&2; exit 1; }
[ "$1" = show ] || { shift 2; echo "$*" >>updates; exit; }
printf 'NodeName=%s\n   State=%s ThreadsPerCore=1\n' "$3" "$STATE"
[ -z "$REASON" ] || printf '   Reason=%s [root@2027-01-04T10:00:00]\n' "$REASON"
END
chmod +x bin/* && touch updates
lib/decouple/slurm-health >/dev/null
status=$?
cat updates
exit $status
"#;

/// Returns the changes of the node, and the messages.
fn run(is_healthy: bool, state: &str, reason: &str, context: &str) -> [String; 2] {
    let (directory, mut command) = (tempfile::tempdir().unwrap(), Command::new("/bin/sh"));
    command.args(["-c", SCRIPT, PROGRAM]).current_dir(&directory).env_clear().env("HEALTHY", is_healthy.to_string());
    command.envs([("STATE", state), ("REASON", reason), ("SLURMD_NODENAME", "n7"), ("SLURM_SCRIPT_CONTEXT", context)]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some((!is_healthy).into()));
    [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap().trim().to_owned())
}

fn changes(is_healthy: bool, state: &str, reason: &str) -> String {
    let [changes, messages] = run(is_healthy, state, reason, "");
    assert_eq!(messages, "");
    changes
}

#[test]
fn a_sick_node_drains_once_and_resumes_when_it_is_well() {
    assert_eq!(changes(false, "MIXED", ""), format!("State=DRAIN Reason={OURS}"));
    assert_eq!(changes(false, "IDLE+DRAIN", OURS), "");
    assert_eq!(changes(false, "IDLE+DRAIN", "tacet health: an earlier one"), format!("State=DRAIN Reason={OURS}"));
    assert_eq!(changes(true, "IDLE+DRAIN", OURS), "State=UNDRAIN");
    assert_eq!(changes(true, "IDLE", ""), "");
}

#[test]
fn the_drain_of_an_administrator_is_never_changed() {
    for (state, reason) in [("IDLE+DRAIN", "tacet: upgrade"), ("DOWN+DRAIN+NOT_RESPONDING", "fan"), ("IDLE+FAIL", "x")]
    {
        assert_eq!([changes(false, state, reason), changes(true, state, reason)], ["", ""]);
    }
}

#[test]
fn a_node_that_was_down_gets_its_reason_back() {
    let both = format!("{OURS}; it was down: fan [2]");
    assert_eq!(changes(false, "DOWN", "fan [2]"), format!("State=DRAIN Reason={both}"));
    assert_eq!(changes(true, "DOWN+DRAIN", &both), "State=UNDRAIN\nState=DOWN Reason=fan [2]");
    // ReturnToService has ended the state DOWN meanwhile.
    assert_eq!(changes(true, "IDLE+DRAIN", &both), "State=UNDRAIN");
}

#[test]
fn a_controller_that_does_not_answer_gets_one_line_and_a_sick_prolog_still_fails() {
    let [_, message] = run(false, "", "", "prolog_slurmd");
    assert!(message.starts_with("slurm-health: n7 is sick: it is") && message.ends_with("slurm controller"));
    assert_eq!(message.lines().count(), 1);
    assert_eq!(run(true, "", "", "prolog_slurmd"), ["", ""]);
}
