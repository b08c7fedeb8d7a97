//! Each page of the manual can be found from its index.

use regex::Regex;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("docs")
}

fn all_pages() -> BTreeSet<PathBuf> {
    let pattern = format!("{}/**/*.md", glob::Pattern::escape(docs().to_str().unwrap()));
    glob::glob(&pattern).unwrap().map(Result::unwrap).collect()
}

/// The index, and the pages of its parts. Each part is a numbered line.
fn pages_of_parts() -> BTreeSet<PathBuf> {
    let (index, link) = (docs().join("README.md"), Regex::new(r"\]\((.+?)\)").unwrap());
    let text = fs::read_to_string(&index).unwrap();
    let parts = text.lines().filter(|line| line.starts_with(char::is_numeric));
    parts.flat_map(|part| link.captures_iter(part)).map(|found| docs().join(&found[1])).chain([index]).collect()
}

#[test]
fn each_page_belongs_to_a_part() {
    let unlisted = &all_pages() - &pages_of_parts();
    assert!(unlisted.is_empty(), "add these pages to a part in docs/README.md: {unlisted:?}");
}
