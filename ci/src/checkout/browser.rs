//! Builds the manual's site, and uses it in Chromium as a reader does.

use crate::harness::output::read_suite;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use crate::manual;
use anyhow::Result;
use fs_err as fs;
use mk_build::support::child::Running;
use std::process::Command;
use std::time::Duration;

const TITLE: &str = "browser";
const LIMIT: Duration = Duration::from_secs(900);

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let (root, folder) = (run.builder.tree().root(), tempfile::tempdir()?);
    let (site, results) = (folder.path().join("site"), folder.path().join("results"));
    let built = manual::site::build(root, run.builder.cache(), &site);
    let is_built = built.is_ok();
    tally.record(&format!("{TITLE}: the site builds, and each link leads to a page and a heading"), built);
    if is_built {
        // Only Debian's own Python finds Debian's Selenium.
        let mut command = Command::new("/usr/bin/python3");
        let output = Running::output(command.arg(root.join("ci/tests/browser.py")).arg(site), "browser.py", LIMIT)?;
        let status = format!("status {}\n", output.status.code().unwrap_or(1));
        fs::write(&results, [output.stdout, output.stderr, status.into()].concat())?;
        read_suite(&results, TITLE, &|name| run.wants(name), tally);
    }
    Ok(())
}
