//! `mk doc hooks`: the tables of private functions in docs/module.md, from the module's own table and its sources.

use anyhow::{Context, Result};
use fs_err as fs;
use regex::Regex;
use std::path::{Path, PathBuf};

const PAGE: &str = "docs/module.md";
const MODULE: &str = "linux-guest-patches/module";
/// The page's end, from this line on, is generated.
const MARK: &str = "<!-- `mk doc hooks` writes the rest of this page. -->\n";

/// Writes the tables into their page again, and returns the page's path.
pub fn write(root: &Path) -> Result<PathBuf> {
    let path = root.join(PAGE);
    fs::write(&path, with_tables(root)?)?;
    Ok(path)
}

/// The text of all the module's sources.
fn sources(root: &Path) -> Result<String> {
    let pattern = format!("{}/**/*.c", glob::Pattern::escape(&root.join(MODULE).to_string_lossy()));
    glob::glob(&pattern)?.map(|path| Ok(fs::read_to_string(path?)?)).collect()
}

/// What the module does with a function.
fn use_of(name: &str, sources: &str) -> Result<&'static str> {
    let has = |pattern: &str| Regex::new(&pattern.replace("NAME", name)).map(|regex| regex.is_match(sources));
    Ok(if has(r"find_hidden\(NAME\)")? {
        "calls"
    } else if has(r#""NAME", \w+, \.only_watches"#)? {
        "watches"
    } else {
        "diverts"
    })
}

/// The text of a string literal of C, or of the macro that stands for one.
fn text_of<'a>(word: &'a str, table: &'a str) -> Result<&'a str> {
    let definition = || table.split_once(&format!("#define {word}\t"))?.1.lines().next();
    let literal = if word.starts_with('"') { Some(word) } else { definition() };
    Ok(literal.with_context(|| format!("private.c does not define {word}"))?.trim().trim_matches('"'))
}

fn with_tables(root: &Path) -> Result<String> {
    let (table, sources) = (fs::read_to_string(root.join(MODULE).join("compat/private.c"))?, sources(root)?);
    let page = fs::read_to_string(root.join(PAGE))?;
    let mut text = page.split_once(MARK).with_context(|| format!("{PAGE} lacks the line {MARK}"))?.0.to_owned() + MARK;
    // A row has the name, the need, the prototype, the purpose and the loss.
    let field = r#"\s*("[^"]*"|\w+)"#;
    let item = Regex::new(&format!(r#"/\* (Active [^*]+) \*/|\t\{{ "(\w+)", (\w+),{field},{field},{field}"#))?;
    for found in item.captures_iter(&table) {
        text += &match found.get(1) {
            Some(title) => {
                let head = "| function | the module | purpose | needed for | without it |\n|---|---|---|---|---|";
                format!("\n### {}\n\n{head}\n", title.as_str())
            }
            None => {
                let (name, purpose, loss) = (&found[2], text_of(&found[5], &table)?, text_of(&found[6], &table)?);
                let need = found[3].to_lowercase();
                format!("| `{name}` | {} it | {purpose} | {need} | {loss} |\n", use_of(name, &sources)?)
            }
        };
    }
    Ok(text)
}

#[test]
fn the_manual_has_each_private_function() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (page, table) = (root.join(PAGE), root.join(MODULE).join("compat/private.c"));
    let text = with_tables(&root).unwrap();
    assert!(text == fs::read_to_string(page).unwrap(), "{PAGE} is out of date: run `mk doc hooks`");
    let rows = text.split_once(MARK).unwrap().1.matches("\n| `").count();
    assert_eq!(rows, fs::read_to_string(table).unwrap().matches("\n\t{ \"").count());
    for row in ["`get_futex_key` | watches", "`select_task_rq_fair` | diverts", "`task_work_add` | calls"] {
        assert!(text.contains(row), "{row}");
    }
}
