//! `mk test lint`: linters on the files that are new since release 0.2.0, and the search for tests that never run.

mod clippy;
mod linters;
mod orphans;
mod sources;

use crate::checkout::host::Crates;
use crate::harness::tally::Tally;
use crate::harness::workspace::Workspace;
use anyhow::Result;
use mk_build::Builder;
use mk_build::earlier::NO_HISTORY;
use sources::{Language, Source};

/// Checks some files, and fails with the findings.
type Linter = fn(&Builder, &[&str]) -> Result<()>;

const LINTERS: &[(&str, Language, Linter)] = &[
    ("rustfmt", Language::Rust, linters::rustfmt),
    ("shellcheck", Language::Shell, linters::shellcheck),
    ("checkpatch", Language::KernelC, linters::checkpatch),
    ("ruff", Language::Python, linters::ruff),
    ("mypy", Language::Python, linters::mypy),
    ("clippy", Language::Rust, |builder, files| clippy::run(builder, Crates::Others, files)),
];

fn new_files(sources: &[Source], language: Language) -> Vec<&str> {
    let files = sources.iter().filter(|source| source.is_new && source.language() == Some(language));
    files.map(|source| source.path.as_str()).collect()
}

/// Clippy on the node manager's crates. Their dependencies take minutes, so this check goes with their tests.
pub fn of_manager(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let name = "lint: clippy finds nothing in gossip-mgr's new files";
    if filter.is_none_or(|filter| name.contains(filter)) {
        match Source::all(builder.tree().root())? {
            Some(sources) => {
                tally.record(name, clippy::run(builder, Crates::NodeManager, &new_files(&sources, Language::Rust)))
            }
            None => tally.leave_out(name, NO_HISTORY),
        }
    }
    Ok(())
}

/// Runs the checks whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let root = builder.tree().root();
    let Some(sources) = Source::all(root)? else {
        tally.leave_out("lint", NO_HISTORY);
        return Ok(());
    };
    let name = "lint: every crate, feature and test file belongs to a suite";
    if wanted(name) {
        tally.record(name, orphans::check(root, &Workspace::read(root)?, &sources));
    }
    for (name, language, linter) in LINTERS {
        let files = new_files(&sources, *language);
        let name = format!("lint: {name} finds nothing in new files");
        if !wanted(&name) {
            continue;
        }
        if files.is_empty() {
            tally.leave_out(&name, "no new file has its language");
        } else {
            tally.record(&name, linter(builder, &files));
        }
    }
    Ok(())
}
