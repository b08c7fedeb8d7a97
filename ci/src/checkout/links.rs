//! Finds links and file names in the documentation that lead nowhere.

use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Folders with build results and other people's files.
const LEFT_OUT: &[&str] = &["target", "out", "corpus", "artifacts", "coverage"];

/// All files and folders of the checkout, by their path from its root.
fn checkout() -> BTreeSet<String> {
    fn add(root: &Path, folder: &str, found: &mut BTreeSet<String>) {
        for entry in fs::read_dir(root.join(folder)).expect("the folder is there") {
            let entry = entry.expect("readable");
            let name = entry.file_name().into_string().expect("names are UTF-8");
            if name.starts_with('.') || LEFT_OUT.contains(&name.as_str()) {
                continue;
            }
            let path = if folder.is_empty() { name } else { format!("{folder}/{name}") };
            if entry.file_type().expect("readable").is_dir() {
                add(root, &path, found);
            }
            found.insert(path);
        }
    }
    let mut found = BTreeSet::new();
    add(root(), "", &mut found);
    found
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("mk/ is in the checkout")
}

/// The path of `target`, which a file in `folder` names.
fn resolve(folder: &str, target: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// The anchors of a page: its headings in lower case, with hyphens for spaces and without other punctuation.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut is_code = false;
    let headings = text.lines().filter(|line| {
        is_code ^= line.starts_with("```");
        !is_code && line.starts_with('#')
    });
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    headings.map(anchor).collect()
}

/// The links of `page` that lead to no file or heading, and the file names between backticks that do not exist. Only
/// names that begin with a folder of the checkout are looked up, since others may be files of a running system. A page
/// may leave out the first folders of a path.
fn broken(page: &str, pages: &BTreeMap<String, String>, files: &BTreeSet<String>) -> Vec<String> {
    let text = &pages[page];
    let folder = page.rsplit_once('/').map_or("", |(folder, _)| folder);
    let link = Regex::new(r"\]\(([^)\s]+)\)").expect("valid");
    let leads_nowhere = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { page.to_owned() } else { resolve(folder, file) };
        let has_anchor = || pages.get(&file).is_none_or(|text| anchors(text).contains(anchor));
        !files.contains(&file) || !anchor.is_empty() && !has_anchor()
    };
    let links = link.captures_iter(text).map(|found| found.get(1).expect("the group").as_str());
    let links = links.filter(|target| !target.contains("://") && leads_nowhere(target));
    let name = Regex::new(r"`([\w.-]+/[\w./-]+)`").expect("valid");
    let names = name.captures_iter(text).map(|found| found.get(1).expect("the group").as_str());
    let names = names.filter(|name| {
        let top = name.split('/').next().expect("a first part");
        let end = format!("/{}", name.trim_end_matches('/'));
        files.contains(top) && !files.iter().any(|file| format!("/{file}").ends_with(&end))
    });
    links.chain(names).map(|target| format!("{page}: {target}")).collect()
}

#[test]
fn links_and_file_names_in_the_documentation_exist() {
    let files = checkout();
    let read = |path: &String| (path.clone(), fs::read_to_string(root().join(path)).expect("readable"));
    let pages: BTreeMap<String, String> = files.iter().filter(|path| path.ends_with(".md")).map(read).collect();
    assert!(pages.contains_key("README.md") && pages.len() > 10, "{:?}", pages.keys());
    let broken: Vec<String> = pages.keys().flat_map(|page| broken(page, &pages, &files)).collect();
    assert!(broken.is_empty(), "these lead nowhere:\n{}", broken.join("\n"));
}

#[test]
fn wrong_links_are_found() {
    let text = "# One: `two`\n[a](b.md) [c](b.md#one-two) [d](b.md#three) [e](../f.md) [g](https://h/i.md)\n\
                `mk/src/x.rs` `mk/src` `etc/passwd`";
    let pages = BTreeMap::from(["a", "b"].map(|name| (format!("docs/{name}.md"), text.to_owned())));
    let files = ["docs", "docs/a.md", "docs/b.md", "mk", "mk/src"].map(str::to_owned).into();
    let found = ["docs/a.md: b.md#three", "docs/a.md: ../f.md", "docs/a.md: mk/src/x.rs"];
    assert_eq!(broken("docs/a.md", &pages, &files), found);
}
