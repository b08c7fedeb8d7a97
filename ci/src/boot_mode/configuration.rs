//! Linux's configuration: docs/boot/linux-config.md must explain each option that is on in Debian's
//! kernel and off in Tacet's.

use crate::harness::tally::Tally;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use glob::Pattern;
use mk_build::{Builder, debian_config};
use std::collections::BTreeSet;

const DOCUMENT: &str = "docs/boot/linux-config.md";

/// Compares Debian's configuration with the one of Tacet's Linux.
pub fn run(builder: &Builder, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let name = "linux: why an option of Debian's is off is told";
    // A Linux with a checker is built without modules.
    if wanted(name) && !builder.has_checker() {
        let ours = fs::read_to_string(&builder.linux()?.config)?;
        let table = fs::read_to_string(builder.tree().root().join(DOCUMENT))?;
        tally.record(name, compare(&debian_config()?, &ours, &table));
    }
    Ok(())
}

/// The options that are on, built in or as modules.
fn on(config: &str) -> BTreeSet<&str> {
    let set = |line| -> Option<&str> { Some(str::strip_prefix(line, "CONFIG_")?.split_once('=')?.0) };
    config.lines().filter(|line| line.ends_with("=y") || line.ends_with("=m")).filter_map(set).collect()
}

/// The patterns in the first column of the document's table.
fn patterns(table: &str) -> Result<Vec<Pattern>> {
    let cells = table.lines().filter(|line| line.starts_with("| `")).filter_map(|line| line.split('|').nth(1));
    cells
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .map(|text| Pattern::new(text).with_context(|| format!("{DOCUMENT}: {text}")))
        .collect()
}

fn compare(debian: &str, ours: &str, table: &str) -> Result<()> {
    let ours = on(ours);
    let missing: Vec<&str> = on(debian).into_iter().filter(|option| !ours.contains(option)).collect();
    let patterns = patterns(table)?;
    let unexplained: Vec<&str> =
        missing.iter().copied().filter(|option| !patterns.iter().any(|p| p.matches(option))).collect();
    if !unexplained.is_empty() {
        bail!("{DOCUMENT} does not say why these are off: {}", unexplained.join(" "));
    }
    let idle: Vec<&str> =
        patterns.iter().filter(|p| !missing.iter().any(|option| p.matches(option))).map(Pattern::as_str).collect();
    if !idle.is_empty() {
        bail!("{DOCUMENT} explains what is not off: {}", idle.join(" "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::compare;

    #[test]
    fn an_option_without_a_reason_and_a_reason_without_an_option_are_told() {
        let debian = "CONFIG_A=y\nCONFIG_XEN=m\nCONFIG_XEN_NET=y\nCONFIG_SIZE=64\n# CONFIG_OFF is not set\n";
        let (ours, table) = ("CONFIG_A=m\n", "| `XEN*` | not here |");
        assert!(compare(debian, ours, table).is_ok());
        assert!(compare(debian, "", table).unwrap_err().to_string().ends_with("off: A"));
        assert!(
            compare(debian, ours, &format!("{table}\n| `KVM` | nor |")).unwrap_err().to_string().ends_with("off: KVM")
        );
    }
}
