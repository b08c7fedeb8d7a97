//! Puts the project's sources into an mk with the feature `sources`, so that it works without a checkout.
//! A developer's build, which has debug assertions, gets an empty file, or a change of any source would build mk anew.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The entries of a checkout that are no sources.
const LEFT_OUT: [&str; 3] = [".git", "out", "target"];

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let of_cargo = |name: &str| PathBuf::from(env::var_os(name).unwrap_or_else(|| panic!("cargo sets {name}")));
    let sources = of_cargo("OUT_DIR").join("sources.tar.gz");
    if env::var_os("CARGO_FEATURE_SOURCES").is_some() && env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_none() {
        pack(of_cargo("CARGO_MANIFEST_DIR").parent().expect("mk is a folder of the project"), &sources);
    } else {
        File::create(&sources).expect("cargo's output folder can be written");
    }
}

fn pack(tree: &Path, sources: &Path) {
    let mut names =
        Vec::from_iter(fs::read_dir(tree).expect("the project can be read").flatten().map(|entry| entry.file_name()));
    names.retain(|name| !LEFT_OUT.iter().any(|other| name == other));
    names.sort();
    for name in &names {
        println!("cargo:rerun-if-changed={}", tree.join(name).display());
    }
    let mut command = Command::new("tar");
    command.args(["--sort=name", "--owner=0", "--group=0", "--mtime=@0", "--exclude=target", "-C"]).arg(tree);
    let status = command.arg("-czf").arg(sources).arg("--").args(names).status().expect("tar can be run");
    assert!(status.success(), "tar could not pack the sources: {status}");
}
