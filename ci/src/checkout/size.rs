//! Limits the size of the kernel, the code on which everything else depends.
//!
//! The test counts the lines of code in the kernel's Rust, assembler and linker script
//! (`microkernel/src`, `kcore`, `kobj`). Comments and blank lines do not count, so an explanation
//! costs nothing. Tests do not count, nor does code that is compiled only with the feature `check`,
//! for the fuzzer: items behind such an attribute, and the files of modules that are declared
//! behind one.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Lines of code that the kernel may have.
const LIMIT: usize = 10_100;

/// A file's lines without the items that do not count, and the names of the modules among these
/// items.
fn kept(text: &str) -> (Vec<&str>, Vec<&str>) {
    let (mut lines, mut modules) = (Vec::new(), Vec::new());
    let mut rest = text.lines();
    while let Some(line) = rest.next() {
        if !is_left_out(line) {
            lines.push(line);
            continue;
        }
        let mut depth = 0;
        for line in rest.by_ref().filter(|line| !line.trim_start().starts_with("//")) {
            let name =
                line.trim().trim_start_matches("pub ").strip_prefix("mod ").and_then(|name| name.strip_suffix(';'));
            modules.extend(name);
            depth += line.matches(['(', '[', '{']).count();
            depth -= line.matches([')', ']', '}']).count();
            if depth == 0 && line.ends_with([';', ',', '}']) {
                break;
            }
        }
    }
    (lines, modules)
}

/// Whether a line of a file with this extension has code. `comment` tells whether the line begins
/// inside a comment of several lines, and is updated for the next line. (The kernel has no comment
/// between code and code of one line.)
fn is_code(line: &str, extension: &str, comment: &mut bool) -> bool {
    let line = line.trim();
    if *comment || (extension == "ld" && line.starts_with("/*")) {
        *comment = !line.contains("*/");
        return line.split_once("*/").is_some_and(|(_, rest)| !rest.trim().is_empty());
    }
    !line.is_empty() && !line.starts_with(if extension == "s" { "#" } else { "//" })
}

/// Whether the item behind an attribute is for tests, or for the fuzzer's kernel.
fn is_left_out(line: &str) -> bool {
    let condition = line.trim().strip_prefix("#[cfg(").and_then(|rest| rest.strip_suffix(")]"));
    condition.is_some_and(|condition| {
        let test = condition.split(|c: char| !c.is_alphanumeric()).any(|word| word == "test");
        (test || condition.contains("feature = \"check\"")) && !condition.contains("not(")
    })
}

fn files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files(&path, found);
        } else if path
            .extension()
            .is_some_and(|extension| ["rs", "s", "ld"].map(Into::into).contains(&extension.to_owned()))
        {
            found.push(path);
        }
    }
}

/// The kernel's files, each with its lines of code.
fn kernel() -> Vec<(PathBuf, usize)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("microkernel");
    let mut found = vec![root.join("build.rs"), root.join("kernel.ld")];
    ["src", "kcore/src", "kobj/src"].iter().for_each(|folder| files(&root.join(folder), &mut found));
    let mut left_out = BTreeSet::new();
    let mut counted = Vec::new();
    for path in found {
        let text = fs::read_to_string(&path).unwrap();
        let (lines, modules) = kept(&text);
        let is_root = ["main.rs", "lib.rs", "mod.rs"].iter().any(|name| path.ends_with(name));
        let inside = if is_root { path.parent().unwrap().to_owned() } else { path.with_extension("") };
        left_out.extend(modules.iter().map(|module| inside.join(module)));
        let extension = path.extension().unwrap().to_str().unwrap().to_owned();
        let mut comment = false;
        let lines = lines.iter().filter(|line| is_code(line, &extension, &mut comment)).count();
        counted.push((path, lines));
    }
    counted.retain(|(path, _)| !left_out.iter().any(|module| path.with_extension("").starts_with(module)));
    counted
}

#[test]
fn the_kernel_keeps_its_limit_of_lines() {
    let files = kernel();
    let lines: usize = files.iter().map(|(_, lines)| lines).sum();
    let largest = files.iter().max_by_key(|(_, lines)| lines);
    assert!(lines < LIMIT, "{lines} lines of code; the largest file is {largest:?}");
    // Checks that the kernel's files were counted, and the others left out.
    let has = |name: &str| files.iter().any(|(path, lines)| path.ends_with(name) && *lines > 20);
    assert!(
        lines > LIMIT / 3 && ["src/sched.rs", "kobj/src/cspace.rs", "arch/trap.s", "kernel.ld"].into_iter().all(has)
    );
    assert!(!["src/check.rs", "src/attack.rs", "kobj/src/tests.rs", "kobj/src/tests/memory.rs"].into_iter().any(has));
}

#[test]
fn comments_and_blank_lines_are_no_code() {
    let counted = |text: &str, extension| {
        let mut comment = false;
        text.lines().filter(|line| is_code(line, extension, &mut comment)).count()
    };
    assert_eq!(counted("//! a\n\n/// b\nfn c() { // d\n    // e\n}\n#[inline]\n", "rs"), 3);
    assert_eq!(counted("# a\n.text\n2:  nop # b\n\n", "s"), 2);
    assert_eq!(counted("/* a\n   b */\nENTRY(c)\n  /* d */\n/* e */ f\n", "ld"), 2);
}

#[test]
fn only_items_for_tests_and_the_fuzzer_are_left_out() {
    let text = "\
use a::b;
#[cfg(feature = \"check\")]
use a::check;
#[cfg(any(test, feature = \"check\"))]
pub mod check;

#[cfg(not(feature = \"check\"))]
fn always() {
    #[cfg(feature = \"check\")]
    mk::check::look(
        1,
    );
    work(); // counted
}
#[cfg(target_os = \"none\")]
mod latest;
#[cfg(test)]
mod tests {
    fn f() {
    }
}
";
    let (lines, modules) = kept(text);
    assert_eq!(modules, ["check"]);
    assert_eq!(lines.len(), 8, "{lines:#?}");
    assert_eq!(lines[4], "    work(); // counted");
}
