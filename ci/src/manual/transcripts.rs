//! The transcripts in the manual: commands with the output that the suite `guides` has recorded.
//!
//! A page shows a transcript in a block of code behind the comment `<!-- transcript NAME -->`. The suite keeps its
//! recordings in out/transcripts, and `mk doc transcripts` copies them into the pages.

use anyhow::{Result, anyhow, ensure};
use fs_err as fs;
use mk_build::support::cache::sorted_names;
use regex::{Captures, Regex};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The text of each transcript, by its name.
pub type Recorded = BTreeMap<String, String>;

const KEPT: &str = "out/transcripts";
const EXTENSION: &str = ".transcript";

/// The parts of an output that differ from run to run, as patterns.
const VARYING: &[&str] = &[
    // In `tacet noise`: the causes that it has met, its conclusion from them, and the width of its tables.
    r"(?m)(^│.* (yes|partly|no|unknown) │\n)+└.*\n(The report has \d+ more rows?\.\n)?",
    r"(?ms)^verdict: \w.*?^  The job has",
    r"(?ms)^remedy 1: .*?^\[",
    "[─═]+",
    // In `decouple status`: the cores that a job has got, their system calls, and the tasks beside them.
    r"(?m)(^ +\d+  (service|running|idle)( +[\d-].*)?\n)+",
    r"(?m)(^core \d+: \w+ \d+ × .*\n)+",
    r"(?m)(^core \d+: its sibling, CPU \d+, was busy for .*\n)+",
    // The lesser tasks in a warning about siblings.
    r" ms, [^)\n]* ms\)",
    // A figure with its unit. Brackets mark one that is unsure.
    r"\(?<?\d[\d.,]*( ?(ns|µs|ms|s)\b| %)?\)?",
];

fn blocks() -> Regex {
    Regex::new(r"(?ms)^(?<head><!-- transcript (?<name>\S+) -->\n```console\n)(?<text>.*?)^```$").expect("valid")
}

fn pages(root: &Path) -> Result<Vec<PathBuf>> {
    let pattern = format!("{}/docs/**/*.md", glob::Pattern::escape(&root.to_string_lossy()));
    Ok(glob::glob(&pattern)?.collect::<Result<_, _>>()?)
}

/// The transcripts in a folder.
pub fn read(folder: &Path) -> Result<Recorded> {
    let mut recorded = Recorded::new();
    for file in sorted_names(folder)? {
        if let Some(name) = file.strip_suffix(EXTENSION) {
            let text = fs::read_to_string(folder.join(&file))?;
            recorded.insert(name.into(), text.lines().map(|line| format!("{}\n", line.trim_end())).collect());
        }
    }
    Ok(recorded)
}

/// Stores transcripts for [`write`].
pub fn keep(root: &Path, recorded: &Recorded) -> Result<()> {
    fs::create_dir_all(root.join(KEPT))?;
    recorded.iter().try_for_each(|(name, text)| Ok(fs::write(root.join(KEPT).join(name.clone() + EXTENSION), text)?))
}

/// Copies the stored transcripts into the pages, and returns the pages that have changed.
pub fn write(root: &Path) -> Result<Vec<PathBuf>> {
    ensure!(root.join(KEPT).exists(), "there is no {KEPT}: run `mk test guides` first");
    let (recorded, mut changed) = (read(&root.join(KEPT))?, Vec::new());
    for page in pages(root)? {
        let old = fs::read_to_string(&page)?;
        let new = blocks().replace_all(&old, |block: &Captures| {
            format!("{}{}```", &block["head"], recorded.get(&block["name"]).map_or(&block["text"], String::as_str))
        });
        if new != old {
            fs::write(&page, &*new)?;
            changed.push(page);
        }
    }
    Ok(changed)
}

/// A verdict for each recorded transcript, and for each one that the manual shows and that `is_due`.
pub fn compare(root: &Path, recorded: &Recorded, is_due: &dyn Fn(&str) -> bool) -> Result<Vec<(String, Result<()>)>> {
    let mut shown = Recorded::new();
    for page in pages(root)? {
        for block in blocks().captures_iter(&fs::read_to_string(&page)?).filter(|block| is_due(&block["name"])) {
            let is_first = shown.insert(block["name"].into(), block["text"].into()).is_none();
            ensure!(is_first, "{} repeats the transcript {}: link to it", page.display(), &block["name"]);
        }
    }
    let verdict = |name: &String| match (shown.get(name), recorded.get(name)) {
        (Some(shown), Some(recorded)) => agree(shown, recorded),
        (Some(_), None) => Err(anyhow!("no script of ci/tests/guides has recorded this transcript")),
        (None, _) => Err(anyhow!("no page shows this transcript")),
    };
    Ok(BTreeSet::from_iter(shown.keys().chain(recorded.keys()))
        .into_iter()
        .map(|it| (it.clone(), verdict(it)))
        .collect())
}

/// The parts of a transcript that each run repeats: each command as it is, and the words of its output. Line breaks do
/// not count, because they move with the width of a number.
fn constant_parts(transcript: &str) -> Vec<String> {
    let mut output = String::new();
    let mut parts = Vec::new();
    for line in transcript.lines() {
        if line.starts_with("$ ") || line.starts_with("# ") {
            parts.extend(masked_words(&std::mem::take(&mut output)));
            parts.push(line.to_owned());
        } else {
            output.extend([line, "\n"]);
        }
    }
    [parts, masked_words(&output)].concat()
}

fn masked_words(output: &str) -> Vec<String> {
    // The mask ends its line, so that a later pattern still finds the beginning of the next one.
    let mask =
        |text: String, pattern: &&str| Regex::new(pattern).expect("valid").replace_all(&text, "*\n").into_owned();
    VARYING.iter().fold(output.to_owned(), mask).split_whitespace().map(String::from).collect()
}

fn agree(shown: &str, recorded: &str) -> Result<()> {
    let [shown, recorded] = [shown, recorded].map(constant_parts);
    let same = shown.iter().zip(&recorded).take_while(|(shown, recorded)| shown == recorded).count();
    let around = |parts: &[String]| parts[same.saturating_sub(4)..parts.len().min(same + 6)].join(" ");
    ensure!(
        shown == recorded,
        "the page has `{}`, and the machine `{}`. If the machine is right, run `mk doc transcripts`, and read the page again",
        around(&shown),
        around(&recorded)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_figures_and_line_breaks_may_differ() {
        let shown = "$ run -n 3\nit lost 1.5 % in 20 ms\n";
        assert!(agree(shown, "$ run -n 3\nit lost 1,012 %\n  in 0.3 s\n").is_ok());
        for stale in ["$ run -n 4\nit lost 1.5 % in 20 ms\n", "$ run -n 3\nit won 1.5 % in 20 ms\n", "$ run -n 3\n"] {
            assert!(agree(shown, stale).is_err(), "{stale}");
        }
    }

    #[test]
    fn a_job_may_get_other_cores_and_make_other_calls() {
        let status = |rows, calls| format!("CORE  STATE\n{rows}core 1: {calls} 8 × 9.2 µs\nlayout: siblings\n");
        let shown = status("   1  running  7\n   3  idle  -\n", "read");
        assert!(agree(&shown, &status("   1  idle  -\n   3  running  7\n", "poll")).is_ok());
        assert!(agree(&shown, &status("   1  computes  7\n", "read")).is_err());
    }

    #[test]
    fn a_stale_page_fails_until_it_is_written_and_each_transcript_needs_both_sides() {
        let root = tempfile::tempdir().unwrap();
        let (root, block) =
            (root.path(), |name| format!("<!-- transcript {name} -->\n```console\n$ old\n```\nText.\n"));
        fs::create_dir(root.join("docs")).unwrap();
        fs::write(root.join("docs/a.md"), ["stale", "unrecorded", "other"].map(block).concat()).unwrap();
        let recorded = Recorded::from(["stale", "unshown"].map(|name| (name.into(), "$ new $1\n".into())));
        let failed = || {
            let verdicts = compare(root, &recorded, &|name| name != "other").unwrap();
            Vec::from_iter(verdicts.into_iter().filter(|(_, verdict)| verdict.is_err()).map(|(name, _)| name))
        };
        assert_eq!(failed(), ["stale", "unrecorded", "unshown"]);
        keep(root, &recorded).unwrap();
        assert_eq!(write(root).unwrap().len(), 1);
        assert_eq!(failed(), ["unrecorded", "unshown"]);
    }
}
