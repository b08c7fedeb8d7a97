//! Installs packages by apt: says beforehand what will change, asks at a terminal, and removes nothing.

use crate::support::child;
use anyhow::{Context, Result, bail, ensure};
use std::io::{self, IsTerminal};
use std::process::Command;
use std::time::Duration;

/// The changes that an installation would make, dependencies included.
#[derive(Default)]
pub struct Plan {
    asked: Vec<String>,
    pub installed: Vec<String>,
    upgraded: Vec<String>,
    pub removed: Vec<String>,
}

impl Plan {
    /// Asks apt, which changes nothing for that.
    pub fn of(names: &[&str]) -> Result<Self> {
        let mut command = Command::new("apt-get");
        command.args(["install", "--simulate", "--no-install-recommends"]).args(names).env("LC_ALL", "C");
        let output = command.output().context("cannot run apt-get")?;
        ensure!(
            output.status.success(),
            "apt cannot install these packages of Debian 12; on another system use `make`:\n{}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(Self::parse(names, &String::from_utf8_lossy(&output.stdout)))
    }

    fn parse(names: &[&str], simulation: &str) -> Self {
        let mut plan = Self { asked: names.iter().map(|name| (*name).to_owned()).collect(), ..Self::default() };
        for line in simulation.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["Inst", name, old_version, ..] if old_version.starts_with('[') => plan.upgraded.push(name.into()),
                ["Inst", name, ..] => plan.installed.push(name.into()),
                ["Remv" | "Purg", name, ..] => plan.removed.push(name.into()),
                _ => {}
            }
        }
        plan
    }

    /// Makes the changes, unless one is a removal or the user declines.
    pub fn carry_out(&self) -> Result<()> {
        ensure!(
            self.removed.is_empty(),
            "apt would remove {}, so nothing was installed. To accept that, run: sudo apt-get install \
             --no-install-recommends {}",
            self.removed.join(" "),
            self.asked.join(" ")
        );
        if self.asked.is_empty() {
            return Ok(());
        }
        for (verb, names) in [("install", &self.installed), ("upgrade", &self.upgraded)] {
            if !names.is_empty() {
                eprintln!("mk: apt will {verb} ({}): {}", names.len(), names.join(" "));
            }
        }
        if io::stdin().is_terminal() && io::stderr().is_terminal() && !is_confirmed()? {
            bail!("nothing was installed");
        }
        let mut words = vec!["install", "-y", "-qq", "--no-install-recommends", "--no-remove"];
        words.extend(self.asked.iter().map(String::as_str));
        as_root(&words)
    }
}

fn is_confirmed() -> Result<bool> {
    eprint!("mk: continue? [Y/n] ");
    // Read in a thread, because mk's handler of Ctrl-C does not interrupt a read.
    let reader = std::thread::spawn(|| io::stdin().lines().next());
    while !reader.is_finished() {
        ensure!(!child::interrupted(), "interrupted");
        std::thread::sleep(Duration::from_millis(50));
    }
    let answer = reader.join().expect("reading does not panic").transpose()?;
    Ok(answer.is_some_and(|answer| ["", "y", "yes"].contains(&answer.trim().to_lowercase().as_str())))
}

/// Runs apt-get as root. It stays in mk's process group, where sudo can ask for a password.
pub fn as_root(words: &[&str]) -> Result<()> {
    let is_root = nix::unistd::geteuid().is_root();
    let mut command = Command::new(if is_root { "env" } else { "sudo" });
    // Wait for apt's lock. Another mk may hold it, or the updates of a machine that has just booted.
    command.args(["flock", "/run/lock/tacet-packages", "env", "DEBIAN_FRONTEND=noninteractive"]);
    command.args(["apt-get", "-o", "DPkg::Lock::Timeout=600"]).args(words);
    if !command.status().is_ok_and(|status| status.success()) {
        let remedy = if is_root { "its messages are above" } else { "without sudo, ask root for the packages above" };
        bail!("apt-get {} failed; {remedy}", words.join(" "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Plan;

    #[test]
    fn a_plan_that_removes_a_package_is_refused() {
        let plan = Plan::parse(&[], "Remv old [1]\nInst login [1] (2 Debian [amd64])\nInst new (1 Debian [all]) []\n");
        assert_eq!([&plan.installed, &plan.upgraded], [&["new"], &["login"]]);
        assert!(plan.carry_out().unwrap_err().to_string().starts_with("apt would remove old,"));
    }
}
