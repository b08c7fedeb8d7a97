//! mk at the start of a pipeline whose reader has ended.

use std::process::Command;

#[test]
fn mk_ends_without_a_panic() {
    let cache = tempfile::tempdir().unwrap();
    std::fs::create_dir(cache.path().join("locks")).unwrap();
    std::fs::write(cache.path().join("result"), "").unwrap();
    // A child of another test holds the reading end between its fork and its exec. The shell waits until a write fails.
    let line = r#"while (echo) 2>/dev/null; do sleep 0.1; done; exec "$0" clean"#;
    let (_, writer) = std::io::pipe().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", line, env!("CARGO_BIN_EXE_mk")]).stdout(writer);
    command.env("TACET_CACHE", cache.path()).env("TACET_TREE", concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let output = command.output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stderr)), (Some(141), "".into()));
}
