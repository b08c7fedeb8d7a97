//! The documents of the packages: the manual, and each command's manual page and completions (decouple/describe).

use crate::support::progress::Step;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use std::path::Path;
use std::process::Command;

const COMMANDS: [&str; 10] =
    ["decouple", "recouple", "corectl", "cell", "tacet", "tacet-noise", "fwq", "mpi-fwq", "opcost", "gossip-mgr"];

/// Adds the directories `docs`, `bash`, `zsh` and `man` to `sources`, which has the tools.
pub fn add(step: &mut Step, root: &Path, sources: &Path) -> Result<()> {
    step.run(Command::new("cp").arg("-r").arg(root.join("docs")).arg(sources), "the copy of the manual")?;
    for directory in ["bash", "zsh", "man"] {
        fs::create_dir(sources.join(directory))?;
    }
    let tools = sources.join("tools");
    for name in COMMANDS.into_iter().filter(|name| tools.join(name).exists()) {
        fs::write(sources.join("bash").join(name), format!("source <(TACET_DESCRIBE=bash {name})\n"))?;
        // zsh loads its file at the first Tab, which the file must answer, too.
        let zsh = format!("#compdef {name}\nsource <(TACET_DESCRIBE=zsh {name}) && $_comps[{name}] \"$@\"\n");
        fs::write(sources.join(format!("zsh/_{name}")), zsh)?;
        let page = Command::new(tools.join(name)).env("TACET_DESCRIBE", "man").output();
        let page = page.with_context(|| format!("cannot run {name}"))?;
        ensure!(page.status.success(), "{name} gives no manual page: {}", String::from_utf8_lossy(&page.stderr).trim());
        fs::write(sources.join(format!("man/{name}.1")), page.stdout)?;
    }
    Ok(())
}
