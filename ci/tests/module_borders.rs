//! The folders of the kernel module depend on each other in one direction. The module's Makefile has their order.

use regex::Regex;
use std::collections::HashMap;
use std::fs::{read_dir, read_to_string};
use std::path::Path;

pub struct Source {
    pub path: String,
    /// The place of the file's folder in the order. The files beside the Makefile have the highest.
    level: usize,
    pub text: String,
}

pub fn captures(pattern: &str, text: &str) -> Vec<String> {
    // The sources are ASCII, and classes of Unicode take long to compile.
    let pattern = regex::bytes::RegexBuilder::new(pattern).unicode(false).build().unwrap();
    pattern.captures_iter(text.as_bytes()).map(|found| String::from_utf8_lossy(&found[1]).into_owned()).collect()
}

pub fn sources() -> Vec<Source> {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../linux-guest-patches/module");
    let mut folders = captures(r"addprefix (\w+/),", &read_to_string(module.join("Makefile")).unwrap());
    folders.push(String::new());
    let comment = Regex::new(r"(?s)/\*.*?\*/").unwrap();
    let mut sources = Vec::new();
    for (level, folder) in folders.iter().enumerate() {
        for entry in read_dir(module.join(folder)).unwrap().map(Result::unwrap) {
            let path = format!("{folder}{}", entry.file_name().display());
            if path.ends_with(".c") || path.ends_with(".h") {
                let text = comment.replace_all(&read_to_string(entry.path()).unwrap(), "").into_owned();
                sources.push(Source { path, level, text });
            } else if entry.path().is_dir() && !["include", "unbuilt"].contains(&path.as_str()) {
                assert!(folders.contains(&format!("{path}/")), "the Makefile has no line for {path}/");
            }
        }
    }
    sources
}

/// Each use of a function, a variable or a header of a higher folder.
fn upward_uses(sources: &[Source]) -> Vec<String> {
    let definition = Regex::new(r"(?m)^(\w+) [^;=(\n]*\b(decouple_\w+)(?:[(;\[]| =)").unwrap();
    let name = Regex::new(r"decouple_\w+|[\w/]+\.h").unwrap();
    let mut levels = HashMap::new();
    for source in sources {
        levels.insert(source.path.clone(), source.level);
        let defined = definition.captures_iter(&source.text).filter(|found| &found[1] != "static");
        if source.path.ends_with(".c") {
            levels.extend(defined.map(|found| (found[2].to_owned(), source.level)));
        }
    }
    let mut found = Vec::new();
    for source in sources {
        for used in name.find_iter(&source.text).map(|used| used.as_str()) {
            if levels.get(used).is_some_and(|&level| level > source.level) {
                found.push(format!("{} uses {used}", source.path));
            }
        }
    }
    found
}

#[test]
fn the_modules_folders_keep_their_borders() {
    let mut sources = sources();
    let text = "#include \"thread/thread.h\"\n\tdecouple_monitor();".into();
    sources.push(Source { path: "planted.c".into(), level: 1, text });
    assert_eq!(upward_uses(&sources), ["planted.c uses thread/thread.h", "planted.c uses decouple_monitor"]);
}

/// The files of `folder` that are left when each file is removed that calls none of the remaining ones.
fn files_in_cycles(sources: &[Source], folder: &str) -> Vec<String> {
    let is_in = |source: &&Source| source.path.starts_with(folder) && source.path.ends_with(".c");
    let mut left = Vec::from_iter(sources.iter().filter(is_in).map(|source| {
        let defined = captures(r"(?m)^(?:\w[\w ]* \**)?(decouple_\w+)\(", &source.text);
        (source.path.clone(), defined, captures(r"(decouple_\w+)\(", &source.text))
    }));
    while let Some(leaf) = left.iter().position(|(path, _, used)| {
        left.iter().all(|(other, defined, _)| other == path || !defined.iter().any(|name| used.contains(name)))
    }) {
        left.remove(leaf);
    }
    left.into_iter().map(|(path, ..)| path).collect()
}

#[test]
fn the_files_within_the_modules_lowest_folders_have_borders_too() {
    let mut sources = sources();
    for folder in ["compat/", "core/", "memory/", "placement/", "steer/", "counters/"] {
        assert_eq!(files_in_cycles(&sources, folder), [""; 0], "{folder}");
    }
    sources.iter_mut().filter(|source| source.path == "core/link.c").for_each(|link| link.text += " decouple_park(");
    assert!(files_in_cycles(&sources, "core/").contains(&"core/launch.c".into()));
}
