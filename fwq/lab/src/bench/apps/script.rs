//! The shell scripts that a system runs under the meter. They start the program as its user would,
//! on the same cores of each system.

use super::figure::Figure;
use crate::load::Load;
use crate::{MPIRUN_IN_STORM, PLACE};
use mk_build::split::Split;
use mk_emulator::job::{JobFile, quoted, with_variables};
use mk_emulator::place::Place;
use mk_emulator::system::System;

/// A program to run.
#[derive(Clone, Debug, Default)]
pub struct Program {
    pub title: String,
    /// A shell command that builds the program in the folder where it starts.
    pub build: Option<String>,
    /// A shell command that runs before each run.
    pub prepare: Option<String>,
    /// Words NAME=VALUE for its environment.
    pub variables: String,
    pub command: Vec<String>,
    /// The number of MPI ranks. `None`: one for each block of cores if it is an MPI program, else
    /// one process without mpirun.
    pub ranks: Option<u32>,
    pub threads: u32,
    /// Time limit of a run, seconds.
    pub timeout: u64,
    pub figure: Option<Figure>,
    /// A shell command that prints the program's answer, which must be the same on all systems.
    /// `$output` is the file with the program's output.
    pub answer: Option<String>,
    /// A shell command that prints the milliseconds of its main loop, in parallel time.
    pub main_loop: Option<String>,
    /// Whether that command needs the time of each line of the output.
    pub has_stamps: bool,
    /// Whether its collective calls are counted in parallel time, for a forecast.
    pub counts_steps: bool,
}

/// The beginning of a line that names the present run.
pub const NOW: &str = "tacet-run: ";

/// The machines on which the job runs.
#[derive(Clone, Copy)]
pub struct Site {
    /// Number of machines; the job's script runs on the first.
    pub nodes: u32,
    /// Nothing is decoupled, and all ranks and threads take turns on the last core. Their counts of
    /// instructions repeat then, because no rank polls while another one computes.
    pub one_core: bool,
}

impl Site {
    /// The job's folder on a cluster, where all nodes have it.
    pub const SHARED: &str = "/home/job";

    fn list(self) -> String {
        (1..=self.nodes).map(|node| node.to_string()).collect::<Vec<_>>().join(" ")
    }

    fn folder(self) -> &'static str {
        if self.nodes == 1 { "/run/job" } else { Self::SHARED }
    }
}

/// The compute cores in blocks of one rank each, for example `1-2`.
pub fn blocks(split: &Split, threads: u32) -> Vec<String> {
    split.compute().chunks_exact(threads as usize).map(cores::list).collect()
}

/// The files of the job. It runs the programs one after the other; the results of each go into a
/// folder with its number.
pub fn job(programs: &[Program], place: &Place, load: Load, site: Site) -> Vec<JobFile> {
    let scripts = programs
        .iter()
        .enumerate()
        .map(|(number, program)| (format!("{number}.sh"), script(program, number, place, load, site).into_bytes()));
    let mut files: Vec<JobFile> = scripts.collect();
    let names = Vec::from_iter(files.iter().map(|(name, _)| name.as_str())).join(" ");
    let job = with_variables(&[("NODES", &site.list()), ("PROGRAMS", &names)], include_str!("job.sh"));
    let common = [("all.sh", job.as_str()), ("on.sh", include_str!("on.sh")), ("place.sh", PLACE)];
    files.extend(common.map(|(name, text)| (name.into(), text.into())));
    files
}

/// The shell script for one program. It starts in the job's folder.
fn script(program: &Program, number: usize, place: &Place, load: Load, site: Site) -> String {
    let (split, system) = (&place.split, place.system);
    let blocks = blocks(split, program.threads);
    // The launcher stays off the ranks' cores. Under the module Linux has those cores until the
    // ranks are decoupled, and no user would forbid it to start the ranks there.
    let confined = match system {
        _ if system.has_module() && !site.one_core => String::new(),
        _ => format!("taskset -c {}", place.cpus(split.service.cores())),
    };
    // The words before and after those that preload the timing library.
    let (placed, decoupled) = match program.threads {
        _ if site.one_core => {
            let core = if system == System::BootMode { 0 } else { (split.cores - 1) * place.threads };
            let settings = "env OMPI_MCA_mpi_yield_when_idle=1 OMP_WAIT_POLICY=passive";
            (format!("{settings} taskset -c {core}"), String::new())
        }
        // In a statically linked program only the main thread can be decoupled, and decouple
        // refuses the option -t for it.
        1 if system.decouples() => (String::new(), "decouple".to_owned()),
        threads if system.decouples() => (String::new(), format!("decouple -t {threads}")),
        _ => (format!("sh {}/place.sh {}", site.folder(), blocks.join(":")), String::new()),
    };
    let variables = [
        ("NOW", NOW),
        ("MPIRUN_IN_STORM", MPIRUN_IN_STORM),
        ("NUMBER", &number.to_string()),
        ("NODES", &site.list()),
        ("LOAD", &crate::name(load)),
        ("VARIABLES", &program.variables),
        ("BUILD", program.build.as_deref().or(program.prepare.as_deref()).unwrap_or_default()),
        ("COMMAND", &Vec::from_iter(program.command.iter().map(|word| quoted(word))).join(" ")),
        ("ANSWER", program.answer.as_deref().unwrap_or_default()),
        ("GIVEN_RANKS", &program.ranks.map_or(String::new(), |ranks| ranks.to_string())),
        ("ALL_RANKS", &(blocks.len() * site.nodes as usize).to_string()),
        ("THREADS", &program.threads.to_string()),
        ("TIMEOUT", &program.timeout.to_string()),
        ("CONFINED", &confined),
        ("PLACED", &placed),
        ("DECOUPLED", &decoupled),
    ];
    with_variables(&variables, include_str!("program.sh"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mk_build::split::Service;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::process::Command;

    fn program(ranks: Option<u32>) -> Program {
        Program {
            build: None,
            command: vec!["./it's".into(), "a b".into()],
            ranks,
            threads: 2,
            timeout: 60,
            answer: Some("tail -n 1 $output".into()),
            ..Program::default()
        }
    }

    const SPLIT: fn() -> Split = || Split { cores: 6, service: Service::first(1) };

    #[test]
    fn each_rank_has_a_whole_block_of_cores() {
        assert_eq!(blocks(&SPLIT(), 2), ["1-2", "3-4"]);
        let mut shell = Command::new("sh");
        shell.args(["-c", &PLACE.replace("exec taskset", "echo"), "place.sh", "1-2:3-4:5,7", "program"]);
        assert_eq!(shell.env("OMPI_COMM_WORLD_LOCAL_RANK", "1").output().unwrap().stdout, b"-c 3-4 program\n");
    }

    /// Runs the script of a program on this machine, with a stopwatch that only notes the command.
    /// Returns the job's folder.
    fn run(command: &str, prepare: impl FnOnce(&Path)) -> tempfile::TempDir {
        run_built(command, None, prepare)
    }

    fn run_built(command: &str, build: Option<&str>, prepare: impl FnOnce(&Path)) -> tempfile::TempDir {
        let build = build.map(Into::into);
        run_program(Program { command: vec![command.into()], build, answer: None, ..program(None) }, prepare)
    }

    fn run_program(program: Program, prepare: impl FnOnce(&Path)) -> tempfile::TempDir {
        let job = tempfile::tempdir().unwrap();
        let place = |name: &str| job.path().join(name);
        fs::create_dir_all(place("work")).unwrap();
        fs::create_dir_all(place("bin")).unwrap();
        fs::write(place("bin/stopwatch"), "#!/bin/sh\nprintf '%s|' \"$@\" >>\"$JOB/started\"\n").unwrap();
        fs::set_permissions(place("bin/stopwatch"), fs::Permissions::from_mode(0o755)).unwrap();
        prepare(&place("work"));
        fs::write(place("on.sh"), include_str!("on.sh")).unwrap();
        let split = Split { cores: 2, service: Service::first(1) };
        let site = Site { nodes: 1, one_core: false };
        let text = script(&Program { threads: 1, ..program }, 0, &Place::new(System::Stock, split), Load::Quiet, site);
        let text = text.replace("taskset -c 0", "");
        let path = format!("{}:{}", place("bin").display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.current_dir(job.path());
        assert!(shell.args(["-c", &text]).env("PATH", path).env("JOB", job.path()).status().unwrap().success());
        job
    }

    fn compile(folder: &Path, options: &[&str], source: &str) {
        fs::write(folder.join("source.c"), source).unwrap();
        let status = Command::new("gcc").args(["source.c"]).args(options).current_dir(folder).status().unwrap();
        assert!(status.success());
    }

    #[test]
    fn a_program_that_is_not_there_or_lacks_a_library_is_refused_by_name() {
        let refusal = |job: &tempfile::TempDir| fs::read_to_string(job.path().join("results/0/refusal")).unwrap();
        assert!(refusal(&run("./no-such", |_| ())).contains("there is no program ./no-such"));
        let job = run("./needy", |work| {
            compile(work, &["-shared", "-fPIC", "-o", "libgone.so"], "int gone(void) { return 0; }");
            compile(work, &["-L.", "-lgone", "-o", "needy"], "int gone(void); int main(void) { return gone(); }");
            fs::remove_file(work.join("libgone.so")).unwrap();
        });
        assert!(refusal(&job).contains("libgone.so"), "{}", refusal(&job));
        assert!(!job.path().join("started").exists());
    }

    #[test]
    fn a_program_is_built_first_and_what_the_compiler_said_is_told() {
        let source = |work: &Path| fs::write(work.join("a.c"), "int main(void) { return 0; }").unwrap();
        assert!(run_built("./a", Some("gcc -o a a.c"), source).path().join("started").exists());
        let refused = run_built("./a", Some("gcc -o a b.c"), source);
        let refusal = fs::read_to_string(refused.path().join("results/0/refusal")).unwrap();
        assert!(refusal.starts_with("--build ended with status 1") && refusal.contains("b.c"), "{refusal}");
    }

    #[test]
    fn a_program_that_contains_mpi_or_loads_it_is_started_with_ranks() {
        for (linking, text, ranks) in [
            ("-static", "MPI_Init failed", "1"),
            ("-static", "hello", "0"),
            ("-pie", "libmpi.so.40", "1"),
            ("-pie", "MPI_Init failed", "0"),
        ] {
            let job = run("./program", |work| {
                let source = format!("#include <stdio.h>\nint main(void) {{ puts(\"{text}\"); return 0; }}");
                compile(work, &[linking, "-o", "program"], &source);
            });
            assert_eq!(fs::read_to_string(job.path().join("results/0/ranks")).unwrap().trim(), ranks);
            let started = fs::read_to_string(job.path().join("started")).unwrap();
            assert_eq!(started.contains("mpirun"), ranks == "1", "{started}");
        }
    }

    #[test]
    fn on_one_core_a_program_starts_alike_with_the_module_and_without() {
        let site = Site { nodes: 1, one_core: true };
        let [vendor, module] = [System::Stock, System::WholeCores]
            .map(|system| script(&program(Some(2)), 0, &Place::new(system, SPLIT()), Load::Quiet, site));
        assert!(vendor == module && module.contains("taskset -c 5"), "{module}");
    }

    #[test]
    fn the_words_of_a_command_stay_text() {
        let command = ["true", "it's", "a  b", "$(false)", "", "*\n\\"].map(String::from).to_vec();
        let answer = Some("basename $output".into());
        let job = run_program(Program { command: command.clone(), answer, ..program(Some(2)) }, |_| ());
        let read = |name| fs::read_to_string(job.path().join(name)).unwrap();
        assert!(read("started").ends_with(&(command.join("|") + "|")), "{}", read("started"));
        assert!(read("started").contains("|-n|2|"));
        assert_eq!(read("results/0/run.answer"), "run.output\n");
    }
}
