//! The module's table of Linux's private functions is short and complete.

use crate::module_borders::{captures, sources};
use std::collections::BTreeSet;

/// Each private function is a risk with every new kernel, so these numbers may only fall.
const MAX_FUNCTIONS: usize = 50;
const MAX_VARIABLES: usize = 4;

#[test]
fn the_table_has_exactly_the_private_functions_that_the_module_uses() {
    let sources = sources();
    let all: String = sources.iter().map(|source| source.text.as_str()).collect();
    let in_all_sources = |pattern| BTreeSet::from_iter(captures(pattern, &all));
    let table = sources.iter().find(|source| source.path == "compat/private.c").unwrap();
    let listed = BTreeSet::from_iter(captures(r#"(?m)^\t\{ "(\w+)""#, &table.text));
    let mut used = in_all_sources(r"(?m)^\s+find_hidden\((\w+)\)");
    used.extend(in_all_sources(r#"DEFINE_WRAPPER\(\w+, \w+, "(\w+)""#));
    for hooks in in_all_sources(r"static struct decouple_hook \w+(?:\[\])? = ([^;]+);") {
        used.extend(captures(r#""(\w+)""#, &hooks));
    }
    assert_eq!(listed, used);
    assert!(listed.len() <= MAX_FUNCTIONS, "the table has {} functions", listed.len());
    assert!(in_all_sources(r#"decouple_find_variable\("(\w+)""#).len() <= MAX_VARIABLES);
}

#[test]
fn only_the_tables_readers_can_find_a_private_function() {
    for source in sources().iter().filter(|source| !source.path.starts_with("compat/")) {
        let found = captures(r"(register_k\w*probe|register_ftrace_\w+|kallsyms_\w+)", &source.text);
        assert_eq!(found, [""; 0], "{}", source.path);
    }
}
