//! What a start of a job is: its program, its arguments and its directory. A start continues only a run that is the same.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use gossip_process::text::escaped;

use crate::manifest::Hash;
use crate::run::{Command, End, Origin, Record};

/// A start of a job.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The program's name.
    pub program: String,
    /// Where it is started.
    pub origin: Origin,
    /// How it is started.
    pub command: Command,
    /// Whether the user named the job. Otherwise the runs in other directories are other cases of a study.
    pub is_named: bool,
}

/// The one name of a directory, which need not exist yet.
pub fn resolved(directory: &Path) -> std::io::Result<PathBuf> {
    let whole = std::path::absolute(directory)?;
    let existing = whole.ancestors().find(|folder| folder.exists()).unwrap_or(&whole);
    let rest = whole.components().skip(existing.components().count());
    Ok(existing.canonicalize()?.components().chain(rest).collect())
}

/// The hash of a program, and of the programs among its arguments, as in `decouple ./solver`. None if the program
/// cannot be read on this node.
fn digest(program: &Path, arguments: &[&OsStr]) -> Option<Hash> {
    let is_program =
        |path: &&Path| path.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0);
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(File::open(program).ok()?).ok()?;
    // Some file systems mark every file as executable, also the inputs that users edit between two segments.
    let is_code = |path: &&Path| {
        let mut head = [0; 4];
        File::open(path).and_then(|mut file| std::io::Read::read_exact(&mut file, &mut head)).is_ok()
            && (&head == b"\x7fELF" || head.starts_with(b"#!"))
    };
    for path in arguments.iter().map(Path::new).filter(is_program).filter(is_code) {
        hasher.update_reader(File::open(path).ok()?).ok()?;
    }
    Some(Hash(hasher.finalize()))
}

fn shown(arguments: &[String]) -> String {
    let quoted = shlex::try_join(arguments.iter().map(String::as_str)).unwrap_or_else(|_| arguments.join(" "));
    if arguments.is_empty() { "none".into() } else { format!("`{}`", escaped(quoted)) }
}

impl Identity {
    /// A start of `program` by this process, with Slurm's numbers from its environment.
    pub fn new(program: &Path, arguments: &[&OsStr], ranks: u32, directory: &Path, is_named: bool) -> Self {
        let command = Command {
            digest: digest(program, arguments),
            arguments: arguments.iter().map(|argument| escaped(argument.as_bytes())).collect(),
            ranks,
            array_task: std::env::var("SLURM_ARRAY_TASK_ID").ok(),
        };
        let folder = escaped(directory.as_os_str().as_bytes());
        Self {
            program: escaped(program.file_name().unwrap_or_default().as_bytes()),
            origin: Origin { folder, slurm_job: std::env::var("SLURM_JOB_ID").ok() },
            command,
            is_named,
        }
    }

    /// Whether a run was begun in the directory of this start.
    pub fn has_folder_of(&self, run: &Record) -> bool {
        Path::new(&run.origin.folder) == Path::new(&self.origin.folder)
    }

    /// Whether this start may be meant to continue a run. `is_here` says that the start's directory has its record.
    pub(crate) fn concerns(&self, run: &Record, is_here: bool) -> bool {
        // The tasks of an array of Slurm have the same command, and learn their case from the environment.
        let tasks =
            run.command.as_ref().and_then(|then| then.array_task.as_ref()).zip(self.command.array_task.as_ref());
        let is_namesake = self.is_named && run.is_named && run.end.is_none();
        tasks.is_none_or(|(then, now)| then == now)
            && (is_here || is_namesake || self.has_folder_of(run) || run.has_no_folder())
    }

    /// In what a run differs from this start, in words for the user.
    pub(crate) fn differences(&self, run: &Record, is_here: bool) -> Vec<String> {
        let mut found = Vec::new();
        if !self.has_folder_of(run) && !run.has_no_folder() {
            found.push(format!("it ran in {}, and this is {}", escaped(&run.origin.folder), self.origin.folder));
        } else if run.is_marked && !is_here {
            found.push(format!("{} has been emptied or replaced since", self.origin.folder));
        }
        let Some(then) = &run.command else {
            found.extend(self.doubt_of_earlier(run).map(|doubt| format!("an earlier release {doubt}")));
            return found;
        };
        let now = &self.command;
        if run.program != self.program {
            found.push(format!("its program was {}, and this is {}", run.program, self.program));
        } else if then.digest.zip(now.digest).is_some_and(|(then, now)| then != now) {
            found.push(format!("the program {} has other contents now", self.program));
        }
        if then.arguments != now.arguments {
            found.push(format!(
                "its arguments were {}, and these are {}",
                shown(&then.arguments),
                shown(&now.arguments)
            ));
        }
        if then.ranks != now.ranks {
            found.push(format!("it had {} ranks, and this has {}", then.ranks, now.ranks));
        }
        if then.array_task != now.array_task {
            found.push("only one of the two is a task of an array of Slurm".into());
        }
        found
    }

    /// A run without a recorded command is continued only where the release that began it would have continued it.
    fn doubt_of_earlier(&self, run: &Record) -> Option<&'static str> {
        if run.end == Some(End::Finished) {
            Some("has ended it, and has not noted its arguments")
        } else if !self.is_named && run.is_named {
            Some("has begun it under this name, and has not noted its arguments")
        } else if !self.is_named && run.origin.slurm_job != self.origin.slurm_job {
            Some("has begun it in another job of Slurm, and has not noted its arguments")
        } else {
            None
        }
    }

    /// The record of a run that this start continues.
    pub(crate) fn adopt(&self, run: Record) -> Record {
        let is_same = (&run.program, &run.origin, run.command.as_ref(), run.is_named, run.end)
            == (&self.program, &self.origin, Some(&self.command), self.is_named, None);
        if is_same {
            return run;
        }
        Record {
            program: self.program.clone(),
            origin: self.origin.clone(),
            command: Some(self.command.clone()),
            is_named: self.is_named,
            is_marked: false,
            ..run.revised()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_program_behind_a_wrapper_counts_and_an_input_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let [wrapper, solver, input] = ["wrapper", "solver", "input"].map(|name| dir.path().join(name));
        let write = |path: &Path, text: &str| {
            fs::write(path, text).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        };
        let now = || digest(&wrapper, &[solver.as_os_str(), input.as_os_str()]);
        assert_eq!(now(), None);
        write(&wrapper, "#!/bin/sh");
        write(&solver, "#!/bin/sh\none");
        write(&input, "steps 100");
        let first = now();
        write(&input, "steps 200");
        assert!(first.is_some() && now() == first);
        write(&solver, "#!/bin/sh\ntwo");
        assert_ne!(now(), first);
    }

    #[test]
    fn a_directory_has_one_name_before_and_after_it_is_made() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(dir.path(), dir.path().join("link")).unwrap();
        let before = resolved(&dir.path().join("link/a/b/")).unwrap();
        fs::create_dir_all(dir.path().join("a/b")).unwrap();
        assert_eq!(resolved(&dir.path().join("a/b")).unwrap().as_os_str(), before.as_os_str());
    }
}
