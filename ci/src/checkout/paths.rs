//! Finds paths in the tools' sources that lead nowhere. CI runs only some of the suites, so a moved script would
//! otherwise be missed for many commits.

use regex::Regex;
use std::path::{Path, PathBuf};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The files of the tools with this extension, each with its text before its unit tests.
fn sources(extension: &str) -> Vec<(PathBuf, String)> {
    let root = glob::Pattern::escape(root().to_str().unwrap());
    let folders = ["ci", "mk/build", "mk/emulator", "mk/src", "fwq/lab"];
    let files = folders.map(|folder| glob::glob(&format!("{root}/{folder}/**/*.{extension}")).unwrap());
    let read = |file: PathBuf| {
        let text = std::fs::read_to_string(&file).unwrap();
        (file, text.split("#[test]").next().unwrap().to_owned())
    };
    files.into_iter().flatten().map(Result::unwrap).map(read).collect()
}

/// Each match of `pattern` must name a file in `folder`, or else beside its source.
fn assert_exist(extension: &str, pattern: &str, folder: Option<&str>) {
    let (pattern, mut count) = (Regex::new(pattern).unwrap(), 0);
    for (source, text) in sources(extension) {
        let base = folder.map_or(source.parent().unwrap().to_owned(), |folder| root().join(folder));
        for (_, [path]) in pattern.captures_iter(&text).map(|found| found.extract()) {
            assert!(base.join(path).exists(), "{} names {path}, which is not there", source.display());
            count += 1;
        }
    }
    assert!(count > 3, "{pattern} matches only {count} paths");
}

#[test]
fn the_files_that_suites_and_builds_name_exist() {
    let from_root = r#""((?:ci/tests|mk|fwq/lab|decouple/(?:tests|node)|linux-guest-patches/tests)/[\w./-]+)""#;
    assert_exist("rs", from_root, Some(""));
    assert_exist("rs", r#"script::file\([^,]+, "([^"]+)"\)"#, Some("ci/tests"));
}

#[test]
fn the_files_that_scripts_and_programs_take_from_other_folders_exist() {
    assert_exist("sh", r"shellcheck source=(\w\S+)", Some(""));
    assert_exist("sh", r"[ =I](\.\./\.\./[\w./-]+)", None);
    assert_exist("[ch]", r#"#include "(\.\./[^"]+)""#, None);
}
