//! The kernels that Debian 12 and 13 offer, with their security updates and backports.

use crate::Series;
use crate::apt::{Apt, KEYS, mirror, sources};
use crate::backports::{self, Root};
use crate::support::cache::Cache;
use crate::support::progress::Step;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;

pub const SUITES: [&str; 2] = ["bookworm", "trixie"];

/// The oldest and the newest kernel of each series in a suite.
pub fn fetch(cache: &Cache, suite: &str) -> Result<Vec<Series>> {
    let mut sources = sources()?;
    sources.push(format!("deb {} bookworm-backports main", mirror()?));
    for line in &mut sources {
        *line =
            line.replacen("deb ", &format!("deb [signed-by={KEYS}] "), 1).replace(" bookworm", &format!(" {suite}"));
    }
    let mut step = Step::begin(cache, "Debian's list of kernels", 10)?;
    let apt = Apt::new(&std::env::temp_dir(), &sources.join("\n"), &mut step)?;
    let names = String::from_utf8(apt.command("apt-cache").args(["pkgnames", "linux-"]).output()?.stdout)?;
    let releases = ends_of_series(&names);
    ensure!(!releases.is_empty(), "the apt sources have no kernel of {suite}");
    step.done();
    let folder = backports::unpack(cache, suite, &sources, &releases)?;
    let root = |release: &str| Box::new(Root { folder: folder.clone(), version: release.to_owned() });
    Ok(releases.into_iter().map(|release| Series::Unpacked(Box::leak(root(release)))).collect())
}

/// Chooses releases from the names of packages, one in each line.
fn ends_of_series(names: &str) -> Vec<&str> {
    let numbers =
        |release: &str| -> Vec<u32> { release.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect() };
    let has_image = |release: &str| names.lines().any(|name| name.strip_prefix("linux-image-") == Some(release));
    let mut releases: Vec<&str> = names.lines().filter_map(|name| name.strip_prefix("linux-headers-")).collect();
    releases.retain(|release| release.ends_with("-cloud-amd64") && numbers(release).len() > 2 && has_image(release));
    releases.sort_by_key(|release| numbers(release));
    let series = releases.chunk_by(|one, next| numbers(one)[..2] == numbers(next)[..2]);
    let mut ends: Vec<&str> = series.flat_map(|series| [series[0], series[series.len() - 1]]).collect();
    ends.dedup();
    ends
}

/// The symbols that a suite's kernel exports only by Debian's patches.
pub fn exports_by_patches(cache: &Cache, suite: &str) -> Result<BTreeSet<String>> {
    let mut step = Step::begin(cache, "Debian's patches for Linux", 10)?;
    let source = format!("deb-src [signed-by={KEYS}] {} {suite} main", mirror()?);
    let apt = Apt::new(&std::env::temp_dir(), &source, &mut step)?;
    step.run(apt.get().args(["source", "--diff-only", "--only-source", "linux"]), "the download of the patches")?;
    let mut command = Command::new("sh");
    command.args(["-c", "tar -xOf linux_*.debian.tar.* debian/patches"]).current_dir(apt.downloads());
    let patches = String::from_utf8_lossy(&command.output()?.stdout).into_owned();
    let [added, removed]: [BTreeSet<String>; 2] = ["+EXPORT_SYMBOL", "-EXPORT_SYMBOL"].map(|start| {
        patches
            .lines()
            .filter_map(|line| Some(line.strip_prefix(start)?.split(['(', ',', ')']).nth(1)?.to_owned()))
            .collect()
    });
    ensure!(!added.is_empty(), "the patches of {suite} could not be read");
    step.done();
    Ok(&added - &removed)
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_series_is_tested_at_both_ends() {
        let releases = ["6.1.0-10", "6.12", "6.1.0-9", "6.12.95+deb12", "6.1.0-59"];
        let names = releases.map(|name| format!("linux-headers-{name}-cloud-amd64\nlinux-image-{name}-cloud-amd64\n"));
        let names = names.concat() + "linux-headers-6.1.0-60-cloud-amd64\n";
        let expected = ["6.1.0-9", "6.1.0-59", "6.12.95+deb12"].map(|name| format!("{name}-cloud-amd64"));
        assert_eq!(super::ends_of_series(&names), expected);
    }
}
