//! mmdebstrap, which makes a Debian from packages, with this machine's options for downloads.

use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;

/// An mmdebstrap that writes a tar, and works in the folder `out`.
pub fn command(out: &Path) -> Result<Command> {
    let mut command = with_own_mounts("mmdebstrap");
    // mmdebstrap's temporary folder lies in ours, so an interrupted run leaves nothing. Without
    // root it works as users of a namespace, and they cannot enter our folder: then it keeps its
    // default.
    if nix::unistd::geteuid().is_root() {
        command.env("TMPDIR", out);
    }
    command.arg("--format=tar");
    // The packages come from the machine's apt sources, so apt's options for them (such as a proxy) apply
    // here too.
    command.args(apt_options()?.iter().map(|option| format!("--aptopt={option}")));
    command.args(["--aptopt=APT::Install-Recommends \"false\"", "--aptopt=Acquire::Languages \"none\""]);
    Ok(command)
}

/// A command whose mounts end with it. Under root, mmdebstrap mounts the machine's /dev/shm in its temporary folder, and
/// mk removes that folder after an interrupt. A process that may not have a mount namespace may not mount, either.
fn with_own_mounts(program: &str) -> Command {
    if !may_mount() {
        return Command::new(program);
    }
    let mut command = Command::new("unshare");
    command.args(["--mount", program]);
    command
}

fn may_mount() -> bool {
    Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|output| output.status.success())
}

/// The machine's apt options for downloads: proxies, and the permitted age of lists.
pub fn apt_options() -> Result<Vec<String>> {
    let output = Command::new("apt-config").arg("dump").output().context("cannot run apt-config")?;
    Ok(select_options(&String::from_utf8_lossy(&output.stdout)))
}

fn select_options(dump: &str) -> Vec<String> {
    let wanted = ["Acquire::http::", "Acquire::https::", "Acquire::Check-"];
    let told = |line: &&str| wanted.iter().any(|start| line.starts_with(start)) && !line.ends_with(" \"\";");
    dump.lines().filter(told).map(|line| line.trim_end_matches(';').to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::{may_mount, select_options, with_own_mounts};

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs mount")]
    fn the_removal_of_a_killed_programs_folder_spares_the_files_that_it_had_mounted() {
        let [machine, unfinished] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = machine.path().join("somebody's");
        std::fs::write(&file, "data").unwrap();
        let mut command = with_own_mounts("sh");
        command.args(["-c", "mount --bind \"$0\" \"$1\" && ls \"$1\" && kill -KILL $$"]);
        let output = command.args([machine.path(), unfinished.path()]).output().unwrap();
        assert_eq!(output.stdout == b"somebody's\n", may_mount());
        drop(unfinished);
        assert!(file.exists());
    }

    #[test]
    fn options_about_fetching_are_passed_on_and_empty_ones_are_not() {
        let dump = "\
APT::Install-Suggests \"0\";
Acquire::http::Proxy \"http://cache:3142\";
Acquire::https::Proxy \"\";
Acquire::Check-Valid-Until \"false\";
";
        let expected = ["Acquire::http::Proxy \"http://cache:3142\"", "Acquire::Check-Valid-Until \"false\""];
        assert_eq!(select_options(dump), expected);
    }
}
