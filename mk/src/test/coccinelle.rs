//! Linux's own semantic patches (scripts/coccinelle) look for known kinds of faults in the port and in the module.

use super::tally::Tally;
use crate::build::Builder;
use crate::support::child::Running;
use crate::support::progress::Step;
use anyhow::{Context, Result, bail, ensure};
use regex::Regex;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(30 * 60);

/// Findings that are no faults: the file, and a part of the message.
const EXPLAINED: &[(&str, &str)] = &[
    // The module shares this file with the port.
    // The variable of `for_each_present_cpu` is a number, and 0 is the first CPU. The rule takes it for a pointer.
    ("/core.c", "iterator variable bound on line"),
];

/// Checks the folders whose test's name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let module = builder.tree().root().join("linux-guest-patches/module");
    for (part, folder) in [("port", Path::new("arch/um/os-mk")), ("module", &module)] {
        let name = format!("coccinelle: Linux's semantic patches find nothing in the {part}");
        if filter.is_none_or(|filter| name.contains(filter)) {
            let command = builder.linux()?.make()?;
            let step = Step::begin(builder.cache(), &format!("Coccinelle on the {part}"), 90)?;
            let checked = check(command, folder);
            step.done();
            tally.record(&name, checked);
        }
    }
    Ok(())
}

fn check(mut make: Command, folder: &Path) -> Result<()> {
    make.args(["coccicheck", "MODE=report", "J=1"]).arg(format!("M={}", folder.display()));
    let output = Running::output_until(&mut make, "coccicheck", Instant::now() + LIMIT)?;
    let output = output.context("coccicheck did not end")?;
    ensure!(output.status.success(), "coccicheck failed:\n{}", String::from_utf8_lossy(&output.stderr));
    match unexplained(&String::from_utf8_lossy(&output.stdout))[..] {
        [] => Ok(()),
        ref found => bail!("{}", found.join("\n")),
    }
}

/// The lines of the form `file:line:column-column: message` that [`EXPLAINED`] does not have.
fn unexplained(report: &str) -> Vec<&str> {
    let finding = Regex::new(r"^.+\.[chS]:\d+:\d+-\d+: ?").expect("a valid expression");
    let is_explained =
        |line: &str| EXPLAINED.iter().any(|(file, message)| line.contains(file) && line.contains(message));
    report.lines().filter(|line| finding.is_match(line) && !is_explained(line)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_finding_is_explained_for_its_own_file_only() {
        let report = "warning: line 140: should noop_llseek be a metavariable?\n\
                      os-mk/decouple/core.c:324:18-21: ERROR: iterator variable bound on line 318 cannot be NULL\n\
                      os-mk/smp.c:3:1-2: ERROR: iterator variable bound on line 1 cannot be NULL\n";
        let found = super::unexplained(report);
        assert!(matches!(found[..], [line] if line.starts_with("os-mk/smp.c")), "{found:?}");
    }
}
