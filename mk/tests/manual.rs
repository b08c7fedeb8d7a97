//! The manual stays short enough to be read. Words are counted as by `wc -w`.

use regex::Regex;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const MAX_WORDS: usize = 78_000;
const MAX_WORDS_OF_ADMINISTRATOR: usize = 15_000;

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("docs")
}

fn all_pages() -> BTreeSet<PathBuf> {
    let pattern = format!("{}/**/*.md", glob::Pattern::escape(docs().to_str().unwrap()));
    glob::glob(&pattern).unwrap().map(Result::unwrap).collect()
}

/// The index, and the pages of its first parts. Each part is a numbered line.
fn pages_of_parts(count: usize) -> BTreeSet<PathBuf> {
    let (index, link) = (docs().join("README.md"), Regex::new(r"\]\((.+?)\)").unwrap());
    let text = fs::read_to_string(&index).unwrap();
    let parts = text.lines().filter(|line| line.starts_with(char::is_numeric)).take(count);
    parts.flat_map(|part| link.captures_iter(part)).map(|found| docs().join(&found[1])).chain([index]).collect()
}

fn assert_within(pages: &BTreeSet<PathBuf>, budget: usize) {
    let words: usize = pages.iter().map(|page| fs::read_to_string(page).unwrap().split_whitespace().count()).sum();
    assert!(words <= budget, "{words} words exceed the budget of {budget}: cut repeats in {pages:#?}");
}

#[test]
fn each_page_belongs_to_a_part() {
    let unlisted = &all_pages() - &pages_of_parts(usize::MAX);
    assert!(unlisted.is_empty(), "add these pages to a part in docs/README.md: {unlisted:?}");
}

#[test]
fn the_administrators_pages_keep_their_budget() {
    let mut pages = pages_of_parts(5);
    pages.insert(docs().with_file_name("README.md"));
    assert_within(&pages, MAX_WORDS_OF_ADMINISTRATOR);
}

#[test]
fn the_whole_manual_keeps_its_budget() {
    assert_within(&all_pages(), MAX_WORDS);
}
