//! The interfaces for Rust, C with MPI, and Python, with their wrong calls.

#[path = "../../../tests/common/libraries.rs"]
mod libraries;

use std::path::Path;
use std::process::Command;

use gossip_pool::{Error, Phase, Pool};
use libraries::libraries;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// Runs a command for at most two minutes, and returns what it has printed.
fn output(folder: &Path, words: &[&str]) -> String {
    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", "120"]).args(words).current_dir(folder);
    command.env("LD_LIBRARY_PATH", libraries()).env("LIBRARY_PATH", libraries()).env("PYTHONPATH", folder);
    command.env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn an_mpi_program_has_a_task_phase_and_survives_rank_0_in_it() {
    let folder = tempfile::tempdir().unwrap();
    let (include, source) = (format!("-I{CRATE}/include"), format!("{CRATE}/tests/interface.c"));
    output(folder.path(), &["mpicc", "-Wall", "-Wextra", "-Werror", &include, &source, "-lgossip_pool"]);
    let mpirun = ["mpirun", "--oversubscribe", "-n", "3"];
    assert_eq!(output(folder.path(), &[&mpirun[..], &["./a.out"]].concat()), "5050\n");
    assert_eq!(output(folder.path(), &[&mpirun[..], &["--enable-recovery", "./a.out", "die"]].concat()), "5050\n");
}

#[test]
fn the_python_package_passes_its_tests() {
    let folder = tempfile::tempdir().unwrap();
    output(folder.path(), &["cp", "-rL", &format!("{CRATE}/python/gossip_pool"), "."]);
    std::os::unix::fs::symlink(libraries().join("libgossip_pool.so"), folder.path().join("gossip_pool/_native.so"))
        .unwrap();
    output(folder.path(), &["/usr/bin/python3", &format!("{CRATE}/tests/interface.py")]);
}

#[test]
fn the_wheel_has_the_version_of_the_library() {
    assert!(include_str!("../python/pyproject.toml").contains(concat!("version = \"", env!("CARGO_PKG_VERSION"), '"')));
}

#[test]
fn a_handle_of_another_phase_is_refused() {
    let (mut first, mut second) = (Phase::new(), Phase::new());
    let [in_first, in_second] = [&mut first, &mut second].map(|it| it.function("f", |(), _: Vec<()>, _| Ok(())));
    let task = first.spawn(in_first, &(), &[]);
    second.spawn(in_second, &(), &[]);
    second.spawn(in_second, &(), &[task]);
    let error = Pool::open().unwrap().run(&mut second).unwrap_err().to_string();
    assert_eq!(error, "the phase cannot run: task 1 has an input that is not an earlier task of its phase");
}

#[test]
fn terms_beyond_the_end_of_an_array_fail_their_task_and_reach_no_other_array() {
    let mut phase = Phase::new();
    let arrays = [phase.array(3), phase.array(3)];
    let add = phase.function("add", move |first: usize, _: Vec<()>, sums| {
        sums.add(arrays[0], first, &[1.0, 2.0]);
        Ok(())
    });
    phase.spawn(add, &1, &[]);
    phase.spawn(add, &2, &[]);
    let Err(Error::Failed(message)) = Pool::open().unwrap().run(&mut phase) else { panic!("no task has failed") };
    assert!(message.ends_with("task 1 (add): the task adds 2 terms from element 2 on, and the array has 3 elements"));
    assert_eq!(arrays.map(|array| phase.sums(array).unwrap()), [[0.0, 1.0, 2.0], [0.0; 3]]);
}
