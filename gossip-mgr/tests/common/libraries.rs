//! The node manager's shared libraries, for the tests of all its crates.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// `cargo test` leaves each library in a private folder. `cargo build` gathers them, and finds them compiled.
static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let (profile, folder) = if cfg!(debug_assertions) { ("dev", "debug") } else { ("release", "release") };
    let mut cargo = Command::new(env!("CARGO"));
    // With --examples the dependencies have the same features as for the tests.
    cargo.args(["build", "--quiet", "--package", "gossip-*", "--lib", "--examples", "--profile", profile]);
    assert!(cargo.arg("--target-dir").arg(target).current_dir(env!("CARGO_MANIFEST_DIR")).status().unwrap().success());
    target.join(folder)
});

/// The folder of libscr.so and the others.
pub fn libraries() -> &'static Path {
    &FOLDER
}
