//! An installed Tacet measures and gives a shell, on a fresh host and without a checkout.

use super::foreign::{FWQ, Host};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use mk_build::package::{self, Compression};
use mk_build::{Builder, Flavor};
use std::path::Path;
use std::process::Command;

/// Makes a host that has `tacet` in its PATH or in `bin` of its current folder. The path is an empty folder.
type Install = fn(&Builder, &Path) -> Result<Host>;

/// Each way with the option of its shell. Only the packages bring a guest Linux.
const WAYS: [(&str, Install, &str); 2] = [("cargo install --git", by_cargo, "--small"), ("apt", by_apt, "")];

/// cargo gets the last commit.
fn by_cargo(builder: &Builder, _: &Path) -> Result<Host> {
    let (host, root) = (Host::newer(builder)?, builder.tree().root());
    let mut command = Command::new("git");
    command.args(["clone", "--quiet", "--bare", "--single-branch"]).arg(root).arg(host.folder.path().join("tacet.git"));
    ensure!(command.status()?.success(), "git cannot clone {}", root.display());
    let target = builder.cache().work_for(root, "installed")?;
    let line = format!(
        r#"cargo install --locked --profile mk --root . --target-dir '{}' --git "file://$PWD/tacet.git" mk tacet"#,
        target.display()
    );
    host.run(builder, builder.tree().cache(), &line).map(|()| host)
}

fn by_apt(builder: &Builder, folder: &Path) -> Result<Host> {
    let packages = folder.join("packages");
    package::build(&builder.with_flavor(Flavor::Small), Compression::Quick, &packages)?;
    Host::with_packages(builder, &packages, folder)
}

fn works(builder: &Builder, install: Install, shell: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The shell's disk may be a user's, so the machine writes to a snapshot.
    let line = format!(
        r#"PATH=$PWD/bin:$PATH; tacet lab {FWQ}; grep ^stock, out/*/rows.csv
           echo 'echo $((6 * 7)) cores; exit' | tacet lab shell {shell} -- -snapshot | grep '42 cores'"#
    );
    install(builder, folder.path())?.run(builder, builder.tree().cache(), &line)
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    for (way, install, shell) in WAYS {
        let name = format!("tacet-lab: after {way}, `tacet lab fwq` and `tacet lab shell` need no checkout");
        if run.wants(&name) {
            tally.record(&name, works(&run.builder, install, shell));
        }
    }
    Ok(())
}
