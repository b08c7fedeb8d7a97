//! Each page of the manual can be found from its index, and the lists that a person keeps agree with the sources.

use crate::module_borders::{captures, sources};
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

/// The index, and the pages of its parts. Each item of a list begins with a page.
fn pages_of_parts() -> BTreeSet<PathBuf> {
    let (index, item) = (docs().join("README.md"), Regex::new(r"(?m)^- \[.+?\]\((.+?)\)").unwrap());
    let text = fs::read_to_string(&index).unwrap();
    item.captures_iter(&text).map(|found| docs().join(&found[1])).chain([index]).collect()
}

/// The files of the module and of `common/`, by their paths below `module/`, or with `common/`.
fn files_of_driver() -> Vec<(String, String)> {
    let common = fs::read_dir(docs().join("../linux-guest-patches/common")).unwrap().map(Result::unwrap);
    let common =
        common.map(|file| (format!("common/{}", file.file_name().display()), fs::read_to_string(file.path()).unwrap()));
    sources().into_iter().map(|source| (source.path, source.text)).chain(common).collect()
}

#[test]
fn each_page_belongs_to_a_part() {
    let unlisted = &all_pages() - &pages_of_parts();
    assert!(unlisted.is_empty(), "add these pages to a part in docs/README.md: {unlisted:?}");
}

#[test]
fn the_page_of_locks_has_each_lock_of_the_module_and_no_other() {
    let definition = r"(?m)(?:DEFINE_(?:MUTEX|SPINLOCK|RAW_SPINLOCK|RWLOCK)\(|DECLARE_RWSEM\(|^\s+(?:struct mutex|(?:raw_)?spinlock_t) )(\w+)";
    let of_file = |(path, text): (String, String)| {
        captures(definition, &text).into_iter().map(move |lock| format!("`{lock}` | `{path}`"))
    };
    let defined = BTreeSet::from_iter(files_of_driver().into_iter().flat_map(of_file));
    let page = fs::read_to_string(docs().join("design/locks.md")).unwrap();
    let listed = BTreeSet::from_iter(captures(r"(?m)^\| (`\w+` \| `[^`]+`)", &page));
    assert!(defined == listed, "docs/design/locks.md and the sources differ in {:?}", &defined ^ &listed);
}

#[test]
fn the_map_of_the_module_has_each_file_in_the_row_of_its_folder() {
    let page = fs::read_to_string(docs().join("../linux-guest-patches/README.md")).unwrap();
    let is_listed = |path: &str| {
        let (folder, name) = path.split_once('/').unwrap_or(("", path));
        let start = match folder {
            "common" => "| ".to_owned(),
            "" => "| the top".to_owned(),
            _ => format!("| `{folder}/`"),
        };
        page.lines().any(|row| row.starts_with(&start) && row.contains(&format!("`{name}`")))
    };
    let paths = files_of_driver().into_iter().map(|(path, _)| path);
    let missing = Vec::from_iter(paths.filter(|path| path.ends_with(".c") && !is_listed(path)));
    assert!(missing.is_empty(), "linux-guest-patches/README.md lacks {missing:?}");
}

#[test]
fn the_path_of_one_system_call_names_functions_that_exist() {
    let page = fs::read_to_string(docs().join("design/system-call.md")).unwrap();
    let step = Regex::new(r"\| `(\S+)` \| `(\w+)` \|").unwrap();
    assert!(step.captures_iter(&page).count() > 5);
    for (_, [file, function]) in step.captures_iter(&page).map(|found| found.extract()) {
        let source = fs::read_to_string(docs().join("..").join(file)).unwrap();
        assert!([":", "("].iter().any(|end| source.contains(&format!("{function}{end}"))), "{file} has no {function}");
    }
}
