//! MPI programs with libftcoll before them, whose ranks are killed.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use ftcoll::board::MEMORY;
use gossip_core::rng::Rng;

/// As between machines that share no memory.
const MESSAGES: (&str, &str) = ("FTCOLL_OVER", "messages");

fn library() -> PathBuf {
    crate::libraries::libraries().join("libftcoll.so")
}

fn build(source: &Path, to: &Path) {
    let built = Command::new("mpicc")
        .args(["-std=gnu11", "-O2", "-Wall", "-Wextra", "-Werror"])
        .args(["-I", concat!(env!("CARGO_MANIFEST_DIR"), "/include")])
        .arg(source)
        .arg("-o")
        .arg(to)
        // For those that ask who took part; the others would not need it.
        .args(["-Wl,--as-needed", "-lm", "-lftcoll", "-L"])
        .arg(library().parent().unwrap())
        .status();
    assert!(built.expect("mpicc: install libopenmpi-dev").success(), "{}", source.display());
}

fn run(program: &Path, ranks: u32, args: &[&str], environment: &[(&str, &str)]) -> Output {
    run_over("self,vader", program, ranks, args, environment)
}

fn run_over(btl: &str, program: &Path, ranks: u32, args: &[&str], environment: &[(&str, &str)]) -> Output {
    // Open MPI's session folder: two mpiruns that start at once stumble over a shared one.
    let own = tempfile::tempdir().unwrap();
    let mut command = Command::new("timeout");
    command
        .args(["-k", "5", "120", "mpirun", "--enable-recovery", "--oversubscribe", "--mca", "btl", btl])
        .args(["--mca", "mpi_yield_when_idle", "1", "-n", &ranks.to_string()])
        .arg("-x")
        .arg(format!("LD_PRELOAD={}", library().display()))
        .arg("-x")
        .arg(format!("LD_LIBRARY_PATH={}", library().parent().unwrap().display()))
        .envs(environment.iter().copied())
        .env("TMPDIR", own.path())
        .env("OMPI_ALLOW_RUN_AS_ROOT", "1")
        .env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    for (name, _) in environment {
        command.args(["-x", name]);
    }
    command.arg(program).args(args).output().expect("mpirun: install openmpi-bin")
}

fn text(output: &Output) -> String {
    format!("{}\n{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Memory as machines share it, for so many ranks; all are on this machine.
fn common_memory(ranks: u64) -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new_in("/dev/shm").unwrap();
    file.as_file().set_len(3 * 4096 + ranks * MEMORY as u64).unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

struct Program {
    _dir: tempfile::TempDir,
    path: PathBuf,
}

fn example(name: &str) -> Program {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    build(&Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("examples/{name}.c")), &path);
    Program { _dir: dir, path }
}

fn source(text: &str) -> Program {
    let dir = tempfile::tempdir().unwrap();
    let (source, path) = (dir.path().join("program.c"), dir.path().join("program"));
    std::fs::write(&source, text).unwrap();
    build(&source, &path);
    Program { _dir: dir, path }
}

/// The answers of those that live: all the same, all right.
fn answers(output: &Output, living: usize) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let answers: Vec<&str> = stdout
        .lines()
        .filter_map(|line| line.strip_prefix("rank ")?.split_once(": ").map(|(_, answer)| answer))
        .collect();
    assert_eq!(answers.len(), living, "{}", text(output));
    assert!(answers.iter().all(|answer| *answer == answers[0] && answer.ends_with("right")), "{}", text(output));
    answers[0].to_owned()
}

#[test]
fn a_monte_carlo_program_ends_with_the_right_answer_from_those_that_live() {
    let program = example("monte_carlo");
    let whole = answers(&run(&program.path, 8, &["60", "1000"], &[]), 8);
    assert!(whole.contains("from 480000 points"), "{whole}");
    // An inner process of the tree, a leaf, and then the root.
    for over in [&[][..], &[MESSAGES]] {
        let some = answers(&run(&program.path, 8, &["60", "1000", "1", "20", "7", "20", "0", "40"], over), 5);
        let expected = 1_000 * (8 * 20 + 6 * 20 + 5 * 20);
        assert!(some.contains(&format!("from {expected} points")), "{some}");
    }
}

/// Each rank contributes 1. The last one comes late, or is killed.
const LATE: &str = r#"
#include <mpi.h>
#include <stdio.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	int rank, size, one = 1, sum = 0;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	MPI_Barrier(MPI_COMM_WORLD);
	if (rank == size - 1) {
		sleep(3);
		if (argv[1][0] == 'd')
			_exit(0);
	}
	MPI_Allreduce(&one, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
	printf("sum %d\n", sum);
	fflush(stdout);
	return MPI_Finalize();
}
"#;

/// A namespace of processes for each rank stands for its machine.
#[test]
fn a_rank_on_another_machine_is_left_out_if_it_is_dead_and_never_because_it_is_late() {
    let program = source(LATE);
    let (_file, path) = common_memory(3);
    for way in [MESSAGES, ("FTCOLL_MEMORY", &path)] {
        for (fate, sums) in [("late", "sum 3\n".repeat(3)), ("dies", "sum 2\n".repeat(2))] {
            let user = if nix::unistd::geteuid().is_root() { "--pid" } else { "--map-current-user" };
            let words = [user, "--pid", "--fork", program.path.to_str().unwrap(), fate];
            let settings = [way, ("FTCOLL_TIMEOUT_MS", "100"), ("OMPI_MCA_btl_tcp_if_include", "lo")];
            let output = run_over("self,tcp", Path::new("unshare"), 3, &words, &settings);
            assert_eq!(String::from_utf8_lossy(&output.stdout), sums, "{way:?} {fate}: {}", text(&output));
        }
    }
}

#[test]
fn all_but_one_may_die() {
    let program = example("monte_carlo");
    let kill: Vec<String> = (0..7).flat_map(|rank| [rank.to_string(), (5 + 3 * rank).to_string()]).collect();
    let mut args = vec!["40", "1000"];
    args.extend(kill.iter().map(String::as_str));
    answers(&run(&program.path, 8, &args, &[]), 1);
}

const COLUMN: &str = r#"
#include <mpi.h>
#include <stdio.h>

/* As a Fortran compiler calls it. */
void mpi_bcast_(void *buffer, MPI_Fint *count, MPI_Fint *type, MPI_Fint *root, MPI_Fint *comm, MPI_Fint *error);

int main(int argc, char **argv)
{
	double matrix[8][8], column[8] = { 0 }, sum = 0;
	MPI_Fint count = 8, type, root = 0, comm, error = 7;
	MPI_Datatype vector;
	int rank;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	for (int i = 0; i < 64; i++)
		matrix[i / 8][i % 8] = i;
	MPI_Type_vector(8, 1, 8, MPI_DOUBLE, &vector);
	MPI_Type_commit(&vector);
	/* Rank 0 sends a column of its matrix, the others take eight numbers; then the other way round. */
	if (rank == 0)
		MPI_Bcast(&matrix[0][0], 1, vector, 0, MPI_COMM_WORLD);
	else
		MPI_Bcast(column, 8, MPI_DOUBLE, 0, MPI_COMM_WORLD);
	if (rank == 0)
		for (int i = 0; i < 8; i++)
			column[i] = matrix[i][0];
	if (rank == 0)
		MPI_Bcast(column, 8, MPI_DOUBLE, 0, MPI_COMM_WORLD);
	else
		MPI_Bcast(&matrix[0][1], 1, vector, 0, MPI_COMM_WORLD);
	for (int i = 0; i < 8; i++)
		sum += column[i] + (rank ? matrix[i][1] : column[i]);
	type = MPI_Type_c2f(MPI_DOUBLE);
	comm = MPI_Comm_c2f(MPI_COMM_WORLD);
	mpi_bcast_(column, &count, &type, &root, &comm, &error);
	printf("rank %d: %g is %s\n", rank, sum, sum == 448 && error == MPI_SUCCESS ? "right" : "wrong");
	MPI_Type_free(&vector);
	MPI_Finalize();
	return 0;
}
"#;

#[test]
fn a_column_that_is_sent_may_be_taken_as_a_row() {
    assert_eq!(answers(&run(&source(COLUMN).path, 4, &[], &[]), 4), "448 is right");
}

const TRANSPOSED: &str = r#"
#include <mpi.h>
#include <stdio.h>

int main(int argc, char **argv)
{
	double matrix[4][4], sum = 0;
	MPI_Datatype column, transposed;
	int rank;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	for (int i = 0; i < 16; i++)
		matrix[i / 4][i % 4] = i;
	/* Four columns, each of which begins one number after the last: no gaps, but another order. */
	MPI_Type_vector(4, 1, 4, MPI_DOUBLE, &column);
	MPI_Type_create_hvector(4, 1, sizeof(double), column, &transposed);
	MPI_Type_commit(&transposed);
	if (rank == 0)
		MPI_Bcast(matrix, 1, transposed, 0, MPI_COMM_WORLD);
	else
		MPI_Bcast(matrix, 16, MPI_DOUBLE, 0, MPI_COMM_WORLD);
	for (int i = 0; i < 16; i++)
		sum += i * (rank ? matrix[i / 4][i % 4] : matrix[i % 4][i / 4]);
	printf("rank %d: %g is %s\n", rank, sum, sum == 1060 ? "right" : "wrong");
	MPI_Type_free(&column);
	MPI_Type_free(&transposed);
	MPI_Finalize();
	return 0;
}
"#;

#[test]
fn a_matrix_that_is_sent_transposed_arrives_transposed() {
    assert_eq!(answers(&run(&source(TRANSPOSED).path, 4, &[], &[]), 4), "1060 is right");
}

const ALL_KINDS: &str = r#"
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "ftcoll.h"

static int wrong;

#define CHECK(what) do { if (!(what)) { wrong++; printf("line %d\n", __LINE__); } } while (0)

int main(int argc, char **argv)
{
	int rank, size;
	static int big[100000], sum[100000];

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	for (int root = 0; root < size; root++) {
		struct { double value; int place; } pair = { rank == root ? -1.5 : rank, rank }, least = { 0, -1 };
		char text[32] = "";
		int own = 1 << rank, all = 0;

		if (rank == root)
			snprintf(text, sizeof text, "from %d", root);
		MPI_Bcast(text, sizeof text, MPI_CHAR, root, MPI_COMM_WORLD);
		CHECK(atoi(text + 5) == root);
		MPI_Reduce(&own, &all, 1, MPI_INT, MPI_BOR, root, MPI_COMM_WORLD);
		CHECK(all == (rank == root ? (1 << size) - 1 : 0));
		MPI_Allreduce(&pair, &least, 1, MPI_DOUBLE_INT, MPI_MINLOC, MPI_COMM_WORLD);
		CHECK(least.value == -1.5 && least.place == root);
		for (int i = 0; i < 100000; i++)
			big[i] = rank == root ? i + root : 0;
		MPI_Bcast(big, 100000, MPI_INT, root, MPI_COMM_WORLD);
		CHECK(big[0] == root && big[99999] == 99999 + root);
		MPI_Allreduce(big, sum, 100000, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
		CHECK(sum[99999] == size * (99999 + root));
		MPI_Reduce(rank == root ? MPI_IN_PLACE : &own, &own, 1, MPI_INT, MPI_MAX, root, MPI_COMM_WORLD);
		CHECK(own == (rank == root ? 1 << (size - 1) : 1 << rank));
		MPI_Barrier(MPI_COMM_WORLD);
		MPI_Bcast(text, 0, MPI_CHAR, root, MPI_COMM_WORLD);
	}
	CHECK(ftcoll_contributors() == size && ftcoll_contributed(rank) && !ftcoll_contributed(size));
	printf("rank %d: %s\n", rank, wrong ? "wrong" : "right");
	fflush(stdout);
	MPI_Finalize();
	return 0;
}
"#;

#[test]
fn without_deaths_all_is_as_mpi_has_it() {
    let program = source(ALL_KINDS);
    for ranks in [1, 2, 5, 8] {
        answers(&run(&program.path, ranks, &[], &[]), ranks as usize);
    }
    let (_file, path) = common_memory(5);
    answers(&run(&program.path, 5, &[], &[("FTCOLL_MEMORY", &path)]), 5);
    answers(&run(&program.path, 5, &[], &[MESSAGES]), 5);
    answers(&run(&program.path, 6, &[], &[MESSAGES, ("FTCOLL_BCAST", "gossip")]), 6);
}

const ANY_MOMENT: &str = r#"
#include <mpi.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include "ftcoll.h"

#define LONG 50000

static int wrong;
static unsigned long all_seen;

static int contributors(int size)
{
	int bits = 0;

	for (int rank = 0; rank < size; rank++)
		bits |= ftcoll_contributed(rank) << rank;
	return bits;
}

static void see(int value)
{
	all_seen = (all_seen ^ (unsigned)value) * 1099511628211ul;
}

/* Ranks with an argument above 0 die after so many microseconds of work. */
int main(int argc, char **argv)
{
	static int own[LONG], all[LONG];
	struct itimerval life = { 0 };
	int rank, size;

	MPI_Init(&argc, &argv);
	MPI_Comm_set_errhandler(MPI_COMM_WORLD, MPI_ERRORS_RETURN);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	life.it_value.tv_usec = atoi(argv[1 + rank]);
	setitimer(ITIMER_PROF, &life, NULL);
	for (int round = 0; round < 300; round++) {
		int count = round % 8 ? 1 : LONG, root = round % size, error, sum;

		for (int i = 0; i < count; i++)
			own[i] = all[i] = 1 << rank;
		MPI_Allreduce(round % 3 ? own : MPI_IN_PLACE, all, count, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
		sum = contributors(size);
		for (int i = 0; i < count; i++)
			wrong += all[i] != sum;
		wrong += !ftcoll_contributed(rank);
		see(all[0]);
		all[0] = all[count - 1] = rank == root ? round : -1;
		error = MPI_Bcast(all, count, MPI_INT, root, MPI_COMM_WORLD);
		wrong += !error && (all[0] != round || all[count - 1] != round);
		see(error);
		MPI_Reduce(own, all, count, MPI_INT, MPI_SUM, root, MPI_COMM_WORLD);
		wrong += rank == root && all[count - 1] != contributors(size);
	}
	if (life.it_value.tv_usec)
		raise(SIGKILL);
	printf("rank %d: %lx %s\n", rank, all_seen, wrong ? "wrong" : "right");
	fflush(stdout);
	MPI_Finalize();
	return 0;
}
"#;

#[test]
fn whoever_is_killed_at_any_moment_those_that_live_agree() {
    let program = source(ANY_MOMENT);
    let mut rng = Rng::new(5, 0);
    for _ in 0..6 {
        let lives: Vec<String> = (0..6)
            .map(|rank| if rank % 3 == 1 { 0 } else { 1 + rng.below(60_000) })
            .map(|life| life.to_string())
            .collect();
        let lives: Vec<&str> = lives.iter().map(String::as_str).collect();
        answers(&run(&program.path, 6, &lives, &[]), 2);
    }
}

const DEAD_ROOT: &str = r#"
#include <mpi.h>
#include <signal.h>
#include <stdio.h>
#include "ftcoll.h"

int main(int argc, char **argv)
{
	int rank, size, value = 7, error, again, sum = 1;

	MPI_Init(&argc, &argv);
	MPI_Comm_set_errhandler(MPI_COMM_WORLD, MPI_ERRORS_RETURN);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	if (rank == 2)
		raise(SIGKILL);
	error = MPI_Bcast(&value, 1, MPI_INT, 2, MPI_COMM_WORLD);
	MPI_Allreduce(MPI_IN_PLACE, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
	again = MPI_Bcast(&value, 1, MPI_INT, 2, MPI_COMM_WORLD);
	value = rank == 1 ? 9 : 0;
	MPI_Bcast(&value, 1, MPI_INT, 1, MPI_COMM_WORLD);
	printf("rank %d: %s\n", rank, error == MPI_ERR_OTHER && again == MPI_ERR_OTHER && sum == size - 1 && value == 9 &&
	       ftcoll_contributors() == size - 1 && !ftcoll_contributed(2) ? "right" : "wrong");
	fflush(stdout);
	MPI_Finalize();
	return 0;
}
"#;

#[test]
fn a_broadcast_whose_root_is_dead_fails_on_all_and_the_next_ones_go_on() {
    let output = run(&source(DEAD_ROOT).path, 6, &[], &[]);
    answers(&output, 5);
    assert!(text(&output).contains("rank 2, the root of a broadcast, died before"), "{}", text(&output));
}

#[test]
fn settings_that_make_no_sense_are_told() {
    let program = example("monte_carlo");
    let output = run(&program.path, 2, &["1", "1"], &[("FTCOLL_TIMEOUT_MS", "soon")]);
    assert!(
        text(&output).contains("FTCOLL_TIMEOUT_MS is `soon`: 10 to 3600000 milliseconds are allowed"),
        "{}",
        text(&output)
    );
    let output = run(&program.path, 2, &["1", "1"], &[("FTCOLL_BCAST", "shout")]);
    assert!(text(&output).contains("FTCOLL_BCAST is `shout`: tree and gossip are allowed"), "{}", text(&output));
}

#[test]
fn jobs_share_memory_one_after_the_other_and_at_once_and_the_dead_leave_it() {
    let program = example("monte_carlo");
    let (_file, path) = common_memory(4);
    let common = [("FTCOLL_MEMORY", path.as_str())];
    // Of each job one rank kills itself.
    let job = || run(&program.path, 2, &["40", "1000", "1", "20"], &common);
    for _ in 0..3 {
        let both = std::thread::scope(|scope| [scope.spawn(job), scope.spawn(job)].map(|job| job.join().unwrap()));
        for output in both {
            answers(&output, 1);
            assert!(!text(&output).contains("messages"), "{}", text(&output));
        }
    }
    let output = run(&program.path, 5, &["40", "1000"], &common);
    answers(&output, 5);
    assert!(text(&output).contains(&format!("as they cannot share {path}: all of it is in use")), "{}", text(&output));
}
