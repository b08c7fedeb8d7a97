//! The shell scripts that a system runs for `mk compare`. They start the program as its user would,
//! on the same cores of each system.

use super::figure::Figure;
use crate::machine::job::{JobFile, quoted};
use crate::machine::split::Split;
use crate::measure::MPIRUN_IN_STORM;
use fwq::report::{Activity, System};

/// A program to run.
#[derive(Clone, Debug)]
pub struct Program {
    /// A shell command that builds the program in the folder where it starts.
    pub build: Option<String>,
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

/// Starts a rank on the same cores that it has when it is decoupled. mpirun's own binding would
/// need a list of the isolated cores. OpenMP must bind its threads itself: vendor Linux moves no
/// thread between isolated cores, so all would stay on the first one. Linux also gets the
/// settings that `decouple` makes for a program.
fn place(blocks: &[String]) -> String {
    let cases = blocks.iter().enumerate().map(|(rank, cores)| format!("{rank}) cores={cores} ;;\n"));
    format!(
        "#!/bin/sh\ncase ${{OMPI_COMM_WORLD_LOCAL_RANK:-0}} in\n{}esac\n\
         export OMP_PROC_BIND=${{OMP_PROC_BIND:-true}} OMP_WAIT_POLICY=${{OMP_WAIT_POLICY:-active}}\nexec taskset -c $cores \"$@\"\n",
        cases.collect::<String>()
    )
}

/// The files of the job. It runs the programs one after the other; the results of each go into a
/// folder with its number.
pub fn job(programs: &[Program], split: &Split, system: System, activities: &[Activity], site: Site) -> Vec<JobFile> {
    let scripts = programs.iter().enumerate().map(|(number, program)| {
        (format!("{number}.sh"), script(program, number, split, system, activities, site).into_bytes())
    });
    let mut files: Vec<JobFile> = scripts.collect();
    let programs: String = files.iter().map(|(name, _)| format!("sh {name}\n")).collect();
    // These symbols tell the reason of each entry into vendor Linux's kernel.
    let symbols = format!(
        "{on}mkdir -p results\nfor node in {nodes}; do\n    on $node 'grep -E \" (asm_|entry_|irq_entries|spurious_entries)\" /proc/kallsyms' >results/symbols.$node\ndone\n",
        on = ON,
        nodes = site.list()
    );
    files.push(("job.sh".into(), (symbols + &programs + "exit 0\n").into_bytes()));
    files
}

/// A function that runs a script on a node.
const ON: &str = r#"on() { # NODE SCRIPT
    if [ "$1" = 1 ]; then sh -c "$2"; else ssh -n "node$1" "$2"; fi
}
"#;

/// The shell script for one program, with a run for each activity. It starts in the job's folder.
fn script(
    program: &Program,
    number: usize,
    split: &Split,
    system: System,
    activities: &[Activity],
    site: Site,
) -> String {
    let (job, nodes) = (site.folder(), site.nodes);
    let blocks = blocks(split, program.threads);
    let name = quoted(&program.command[0]);
    let arguments = program.command[1..].iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
    let words = format!("{name} {arguments}");
    // The launcher stays off the ranks' cores. Under the module Linux has those cores until the
    // ranks are decoupled, and no user would forbid it to start the ranks there.
    let confined = match system {
        System::VendorDecoupled if !site.one_core => String::new(),
        _ => format!("taskset -c {} ", cores::list(&split.service.cores().collect::<Vec<_>>())),
    };
    let start = match program.threads {
        _ if site.one_core => {
            format!("env OMPI_MCA_mpi_yield_when_idle=1 OMP_WAIT_POLICY=passive taskset -c {} $timed", split.cores - 1)
        }
        // In a statically linked program only the main thread can be decoupled, and decouple
        // refuses the option -t for it.
        1 if system.decouples() => "$timed decouple".to_owned(),
        threads if system.decouples() => format!("$timed decouple -t {threads}"),
        _ => format!("sh {job}/place.sh $timed"),
    };
    let ranks = match program.ranks {
        Some(ranks) => format!("ranks={ranks}"),
        // A statically linked program contains MPI's functions, whose names appear in their
        // messages.
        None => format!(
            "ranks=0\nif ldd \"$program\" >{job}/ldd 2>&1; then\n    ! grep -q 'libmpi[._]' {job}/ldd || ranks={0}\nelse\n    \
             ! grep -qa MPI_Init \"$program\" || ranks={0}\nfi\n\
             case $program in *python*) ! grep -qsw mpi4py -- {arguments} </dev/null || ranks={0} ;; esac",
            blocks.len() * nodes as usize
        ),
    };
    let mut script = format!(
        r#"export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 OMP_NUM_THREADS={threads}
results={job}/results/{number}
nodes="{list}"
{ON}cat >{job}/place.sh <<'END'
{place}END
mkdir -p $results {job}/work && cd {job}/work && export PATH="$PATH:{job}/work" || exit 1
refuse() {{ echo "$1" >$results/refusal; exit; }}
{build}program=$(command -v {name}) || refuse {missing}
lacks=$(ldd "$program" 2>/dev/null | sed -n 's/^[[:space:]]*\(.*\) => not found.*/\1/p' | sort -u | tr '\n' ' ')
[ -z "$lacks" ] || refuse "$program needs libraries that the image does not have: $lacks(--install PACKAGE, or --copy them)"
{ranks}
echo $ranks >$results/ranks
run() {{ # ACTIVITY
    echo "{NOW}${{program##*/}}, $1"
    beside= storm=
    if [ "$1" = storm ]; then
        # It begins when the ranks compute, if they come through libmpi-waiting, which tells it. Python loads MPI late.
        now=true
        case "$ranks $program $(ldd "$program" 2>&1)" in
        "0 "* | *libmpi_*fh*) ;;
        *libmpi[._]* | *python*) storm=MPI_STORM=/run now=false ;;
        esac
        for node in $nodes; do
            on $node "rm -f /run/ready /run/computes; ! $now || touch /run/computes"
            on $node 'echo $$ >/run/storm.pid; until test -e /run/computes; do sleep 0.1; done
                exec /usr/local/sbin/tacet-storm --cpu 0 --ready /run/ready --out /run/storm' &
            beside="$beside $!"
            ! $now || until on $node 'test -e /run/ready'; do sleep 0.1; kill -0 $! || break; done
        done
    fi
    launcher=
    timed="env FWQ_STEPS=$results/$1.steps LD_PRELOAD=/usr/local/lib/libfwq-steps.so"
    if [ $ranks != 0 ]; then
        launcher=mpirun
        [ "$1" != storm ] || launcher="{MPIRUN_IN_STORM}"
        launcher="$launcher --bind-to none -n $ranks{spread}"
        timed="env FWQ_STEPS=$results/$1.steps LD_PRELOAD=/usr/local/lib/libmpi-waiting.so MPI_WAITING=$results/$1.waiting $storm"
    fi
    [ ! -e /dev/decouple ] || for node in $nodes; do on $node 'decouple status --json' >$results/$1.before.$node; done
    # The meters of the other nodes count for as long, too.
    for node in ${{nodes#1}}; do
        on $node 'stopwatch --timeout {longer} --json /run/beside --output /run/output -- sh -c "echo \$\$ >/run/beside.pid; exec sleep {longer}"' &
        beside="$beside $!"
        until on $node 'test -s /run/beside.pid'; do sleep 0.1; kill -0 $! || break; done
    done
    {confined}stopwatch --timeout {timeout} --json $results/$1.json --output $results/$1.output -- \
        $launcher {start} {words}
    output=$results/$1.output
    {answer}
    for node in ${{nodes#1}}; do on $node 'kill $(cat /run/beside.pid); rm /run/beside.pid'; done
    [ ! -e /dev/decouple ] || for node in $nodes; do on $node 'decouple status --json' >$results/$1.status.$node; done
    [ "$1" != storm ] || for node in $nodes; do on $node 'kill $(cat /run/storm.pid)'; done
    wait $beside
}}
"#,
        build = program.build.as_ref().map_or(String::new(), |build| format!(
            "sh -c {} >{job}/build 2>&1 || refuse \"--build ended with status $?:\n$(tail -n 20 {job}/build)\"\n",
            quoted(build)
        )),
        threads = program.threads,
        list = site.list(),
        longer = program.timeout + 60,
        // Each node gets the same number of ranks.
        spread = if nodes == 1 {
            String::new()
        } else {
            format!(" --map-by ppr:$(((ranks + {}) / {nodes})):node", nodes - 1)
        },
        place = place(&blocks),
        missing = quoted(&format!(
            "there is no program {} in the image: --install PACKAGE, or --copy FILE",
            program.command[0]
        )),
        timeout = program.timeout,
        answer = program.answer.as_ref().map_or(String::new(), |answer| format!("{{ {answer}; }} >$results/$1.answer")),
    );
    for activity in activities {
        script.push_str(&format!("run {}\n", activity.title()));
    }
    script.push_str("exit 0\n");
    script
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::split::Service;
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
            figure: None,
            answer: Some("tail -n 1 $output".into()),
        }
    }

    const SPLIT: fn() -> Split = || Split { cores: 6, service: Service::first(1) };

    #[test]
    fn each_rank_has_a_whole_block_of_cores() {
        assert_eq!(blocks(&SPLIT(), 2), ["1-2", "3-4"]);
        assert!(place(&blocks(&SPLIT(), 2)).contains("1) cores=3-4 ;;"));
    }

    /// Runs the script of a program on this machine, with a stopwatch that only notes the command.
    /// Returns the job's folder.
    fn run(command: &str, prepare: impl FnOnce(&Path)) -> tempfile::TempDir {
        run_built(command, None, prepare)
    }

    fn run_built(command: &str, build: Option<&str>, prepare: impl FnOnce(&Path)) -> tempfile::TempDir {
        let job = tempfile::tempdir().unwrap();
        let place = |name: &str| job.path().join(name);
        fs::create_dir_all(place("work")).unwrap();
        fs::create_dir_all(place("bin")).unwrap();
        fs::write(place("bin/stopwatch"), "#!/bin/sh\necho \"$@\" >>\"$JOB/started\"\n").unwrap();
        fs::set_permissions(place("bin/stopwatch"), fs::Permissions::from_mode(0o755)).unwrap();
        prepare(&place("work"));
        let program =
            Program { command: vec![command.into()], build: build.map(Into::into), answer: None, ..program(None) };
        let split = Split { cores: 2, service: Service::first(1) };
        let site = Site { nodes: 1, one_core: false };
        let text = script(&Program { threads: 1, ..program }, 0, &split, System::Vendor, &[Activity::Quiet], site);
        let text = text.replace("/run/job", &job.path().display().to_string()).replace("taskset -c 0", "");
        let path = format!("{}:{}", place("bin").display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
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
    fn a_statically_linked_program_is_started_with_ranks_if_it_is_an_mpi_program() {
        for (text, ranks) in [("MPI_Init failed", "1"), ("hello", "0")] {
            let job = run("./static", |work| {
                let source = format!("#include <stdio.h>\nint main(void) {{ puts(\"{text}\"); return 0; }}");
                compile(work, &["-static", "-o", "static"], &source);
            });
            assert_eq!(fs::read_to_string(job.path().join("results/0/ranks")).unwrap().trim(), ranks);
            let started = fs::read_to_string(job.path().join("started")).unwrap();
            assert_eq!(started.contains("mpirun"), ranks == "1", "{started}");
        }
    }

    #[test]
    fn on_one_core_a_program_starts_alike_with_the_module_and_without() {
        let site = Site { nodes: 1, one_core: true };
        let [vendor, module] = [System::Vendor, System::VendorDecoupled]
            .map(|system| script(&program(Some(2)), 0, &SPLIT(), system, &[Activity::Quiet], site));
        assert!(vendor == module && module.contains("taskset -c 5 $timed"), "{module}");
    }

    #[test]
    fn the_shell_understands_the_script_whatever_the_command_has_in_it() {
        for system in [System::Vendor, System::TacetDecoupled] {
            for (ranks, nodes) in [(None, 1), (Some(2), 3)] {
                let activities = [Activity::Quiet, Activity::Storm];
                let site = Site { nodes, one_core: false };
                let script = script(&program(ranks), 3, &SPLIT(), system, &activities, site);
                let status = Command::new("sh").args(["-n", "-c", &script]).status().unwrap();
                assert!(status.success(), "{script}");
                assert!(script.contains(r#""./it's" 'a b'"#) && script.ends_with("run quiet\nrun storm\nexit 0\n"));
            }
        }
    }
}
