//! Command lines that were written for an earlier release: its programs, verbs, options and values are all still there.

use super::tally::Tally;
use crate::build::Builder;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::{env, fmt};

/// A line is `PROGRAM VERB... | -s, --option <VALUE> | [default: …] values: a,b`.
const RELEASES: &[(&str, &str)] = &[
    ("9a6c987", include_str!("../../tests/released/9a6c987.options")),
    ("6faa96f", include_str!("../../tests/released/6faa96f.options")),
    ("3ebbf13", include_str!("../../tests/released/3ebbf13.options")),
    ("f1f471f9", include_str!("../../tests/released/f1f471f9.options")),
];

/// Compares each release's options with what the programs say of themselves today.
pub fn options(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    for (release, text) in RELEASES {
        let mut verbs: BTreeMap<&str, Vec<[&str; 2]>> = BTreeMap::new();
        for line in text.lines() {
            let [verb, option, values] = line.splitn(3, " | ").collect::<Vec<_>>()[..] else {
                // `PROGRAM | verb NAME`: its own lines follow, if it has options.
                continue;
            };
            verbs.entry(verb).or_default().push([option, values]);
        }
        let programs: BTreeSet<_> = verbs.keys().filter_map(|verb| verb.split(' ').next()).collect();
        for program in programs {
            let name = format!("input: {program} takes the options that release {release} had");
            if filter.is_none_or(|filter| name.contains(filter)) {
                let own = verbs.iter().filter(|(verb, _)| verb.split(' ').next() == Some(program));
                tally.record(&name, all_there(builder, own));
            }
        }
    }
    Ok(())
}

fn all_there<'a>(builder: &Builder, verbs: impl Iterator<Item = (&'a &'a str, &'a Vec<[&'a str; 2]>)>) -> Result<()> {
    let mut missing = Vec::new();
    for (verb, options) in verbs {
        let (_, help) = ask(builder, verb, &[])?;
        for [option, values] in options {
            match is_missing(&help, option, values) {
                // A former name of a value is taken, but not shown.
                Some(Missing::Value(option, value)) if ask(builder, verb, &[&option, &value])?.0 => {}
                Some(what) => missing.push(format!("{verb}: {what}")),
                None => {}
            }
        }
    }
    if missing.is_empty() { Ok(()) } else { bail!("{}", missing.join("\n")) }
}

/// Runs a verb with some arguments and then `--help`: whether the arguments were taken, and the help.
fn ask(builder: &Builder, verb: &str, arguments: &[&str]) -> Result<(bool, String)> {
    let mut words = verb.split(' ');
    let program = words.next().context("a line without a program")?;
    let path = match program {
        "mk" => env::current_exe()?,
        _ => builder.tools()?.folder.join(program),
    };
    let output = Command::new(&path).args(words).args(arguments).arg("--help").output();
    let output = output.with_context(|| format!("cannot run {}", path.display()))?;
    Ok((output.status.success(), String::from_utf8(output.stdout)?))
}

#[derive(Debug, PartialEq)]
enum Missing {
    Option(String),
    Value(String, String),
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Option(option) => write!(f, "no {option}"),
            Self::Value(option, value) => write!(f, "{option} no longer takes `{value}`"),
        }
    }
}

/// What an option lacks of what it had.
fn is_missing(help: &str, option: &str, values: &str) -> Option<Missing> {
    let words = option.split(|c: char| c == ',' || c == '[' || c == '=' || c.is_whitespace());
    let names: Vec<&str> = words.filter(|word| word.starts_with('-')).collect();
    let first = names.first()?;
    // A line `- NAME: ...` describes a value.
    let begins = |line: &&str| line.trim_start().starts_with('-') && !line.trim_start().starts_with("- ");
    let lines: Vec<&str> = help.lines().collect();
    let at = lines.iter().position(|line| begins(line) && names.iter().all(|name| has_word(line, name)));
    let Some(at) = at else { return Some(Missing::Option((*first).to_owned())) };
    let end = lines[at + 1..].iter().position(begins).map_or(lines.len(), |next| at + 1 + next);
    let described = lines[at..end].join("\n");
    let listed = values.split_once("values: ").map_or("", |(_, listed)| listed).trim_matches([' ', ']']);
    let gone = listed.split(',').map(str::trim).find(|value| !value.is_empty() && !has_word(&described, value))?;
    Some(Missing::Value((*first).to_owned(), gone.to_owned()))
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-' || c == '_')).any(|found| found == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "Usage: x\n\nOptions:\n  -c, --cores <LIST>  Which [possible values: one, two]\n      --now           At once\n\
                        \x20     --later[=<WHEN>]\n          Values:\n          - noon: at 12\n          - night: after 20\n";

    #[test]
    fn an_option_that_is_gone_is_told() {
        assert_eq!(is_missing(HELP, "-c, --cores <LIST>", "[default: one] values: one,two"), None);
        assert_eq!(is_missing(HELP, "--now", ""), None);
        assert_eq!(is_missing(HELP, "--cores <LIST>", "[possible values: one, two]"), None);
        assert_eq!(is_missing(HELP, "--later[=<WHEN>]", "values: noon,night"), None);
        assert_eq!(is_missing(HELP, "--never", "").unwrap().to_string(), "no --never");
        assert_eq!(is_missing(HELP, "-n, --now", "").unwrap().to_string(), "no -n");
        let three = is_missing(HELP, "--cores <LIST>", "values: one,three").unwrap();
        assert_eq!(three.to_string(), "--cores no longer takes `three`");
        assert_eq!(is_missing(HELP, "[COMMAND]...", ""), None);
    }
}
