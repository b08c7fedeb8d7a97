//! `mk doc site`: the manual as a site with a search, built by MkDocs from the checkout's Markdown.
//!
//! The pages keep their paths, so the same links work on the site, on a forge and in the packages. The site's menu comes
//! from the lists in docs/README.md, so a new page is named in one place.

use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::support::cache::{Cache, Key};
use mk_build::support::progress::Step;
use regex::Regex;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The version is fixed, because a new warning must not fail an unchanged checkout.
const MKDOCS: &str = "mkdocs==1.6.1";
/// The site has these files and folders.
const SOURCES: [&str; 7] = [
    "docs",
    "README.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "linux-guest-patches/README.md",
    "linux-guest-patches/SMP.md",
];
/// The theme would keep each cell of a table on one line.
const STYLE: &str = ".wy-table-responsive table td, .wy-table-responsive table th { white-space: normal }\n\
                     .wy-nav-content { max-width: 1000px }\n";

/// Fetches MkDocs by pip, or finds it fetched. Returns its folder of modules.
fn mkdocs(cache: &Cache) -> Result<PathBuf> {
    cache.stage("mkdocs", &Key::new(MKDOCS).finish(), |out| {
        let (mut step, mut command) = (Step::begin(cache, "MkDocs", 10)?, Command::new("python3"));
        step.run(command.args(["-m", "pip", "install", MKDOCS, "--target"]).arg(out), "the download of MkDocs")?;
        step.done();
        Ok(())
    })
}

/// Each heading of the index that has a list of pages, with those pages.
fn menu(index: &str) -> Vec<Value> {
    let item = Regex::new(r"(?m)^- \[(.+?)\]\((.+?)\)").expect("valid");
    let entry = |item: regex::Captures| {
        let path = item[2].strip_prefix("../").map_or_else(|| format!("docs/{}", &item[2]), String::from);
        json!({ item[1].replace('`', ""): path })
    };
    let parts = index.split("\n## ").skip(1).filter_map(|part| part.split_once('\n'));
    let parts = parts.map(|(title, text)| (title, Vec::from_iter(item.captures_iter(text).map(entry))));
    parts.filter(|(_, pages)| !pages.is_empty()).map(|(title, pages)| json!({ title: pages })).collect()
}

fn configuration(index: &str) -> Value {
    let first = [json!({"Tacet": "README.md"}), json!({"The manual": "docs/README.md"})];
    json!({
        "site_name": "Tacet",
        "docs_dir": "pages",
        "use_directory_urls": false,
        // The theme would load its highlighter from another server.
        "theme": {"name": "readthedocs", "highlightjs": false},
        "extra_css": ["manual.css"],
        "validation": {"anchors": "warn", "absolute_links": "warn", "unrecognized_links": "warn"},
        "nav": ([&first[..], &menu(index)].concat()),
    })
}

/// Builds the site as the folder `out`. Fails for a link to a missing page or heading.
pub fn build(root: &Path, cache: &Cache, out: &Path) -> Result<()> {
    let (modules, work) = (mkdocs(cache)?, tempfile::tempdir()?);
    let (mut step, pages) = (Step::begin(cache, "the manual's site", 5)?, work.path().join("pages"));
    fs::create_dir(&pages)?;
    let mut copy = Command::new("cp");
    step.run(copy.args(["-r", "--parents"]).args(SOURCES).arg(&pages).current_dir(root), "the copy of the pages")?;
    fs::write(pages.join("manual.css"), STYLE)?;
    // JSON is a form of YAML.
    let index = fs::read_to_string(root.join("docs/README.md"))?;
    fs::write(work.path().join("mkdocs.yml"), configuration(&index).to_string())?;
    let mut command = Command::new("python3");
    command.args(["-m", "mkdocs", "build", "--strict"]).env("PYTHONPATH", modules).current_dir(&work);
    step.run(&mut command, "MkDocs").context("the manual has a fault")?;
    fs::create_dir_all(out.with_file_name(""))?;
    let mut copy = Command::new("cp");
    fwq::earlier::replace(out, || {
        step.run(copy.arg("-r").arg(work.path().join("site")).arg(out), "the copy of the site")
    })?;
    step.done();
    Ok(())
}

#[test]
fn the_menu_has_the_parts_of_the_index_that_list_pages() {
    let index =
        "# Index\n\n## Questions\n\n[no item](a.md)\n\n## Use\n\n- [`run`](a.md): how, [too](b.md)\n- [Up](../C.md)\n";
    assert_eq!(menu(index), [json!({"Use": [{"run": "docs/a.md"}, {"Up": "C.md"}]})]);
}
