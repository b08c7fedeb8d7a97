//! The linters that take a list of files.

use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::support::child::Running;
use mk_build::{Builder, linters};
use std::process::Command;
use std::time::Duration;

/// The time limit of one run of a linter, which takes a minute at most.
const LIMIT: Duration = Duration::from_secs(600);

/// Rules of checkpatch that ask for the kernel's own types and helpers, which a test program lacks.
const KERNEL_ONLY: &str = "VOLATILE,PREFER_DEFINED_ATTRIBUTE_MACRO,ARRAY_SIZE,STRCPY,STRNCPY,SSCANF_TO_KSTRTO,ENOSYS";

pub fn rustfmt(builder: &Builder, files: &[&str]) -> Result<()> {
    run(builder, Command::new("rustfmt").args(["--check", "--color=never", "--edition=2024"]), files)
}

pub fn shellcheck(builder: &Builder, files: &[&str]) -> Result<()> {
    each(files, |file| {
        let mut command = Command::new("shellcheck");
        command.args(["--external-sources", "--source-path=SCRIPTDIR", "--format=gcc"]);
        // Test machines run a script by sh, unless it names its shell.
        let text = fs::read_to_string(builder.tree().root().join(file))?;
        if !text.starts_with("#!") && !text.contains("# shellcheck shell=") {
            command.arg("--shell=sh");
        }
        run(builder, &mut command, &[file])
    })
}

pub fn checkpatch(builder: &Builder, files: &[&str]) -> Result<()> {
    let program = linters::checkpatch(builder.cache())?;
    let (programs, of_kernel): (Vec<_>, _) =
        files.iter().partition(|file| file.contains("/tests/") && !file.contains("/kernel/"));
    // The module executes system calls, and so needs ENOSYS in its true meaning.
    each(&[(["--ignore", "ENOSYS"], &of_kernel), (["--ignore", KERNEL_ONLY], &programs)], |(options, files)| {
        // Do not start checkpatch without a file: it would read its standard input.
        if files.is_empty() {
            return Ok(());
        }
        run(
            builder,
            Command::new(&program).args(["--no-tree", "--terse", "--show-types", "--file"]).args(options),
            files,
        )
    })
}

pub fn ruff(builder: &Builder, files: &[&str]) -> Result<()> {
    run(builder, Command::new(linters::ruff(builder.cache())?).args(["check", "--no-cache"]), files)
}

/// One run for each file, because mypy refuses two scripts of the same name.
pub fn mypy(builder: &Builder, files: &[&str]) -> Result<()> {
    let cache = builder.cache().work_for(builder.tree().root(), "mypy")?;
    each(files, |file| {
        let mut command = Command::new("mypy");
        command.args(["--disallow-untyped-defs", "--follow-imports=silent", "--ignore-missing-imports"]);
        run(builder, command.arg("--cache-dir").arg(&cache), &[file])
    })
}

/// Checks every item, and fails with the findings of all.
fn each<T: Copy>(items: &[T], check: impl Fn(T) -> Result<()>) -> Result<()> {
    let findings: Vec<_> =
        items.iter().filter_map(|&item| check(item).err()).map(|error| format!("{error:#}")).collect();
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

fn run(builder: &Builder, command: &mut Command, files: &[&str]) -> Result<()> {
    let output = Running::output(command.args(files).current_dir(builder.tree().root()), "a linter", LIMIT)?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim());
    Ok(())
}
