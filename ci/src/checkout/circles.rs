//! Finds circles of dependencies between the files of a crate, from their text. Files in a circle
//! can only be understood, tested and replaced together.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// A module by its path in the crate.
type Module = Vec<String>;
/// A path, as written in the source or resolved.
type Names = Vec<String>;

/// The circles that are permitted: the crate, and the files that need one another.
const EXCEPTIONS: &[&str] = &[
    // Each object names the Untyped that paid for it, and an Untyped is an object. In a kernel that checks itself, all
    // objects report to `check`, which counts objects.
    "microkernel/kobj/src: check, header, untyped",
];

/// The modules of a crate with the paths in their text.
struct Crate {
    modules: BTreeMap<Module, Text>,
}

#[derive(Default)]
struct Text {
    /// The paths that the module uses.
    used: Vec<Names>,
    /// The names that the module re-exports, with their origin.
    given: BTreeMap<String, Names>,
}

impl Crate {
    fn read(source: &Path) -> Self {
        let mut texts = BTreeMap::new();
        for file in rust_files(source) {
            let text = code(&fs::read_to_string(&file).unwrap());
            let inside = file.strip_prefix(source).unwrap().with_extension("");
            let mut module: Module = inside.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
            if matches!(module.last().unwrap().as_str(), "mod" | "main" | "lib") {
                module.pop();
            }
            texts.insert(module, text);
        }
        let names: BTreeSet<Module> = texts.keys().cloned().collect();
        let modules = texts.iter().map(|(module, text)| (module.clone(), Text::of(text, module, &names)));
        let mut this = Self { modules: modules.collect() };
        // An exported macro belongs to the crate's root, whatever its module.
        for (module, text) in &texts {
            for (at, _) in text.match_indices("#[macro_export]\nmacro_rules! ") {
                let name = text[at..].split("macro_rules! ").nth(1).unwrap().split(' ').next().unwrap().to_owned();
                let path = ["crate".to_owned()].into_iter().chain(module.clone()).chain([name.clone()]).collect();
                this.modules.entry(Module::new()).or_default().given.insert(name, path);
            }
        }
        this
    }

    /// The module that a path in `module` leads to, through all re-exports.
    fn resolve(&self, module: &Module, path: &[String], depth: usize) -> Option<Module> {
        let (first, mut rest) = path.split_first()?;
        let mut at = match first.as_str() {
            "crate" => Module::new(),
            "self" => module.clone(),
            "super" => module[..module.len().checked_sub(1)?].to_vec(),
            child if self.modules.contains_key(&joined(module, child)) => joined(module, child),
            _ => return None,
        };
        while let Some((name, others)) = rest.split_first() {
            if name == "super" {
                at.pop();
            } else if self.modules.contains_key(&joined(&at, name)) {
                at.push(name.clone());
            } else {
                break;
            }
            rest = others;
        }
        if let Some((name, others)) = rest.split_first()
            && let Some(origin) = self.modules[&at].given.get(name)
            && depth < 8
        {
            let path: Names = origin.iter().chain(others).cloned().collect();
            return self.resolve(&at, &path, depth + 1);
        }
        (!at.is_empty()).then_some(at)
    }

    /// The modules that each module needs. A module may always use the modules above it.
    fn arrows(&self) -> BTreeMap<&Module, BTreeSet<Module>> {
        let needs = |module: &Module, text: &Text| {
            text.used
                .iter()
                .filter_map(|path| self.resolve(module, path, 0))
                .filter(|other| !module.starts_with(other))
                .collect()
        };
        self.modules.iter().map(|(module, text)| (module, needs(module, text))).collect()
    }

    /// The groups of modules that all need one another, directly or indirectly.
    fn circles(&self) -> Vec<Vec<String>> {
        let arrows = self.arrows();
        let reached: BTreeMap<&Module, BTreeSet<&Module>> =
            arrows.keys().map(|&module| (module, reach(&arrows, module))).collect();
        let circle_of = |module: &&Module| -> Vec<String> {
            let others = reached[*module].iter().filter(|other| reached[*other].contains(*module));
            others.map(|other| other.join("/")).collect()
        };
        arrows.keys().map(circle_of).filter(|circle| circle.len() > 1).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn joined(module: &Module, name: &str) -> Module {
    module.iter().cloned().chain([name.to_owned()]).collect()
}

fn reach<'a>(arrows: &'a BTreeMap<&'a Module, BTreeSet<Module>>, from: &Module) -> BTreeSet<&'a Module> {
    let mut seen = BTreeSet::new();
    let mut next: Vec<&Module> = arrows[from].iter().collect();
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            next.extend(&arrows[module]);
        }
    }
    seen
}

impl Text {
    fn of(text: &str, module: &Module, modules: &BTreeSet<Module>) -> Self {
        let mut this = Self::default();
        let mut body = String::new();
        let mut imported = BTreeMap::new();
        let mut rest = text;
        while let Some(at) = find_use(rest) {
            let end = at + rest[at..].find(';').unwrap_or(rest.len() - at);
            let public = rest[..at].trim_end().rsplit(['\n', ';', '}']).next().unwrap_or_default().trim();
            let public = public.starts_with("pub") && !public.contains(char::is_whitespace);
            for (path, name) in flattened(&rest[at + "use ".len()..end]) {
                imported.insert(name.clone(), path.clone());
                if public {
                    this.given.insert(name, path);
                } else {
                    this.used.push(path);
                }
            }
            body.push_str(&rest[..at]);
            rest = &rest[end..];
        }
        body.push_str(rest);
        let words = words(&body);
        for (i, word) in words.iter().enumerate() {
            let child = modules.contains(&joined(module, word));
            let begins = i == 0 || words[i - 1] != "::";
            if begins && (child || word == "crate" || word == "super" || imported.contains_key(word)) {
                let mut path = imported.get(word).cloned().unwrap_or_else(|| vec![word.clone()]);
                let mut at = i + 1;
                while at + 1 < words.len() && words[at] == "::" {
                    path.push(words[at + 1].clone());
                    at += 2;
                }
                if path.len() > 1 {
                    this.used.push(path);
                }
            }
        }
        this
    }
}

/// The position of the next `use`.
fn find_use(text: &str) -> Option<usize> {
    text.match_indices("use ").map(|(at, _)| at).find(|&at| {
        let before = text[..at].chars().next_back();
        before.is_none_or(|c| c.is_whitespace() || c == '{')
    })
}

/// The paths of a `use` tree such as `a::{b, c::{d, e as f}}`, each with its name in the module.
fn flattened(tree: &str) -> Vec<(Names, String)> {
    let names = |path: &str| -> Names {
        path.split("::").map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
    };
    let Some(open) = tree.find('{') else {
        let (path, name) = tree.split_once(" as ").unwrap_or((tree, tree.rsplit("::").next().unwrap_or_default()));
        return vec![(names(path), name.trim().to_owned())];
    };
    let before = names(&tree[..open]);
    let inside = &tree[open + 1..tree.rfind('}').unwrap_or(tree.len())];
    let mut depth = 0;
    let parts = inside.split(|c| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    let paths = parts.filter(|part| !part.trim().is_empty()).flat_map(flattened);
    let whole = |(path, name): (Names, String)| match (name.as_str(), before.last()) {
        ("self", Some(module)) => (before.clone(), module.clone()),
        _ => (before.iter().cloned().chain(path).collect(), name),
    };
    paths.map(whole).collect()
}

/// The names and `::` of a text in their order, separated by spaces.
fn words(text: &str) -> Vec<String> {
    let spaced: String = text.replace("::", " \u{1} ");
    let name = |c: char| c.is_alphanumeric() || c == '_' || c == '\u{1}';
    let spaced: String = spaced.chars().map(|c| if name(c) || c == ' ' { c } else { '\n' }).collect();
    let lines = spaced.split('\n').map(|line| line.split(' ').filter(|word| !word.is_empty()));
    lines
        .flat_map(|line| line.chain(["\n"]))
        .map(|word| if word == "\u{1}" { "::".to_owned() } else { word.to_owned() })
        .collect()
}

/// The text without comments, strings and the module of tests, whose words could be taken for paths.
fn code(text: &str) -> String {
    let text = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut code = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(['"', '/', '\'']) {
        let (before, from) = rest.split_at(at);
        code.push_str(before);
        let raw = before.trim_end_matches('#');
        let length = match from.strip_prefix('"') {
            _ if from.starts_with("//") => from.find('\n'),
            Some(inside) if raw.ends_with('r') => {
                let end = format!("\"{}", &before[raw.len()..]);
                inside.find(&end).map(|at| 1 + at + end.len())
            }
            Some(inside) => {
                let mut escaped = false;
                let end = inside.find(|c| {
                    let ends = c == '"' && !escaped;
                    escaped = c == '\\' && !escaped;
                    ends
                });
                end.map(|at| at + 2)
            }
            None => {
                let quote = ["'\"'", "'\\\"'"].into_iter().find(|quote| from.starts_with(quote));
                Some(quote.map_or(1, str::len))
            }
        };
        rest = &from[length.unwrap_or(from.len())..];
    }
    code + rest
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| match path.is_dir() {
            true => rust_files(&path),
            false if path.extension().is_some_and(|extension| extension == "rs") => vec![path],
            false => Vec::new(),
        })
        .collect()
}

/// The folders with the source files of all crates, by their path from the checkout's root.
fn crates(root: &Path, folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(root.join(folder)).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let inside = folder.join(&name);
        if name.starts_with('.') || ["target", "out"].contains(&name.as_str()) || !root.join(&inside).is_dir() {
            continue;
        }
        if name == "src" && root.join(folder).join("Cargo.toml").exists() {
            found.push(inside);
        } else {
            crates(root, &inside, found);
        }
    }
}

#[test]
fn no_files_need_one_another() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut folders = Vec::new();
    crates(root, Path::new(""), &mut folders);
    assert!(
        ["mk/src", "microkernel/src", "fwq/src"].iter().all(|known| folders.contains(&known.into())),
        "{folders:?}"
    );
    let circles = folders.iter().flat_map(|folder| {
        let circles = Crate::read(&root.join(folder)).circles().into_iter();
        circles.map(move |circle| format!("{}: {}", folder.display(), circle.join(", ")))
    });
    let circles: Vec<String> = circles.collect();
    let others: Vec<&String> = circles.iter().filter(|circle| !EXCEPTIONS.contains(&circle.as_str())).collect();
    assert!(others.is_empty(), "{others:#?}");
    assert_eq!(circles.len(), EXCEPTIONS.len(), "some exceptions are no longer needed: {EXCEPTIONS:#?}");
}

/// Checks that the search finds known dependencies, so that the test above cannot pass by seeing
/// nothing.
#[test]
fn arrows_are_found_through_names_that_are_given_on() {
    let kernel = Crate::read(&Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("microkernel/src"));
    let arrows = kernel.arrows();
    let module = |path: &str| path.split('/').map(str::to_owned).collect::<Module>();
    for (from, to) in [
        ("syscall", "dispatch"),          // a `use` in braces
        ("dispatch", "object/thread"),    // given on by object/mod.rs
        ("object/thread", "object/task"), // by `super`
        ("arch/memory", "arch"),          // none of these: see below
    ] {
        assert_eq!(arrows[&module(from)].contains(&module(to)), from != "arch/memory", "{from} needs {to}");
    }
    assert!(arrows.keys().all(|module| module.first().is_none_or(|first| first != "arch")
        || arrows[module].iter().all(|needed| needed[0] == "arch" || matches!(needed[0].as_str(), "log" | "shared"))));
}

/// The circles of some files, each given by its name and text.
fn circles_of(texts: &[(&str, &str)]) -> Vec<Vec<String>> {
    let names = texts.iter().map(|(name, _)| vec![(*name).to_owned()]).collect();
    let module = |(name, text): &(&str, &str)| {
        let module = vec![(*name).to_owned()];
        (module.clone(), Text::of(text, &module, &names))
    };
    Crate { modules: texts.iter().map(module).chain([(Module::new(), Text::default())]).collect() }.circles()
}

/// The search finds a circle like the one that once contained most of the kernel.
#[test]
fn a_circle_is_found() {
    let texts = [
        ("a", "use crate::b::{B, X};\nfn f() {}"),
        ("b", "pub use crate::c::X;\nfn f() { crate::c::g() }"),
        ("c", "use super::d::D;"),
        ("d", "struct S(super::a::A);"),
    ];
    assert_eq!(circles_of(&texts), [["a", "b", "c", "d"]]);
}

/// A file that imports a module needs the files whose names the module gives on.
#[test]
fn a_circle_through_an_imported_module_is_found() {
    let texts = [
        ("a", "use crate::b::{self, B};\nfn f() { b::X }"),
        ("b", "pub use crate::c::X;"),
        ("c", "struct S(super::a::A);"),
    ];
    assert_eq!(circles_of(&texts), [["a", "c"]]);
}
