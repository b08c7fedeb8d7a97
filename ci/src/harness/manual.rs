//! The table of suites in docs/reference/mk.md.

use super::suite::Tier;
use crate::table::SUITES;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::{Path, PathBuf};

const PAGE: &str = "docs/reference/mk.md";
const HEAD: &str = "| suite | first tier | CPU, s | tests |\n|---|---|---|---|\n";

/// Writes the table into its page again, and returns the page's path.
pub fn write(root: &Path) -> Result<PathBuf> {
    let path = root.join(PAGE);
    fs::write(&path, with_table(&fs::read_to_string(&path)?)?)?;
    Ok(path)
}

fn with_table(page: &str) -> Result<String> {
    let parts = page.split_once(HEAD).and_then(|(before, rest)| Some((before, rest.split_once("\n\n")?.1)));
    let (before, after) = parts.with_context(|| format!("{PAGE} has no table that begins with\n{HEAD}"))?;
    let rows = SUITES.iter().map(|suite| {
        let tier = match suite.tier {
            Tier::Quick => "`--quick`".to_owned(),
            Tier::Default => "default".to_owned(),
            Tier::Full(slice) => format!("`--slice {}`", slice.name()),
            Tier::All => "`--all`".to_owned(),
        };
        let time = suite.cpu_seconds.map_or("not run".to_owned(), |seconds| seconds.to_string());
        let short = match suite.short {
            [] => String::new(),
            names => format!(". Short form: `{}`", names.join("`, `")),
        };
        format!("| `{}` | {tier} | {time} | {}{short} |\n", suite.name, suite.about)
    });
    Ok(format!("{before}{HEAD}{}\n{after}", rows.collect::<String>()))
}

#[test]
fn the_manual_has_the_table_of_suites() {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE)).unwrap();
    assert!(with_table(&page).unwrap() == page, "{PAGE} is out of date: run `mk test --write-table`");
}
