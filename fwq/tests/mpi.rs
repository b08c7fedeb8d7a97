//! `mpi-fwq` under the installed Open MPI, two ranks.
#![cfg(feature = "mpi")]

use std::path::Path;
use std::process::{Command, Output};

use fwq::record::Recording;

fn mpirun(dir: &Path, args: &[&str]) -> Output {
    Command::new("mpirun")
        .args(["-n", "2", "--oversubscribe", "--bind-to", "none", env!("CARGO_BIN_EXE_mpi-fwq")])
        .args(args)
        .env("OMPI_ALLOW_RUN_AS_ROOT", "1")
        .env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1")
        // Open MPI's session folder: two mpiruns that start at once would fail with a shared one.
        .env("TMPDIR", dir)
        .current_dir(dir)
        .output()
        .expect("mpirun (package openmpi-bin)")
}

#[test]
fn two_ranks_measure_in_both_modes() {
    for mode in ["step", "start"] {
        let dir = tempfile::tempdir().unwrap();
        let out = mpirun(
            dir.path(),
            &["--mode", mode, "--samples", "30", "--work", "8", "--warmup", "5", "--json", "r.json"],
        );
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        let r = Recording::read(&dir.path().join("r.json")).unwrap();
        assert_eq!((r.ranks.len(), r.samples), (2, 30));
        assert!(r.mpi.unwrap().contains("Open MPI"));
        assert_ne!(r.ranks[0].placement.pid, r.ranks[1].placement.pid);
        assert_eq!(r.step_cost.is_some(), mode == "step");
        for rank in &r.ranks {
            let name = format!("mpi-fwq_{}_times.dat", rank.rank);
            let times = std::fs::read_to_string(dir.path().join(name)).unwrap();
            assert!(times.lines().map(|l| l.parse::<u64>().unwrap()).eq(rank.ticks.iter().copied()));
        }
    }
}

#[test]
fn next_begins_a_measurement_with_its_own_options() {
    let dir = tempfile::tempdir().unwrap();
    let words = "--mode step -n 5 -w 8 --json 1.json --next --mode start -n 7 -w 8 --json 2.json";
    let out = mpirun(dir.path(), &words.split(' ').collect::<Vec<_>>());
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    let [first, second] = ["1.json", "2.json"].map(|name| Recording::read(&dir.path().join(name)).unwrap());
    assert_eq!((first.samples, second.samples, second.step_cost.is_some()), (5, 7, false));
    assert_eq!(first.ranks[1].placement.pid, second.ranks[1].placement.pid);
}

#[test]
fn a_library_that_does_not_know_the_launcher_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mpi-fwq"));
    let out = command.env("PMI_SIZE", "2").env("TMPDIR", dir.path()).current_dir(dir.path()).output().unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&out.stderr).contains("has started 2 ranks"), "{out:?}");
}

#[test]
fn each_thread_of_a_rank_has_quanta_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let few = ["--mode", "start", "--samples", "5", "--work", "8", "--warmup", "1", "--json", "r.json"];
    let out = mpirun(dir.path(), &[&few[..], &["--threads", "2"]].concat());
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    let ranks = Recording::read(&dir.path().join("r.json")).unwrap().ranks;
    let (pids, tids): (Vec<_>, Vec<_>) = ranks.iter().map(|rank| (rank.placement.pid, rank.placement.tid)).unzip();
    assert_eq!((pids.len(), pids[0], pids[2]), (4, pids[1], pids[3]));
    assert!(pids[0] != pids[2] && tids[0] != tids[1] && tids[2] != tids[3], "{tids:?}");
}

#[test]
fn there_are_more_ranks_than_the_meter_tells_apart() {
    let dir = tempfile::tempdir().unwrap();
    let out = mpirun(dir.path(), &Vec::from_iter("--mode start --threads 129 -n 2 --warmup 1 -w 3".split(' ')));
    assert!(String::from_utf8_lossy(&out.stdout).contains("258 ranks"), "{out:?}");
    assert!(dir.path().join("mpi-fwq_257_times.dat").exists());
}

/// Each program with the sections that it profiles, or with a mark behind each step, has ten steps of `MPI_Pcontrol`.
#[test]
fn a_profiled_section_is_a_step_and_what_is_between_is_none() {
    const PROGRAM: &str = "#include <mpi.h>
int main(int argc, char **argv)
{
	MPI_Init(&argc, &argv);
	MPI_Pcontrol(argc == 1);
	for (int step = 0; step < 10; step++) {
		if (argc > 1)
			MPI_Pcontrol(1);
		MPI_Barrier(MPI_COMM_WORLD);
		MPI_Pcontrol(2);
		MPI_Pcontrol(argc == 1);
	}
	return MPI_Finalize();
}
";
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    std::fs::write(at("program.c"), PROGRAM).unwrap();
    let sources = ["waiting.c", "steps.c"].map(|name| Path::new(env!("CARGO_MANIFEST_DIR")).join("mpi").join(name));
    let mpicc =
        |arguments: &mut Command| assert!(arguments.status().expect("mpicc (package libopenmpi-dev)").success());
    mpicc(Command::new("mpicc").args(["-shared", "-fPIC", "-o"]).arg(at("waiting.so")).args(&sources));
    mpicc(Command::new("mpicc").arg("-o").args([at("program"), at("program.c")]));
    for arguments in [&[][..], &["sections"]] {
        let mut command = Command::new("mpirun");
        command.args(["-n", "1", "--oversubscribe", "--bind-to", "none", "-x"]);
        command.arg(format!("LD_PRELOAD={}", at("waiting.so").display())).arg(at("program")).args(arguments);
        command.env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
        command.env("TMPDIR", dir.path()).env("FWQ_STEPS", at("steps"));
        assert!(command.status().unwrap().success());
        let steps = std::fs::read_to_string(at("steps.0")).unwrap();
        assert_eq!((steps.lines().next(), steps.lines().count()), (Some("MPI_Pcontrol"), 11), "{arguments:?}");
    }
}

#[test]
fn one_message_and_status_two_whichever_rank_is_wrong() {
    for (args, what) in [
        (vec!["--samples", "0"], "0 is not in 1.."),
        (vec!["--out", "/proc/no/such"], "/proc/no"),
        (vec!["--cpus", "0"], "rank 1 is left without one"),
        (vec!["--cpus", "0,1000"], "rank 1: cannot run on CPU 1000"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = mpirun(dir.path(), &args);
        let message = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{args:?}: {message}");
        assert_eq!(message.matches(what).count(), 1, "{args:?}: {message}");
    }
}
