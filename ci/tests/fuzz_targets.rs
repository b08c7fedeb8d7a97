//! The targets for coverage-guided fuzzing (docs/acceptance.md) are a workspace of their own. No other
//! build compiles them, so this test does.

use std::path::Path;
use std::process::Command;

#[test]
fn the_fuzz_targets_compile() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../microkernel/fuzz");
    let results = Path::new(env!("CARGO_TARGET_TMPDIR")).join("fuzz");
    let mut cargo = Command::new("cargo");
    cargo.args(["check", "--quiet", "--locked", "--target-dir"]).arg(results).current_dir(folder);
    // A check links nothing, so libFuzzer's C++ need not be compiled.
    cargo.env("CUSTOM_LIBFUZZER_PATH", "/nonexistent/libfuzzer.a");
    assert!(cargo.status().expect("cargo starts").success(), "see above");
}
