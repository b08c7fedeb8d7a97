//! `mk setup`: installs the packages that mk needs on this machine.

mod apt;
pub mod qemu;

use crate::support::cache::Cache;
use anyhow::{Context, Result, bail};
use apt::Plan;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};

/// The lists of packages. Each line has a package and its purpose.
/// `NEEDED` serves most verbs, and each other list one kind of build or test.
pub const NEEDED: &str = include_str!("../../../../packages");
pub const FOR_ISO: &str = include_str!("../../../../packages-iso");
pub const FOR_BOCHS: &str = include_str!("../../../../packages-bochs");
pub const FOR_PACKAGES: &str = include_str!("../../../../packages-debian");
pub const FOR_PACKAGE_TESTS: &str = include_str!("../../../../packages-package-tests");
pub const FOR_COCCINELLE: &str = include_str!("../../../../packages-coccinelle");
pub const FOR_QEMU: &str = include_str!("../../../../packages-qemu");
pub const FOR_COUNTERS: &str = include_str!("../../../../packages-counters");

/// A package and its purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Package {
    pub name: &'static str,
    pub purpose: &'static str,
}

/// The lines of a section of [`NEEDED`], or of the file `mk/packages-NAME`.
pub fn list(name: &str) -> &'static str {
    match name {
        "iso" => FOR_ISO,
        "bochs" => FOR_BOCHS,
        "debian" => FOR_PACKAGES,
        "package-tests" => FOR_PACKAGE_TESTS,
        "coccinelle" => FOR_COCCINELLE,
        "qemu" => FOR_QEMU,
        "counters" => FOR_COUNTERS,
        _ => {
            let (_, rest) = NEEDED.split_once(&format!("\n[{name}]\n")).expect("mk/packages has the section");
            rest.split_once("\n[").map_or(rest, |(lines, _)| lines)
        }
    }
}

/// The installed versions of the packages of some lists, as a text for a key.
pub fn versions(names: &[&str]) -> Result<String> {
    let lists: Vec<_> = names.iter().map(|name| list(name)).collect();
    // Do not query an empty list: dpkg would answer with all packages.
    if lists.is_empty() { Ok(String::new()) } else { query("${Package} ${Version}\n", &lists) }
}

/// A line of this format for each package of the lists that dpkg knows.
fn query(format: &str, lists: &[&'static str]) -> Result<String> {
    let output = Command::new("dpkg-query")
        .args(["-W", "-f", format])
        .args(packages(lists).iter().map(|package| package.name))
        .stderr(Stdio::null())
        .output()
        .context("cannot run dpkg-query: this verb needs Debian 12; `make` and `make rpm` work on any distribution")?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The packages of some lists.
pub fn packages(lists: &[&'static str]) -> Vec<Package> {
    lists
        .iter()
        .flat_map(|list| list.lines())
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(char::is_whitespace))
        .map(|(name, purpose)| Package { name, purpose: purpose.trim() })
        .collect()
}

/// Those of the lists that are not installed.
pub fn missing(cache: &Cache, lists: &[&'static str]) -> Result<Vec<Package>> {
    if lists.is_empty() {
        return Ok(Vec::new());
    }
    let text = query("${db:Status-Status} ${Package}\n", lists)?;
    let mut installed: BTreeSet<&str> = text.lines().filter_map(|line| line.strip_prefix("installed ")).collect();
    installed.extend(qemu::find(cache).map(|_| qemu::PACKAGES[0]));
    // Return each package once, although two lists may have it.
    Ok(packages(lists).into_iter().filter(|package| installed.insert(package.name)).collect())
}

/// Names the missing packages with their purposes, and installs them, as root or through sudo.
/// With `only_list` a missing package is an error instead.
pub fn ensure(cache: &Cache, only_list: bool, lists: &[&'static str]) -> Result<()> {
    let missing = missing(cache, lists)?;
    if missing.is_empty() {
        return Ok(());
    }
    eprintln!("mk: missing on this machine:");
    for package in &missing {
        eprintln!("    {:24} {}", package.name, package.purpose);
    }
    if only_list {
        bail!("--no-install was given, so nothing was installed");
    }
    let names: Vec<&str> = missing.iter().map(|package| package.name).collect();
    apt::as_root(&["update", "-qq"])?;
    let plan = Plan::of(&names)?;
    if plan.removed.is_empty() || !names.contains(&qemu::PACKAGES[0]) {
        return plan.carry_out();
    }
    eprintln!("mk: to keep {}, QEMU goes into mk's cache and is not installed", plan.removed.join(" "));
    let others: Vec<_> =
        plan.installed.iter().map(String::as_str).filter(|name| !qemu::PACKAGES.contains(name)).collect();
    Plan::of(&others)?.carry_out()?;
    qemu::unpack(cache)?;
    qemu::add_to_path(cache)
}

#[cfg(test)]
mod tests {
    use super::packages;

    #[test]
    fn every_package_has_a_name_that_apt_takes_and_a_purpose() {
        for package in packages(&[
            super::NEEDED,
            super::FOR_ISO,
            super::FOR_BOCHS,
            super::FOR_PACKAGES,
            super::FOR_PACKAGE_TESTS,
            super::FOR_COCCINELLE,
            super::FOR_QEMU,
        ]) {
            assert!(package.name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "+-.".contains(c)));
            assert!(!package.purpose.is_empty(), "{} lacks its purpose", package.name);
        }
    }
}
