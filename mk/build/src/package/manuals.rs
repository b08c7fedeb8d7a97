//! The documents of the packages: the manual, and each command's manual page and completions. `tacet` makes the last
//! two from the command's own help.

use crate::support::distribution::HELP2MAN;
use crate::support::progress::Step;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use std::path::Path;
use std::process::Command;

const COMMANDS: &[(&str, &str)] = &[
    ("decouple", "run threads of a program alone on compute cores"),
    ("recouple", "bring decoupled threads back to Linux's cores"),
    ("corectl", "reserve and manage compute cores"),
    ("cell", "named shares of a machine: cores, memory and time"),
    ("tacet", "switch compute cores on and off, and compare noise"),
    ("tacet-noise", "measure this machine's noise and name its causes"),
    ("fwq", "measure noise by fixed work quanta"),
    ("mpi-fwq", "measure the noise that MPI ranks meet"),
    ("opcost", "measure what single operations of the system cost"),
    ("gossip-mgr", "node manager for clusters"),
];

/// Runs the `tacet` among the tools, which must see no other programs than these tools.
fn ask_tacet(tools: &Path, words: &[&str]) -> Result<Vec<u8>> {
    let mut command = Command::new(tools.join("tacet"));
    let output =
        command.args(words).env("PATH", tools).env_remove("TACET_TREE").output().context("cannot run tacet")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(output.stdout)
}

/// Adds the directories `docs`, `bash`, `zsh` and `man` to `sources`, which has the tools.
pub fn add(step: &mut Step, root: &Path, sources: &Path) -> Result<()> {
    step.run(Command::new("cp").arg("-r").arg(root.join("docs")).arg(sources), "the copy of the manual")?;
    let (tools, has_pages) = (sources.join("tools"), HELP2MAN.allows("the manual pages"));
    for directory in ["bash", "zsh", "man"] {
        fs::create_dir(sources.join(directory))?;
    }
    for &(name, purpose) in COMMANDS.iter().filter(|(name, _)| tools.join(name).exists()) {
        let of: &[&str] = if name == "tacet" { &[] } else { &["--of", name] };
        for (shell, file) in [("bash", format!("bash/{name}")), ("zsh", format!("zsh/_{name}"))] {
            fs::write(sources.join(file), ask_tacet(&tools, &[&["completions", shell], of].concat())?)?;
        }
        if has_pages {
            let sections = sources.join(format!("man/{name}.h2m"));
            fs::write(&sections, ask_tacet(&tools, &["manual-sections", name])?)?;
            let mut command = Command::new("help2man");
            command.args(["--no-info", "--no-discard-stderr", "--version-string", env!("CARGO_PKG_VERSION")]);
            // Include the sections only if there are any, because help2man refuses an empty file.
            if fs::metadata(&sections)?.len() > 0 {
                command.arg("--include").arg(&sections);
            }
            command.args(["--name", purpose, "--output"]).arg(sections.with_extension("1")).arg(tools.join(name));
            step.run(&mut command, &format!("the manual page of {name}"))?;
        }
    }
    // Let tacet's completion ask the installed program, which alone knows the other installed packages.
    fs::copy(root.join("decouple/dist/tacet.bash"), sources.join("bash/tacet"))?;
    Ok(())
}
