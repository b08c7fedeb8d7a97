//! Programs that must behave the same wherever they run. Each runs in four modes: undecoupled,
//! decoupled, with all its threads on one compute core, and moved to and fro while it runs.

use crate::harness::script::Script;
use crate::harness::tally::Tally;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_build::support::child::{BUILD_LIMIT, Running};
use mk_emulator::job::{self, Job, JobFile};
use mk_emulator::qemu::{Machine, Payload};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const MODES: &[&str] = &["undecoupled", "decoupled", "shared", "moved"];

/// Time limit of one program in one mode, seconds.
const SECONDS: u64 = 300;

const RUN: &str = "sh modes/run.sh";
const IN_MODE: &str = include_str!("../../tests/in-mode.sh");

/// Compiles `source` into the folder `bin`. The program is linked statically, because this machine
/// may have libraries that the image lacks. Open MPI has shared libraries only, and the image has
/// those of the same Debian.
pub fn compile(root: &Path, source: &Path, bin: &Path) -> Result<PathBuf> {
    let name = source.file_stem().context("a source file without a name")?;
    let out = bin.join(name);
    let mut command = if uses_mpi(&fs::read(source)?) {
        Command::new("mpicc")
    } else {
        let mut gcc = Command::new("gcc");
        gcc.arg("-static");
        gcc
    };
    command.args(["-O1", "-w", "-pthread", "-I"]).arg(root.join("linux-guest-patches/files/include/uapi"));
    command.arg("-o").arg(&out).arg(source).args(["-lrt", "-lm"]);
    if !Running::start(&mut command, "the compiler")?.wait_within(BUILD_LIMIT)?.success() {
        bail!("{} could not be compiled; the compiler's messages are above", source.display());
    }
    Ok(out)
}

/// Whether a C source includes MPI's header.
fn uses_mpi(source: &[u8]) -> bool {
    source
        .split(|byte| *byte == b'\n')
        .filter_map(|line| line.trim_ascii_start().strip_prefix(b"#"))
        .any(|line| line.trim_ascii_start().starts_with(b"include") && line.windows(5).any(|word| word == b"mpi.h"))
}

/// A program as the image gets it, and the command before its name.
struct Program {
    content: Vec<u8>,
    start: &'static str,
}

/// The program of the file `path`. A C file is compiled, and runs as two ranks if it uses MPI. A
/// Python file or a shell script is taken unchanged. Any other file gives `None`.
fn program(root: &Path, path: &Path, bin: &Path) -> Result<Option<Program>> {
    let Some(kind @ ("c" | "py" | "sh")) = path.extension().and_then(|extension| extension.to_str()) else {
        return Ok(None);
    };
    let source = fs::read(path)?;
    let (content, start) = match kind {
        "c" if uses_mpi(&source) => {
            (fs::read(compile(root, path, bin)?)?, "mpirun --bind-to none --oversubscribe -n 2")
        }
        "c" => (fs::read(compile(root, path, bin)?)?, ""),
        "py" => ([b"#!/usr/bin/python3\n".as_slice(), &source].concat(), ""),
        _ => (source, ""),
    };
    Ok(Some(Program { content, start }))
}

/// The files and the command of a job that runs the wanted programs of `folder`. The command
/// prints `ok` or `not ok` for each program in each mode, and the output of failed ones.
pub fn job_parts(builder: &Builder, folder: &Path, wanted: &dyn Fn(&str) -> bool) -> Result<(Vec<JobFile>, String)> {
    let root = builder.tree().root();
    let bin = builder.cache().work_for(root, "guest-tests/modes")?;
    let in_mode = compile(root, &root.join("linux-guest-patches/tests/in-mode.c"), &bin)?;
    let mut files = vec![("modes/in-mode".to_owned(), fs::read(in_mode)?)];
    let mut calls = Vec::new();
    for file in mk_build::support::cache::sorted_names(folder)? {
        let path = folder.join(&file);
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let modes: Vec<_> = MODES.iter().filter(|mode| wanted(&format!("modes: {name} {mode}"))).collect();
        if modes.is_empty() {
            continue;
        }
        match program(root, &path, &bin) {
            Ok(None) => {}
            Ok(Some(Program { content, start })) => {
                calls.extend(modes.iter().map(|mode| format!("in_mode {SECONDS} '{name}' {mode} '{start}'\n")));
                files.push((format!("modes/programs/{name}"), content));
            }
            // The other programs of the folder still run.
            Err(error) => {
                eprintln!("mk: {error:#}");
                calls.extend(modes.iter().map(|mode| format!("echo 'not ok {name} {mode}: it does not compile'\n")));
            }
        }
    }
    let script = format!("{IN_MODE}echo 1..{}\n{}", calls.len(), calls.concat());
    files.push(("modes/run.sh".to_owned(), script.into_bytes()));
    Ok((files, RUN.to_owned()))
}

/// The time limit of a job with these programs.
pub fn time_limit(files: &[JobFile]) -> Duration {
    Duration::from_secs(60 + (files.len() * MODES.len()) as u64 * SECONDS)
}

/// Boots once and runs the programs of any folder; shows every line that they print.
pub fn run(builder: &Builder, folder: &Path, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let (files, command) = job_parts(builder, folder, &wanted)?;
    let script = Script::default().step("modes", &format!("{command} 2>&1 | tee /dev/hvc0"));
    let (kernel, archive) = builder.tacet_archive()?;
    let image = builder.image()?;
    let machine = Machine::new(3, "1G");
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let (timeout, files) = (time_limit(&files), script.with_files(&files));

    let job = Job::new(&machine, system, &image, &files, timeout);
    let outcome = job::run(&job, |line| {
        if let Some(note) = line.and_then(|line| line.strip_prefix("# ")) {
            println!("  {note}");
        }
    })?;
    outcome.expect_success("the programs")?;
    script.read(&outcome, "modes", &wanted, tally);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_cannot_run_here_is_skipped_with_its_reason() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("modes")).unwrap();
        fs::write(folder.path().join("modes/in-mode"), "echo no keys; exit 77\n").unwrap();
        let script = format!("{IN_MODE}in_mode 300 keys moved sh\n");
        let output = Command::new("sh").args(["-c", &script]).current_dir(&folder).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "ok keys moved # SKIP status 77: no keys\n");
    }

    #[test]
    fn a_failed_program_leaves_no_child_to_the_next_one() {
        let folder = tempfile::tempdir().unwrap();
        let in_mode = folder.path().join("modes/in-mode");
        fs::create_dir(folder.path().join("modes")).unwrap();
        // The lock stands for a core: the child has it until it is killed.
        fs::write(&in_mode, "exec 3>core; flock -w 30 3 || exit 1\nsleep 60 &\necho why; exit 7\n").unwrap();
        let script = format!("{IN_MODE}in_mode 300 first moved sh\nin_mode 300 next moved sh\n");
        let output = Command::new("sh").args(["-c", &script]).current_dir(&folder).output().unwrap();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "# why\nnot ok first moved: status 7\n# why\nnot ok next moved: status 7\n"
        );
    }
}
