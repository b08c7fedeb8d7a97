//! Command lines that were written for an earlier release: its programs, verbs, options, values and defaults are all still
//! there.

use super::tally::Tally;
use crate::build::Builder;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Output};
use std::{env, fmt};

/// A line is `PROGRAM VERB... | -s, --option <VALUE> | [default: …] values: a,b`, or `PROGRAM VERB... | verb NAME`.
const RELEASES: &[(&str, &str)] = &[
    ("9a6c987", include_str!("../../tests/released/9a6c987.options")),
    ("6faa96f", include_str!("../../tests/released/6faa96f.options")),
    ("3ebbf13", include_str!("../../tests/released/3ebbf13.options")),
    ("f1f471f9", include_str!("../../tests/released/f1f471f9.options")),
    ("ecfa5d44", include_str!("../../tests/released/ecfa5d44.options")),
    ("5dc8a383", include_str!("../../tests/released/5dc8a383.options")),
];

/// The defaults that the help has put into other words, or to which it has added: the released text, and today's.
const REWORDED: &[(&str, &str)] = &[
    ("one for each compute core", "as many as the compute cores are enough for"),
    ("all five", "all"),
    // docs/releases.md names these three changes.
    (
        "the first five; with --full-node those of them that need no free core",
        "all; with --full-node those of them that need no free core",
    ),
    (
        "the first six; with --full-node those of them that need no free core",
        "all; with --full-node those of them that need no free core",
    ),
    ("10000, with --quick 1000", "10000 and --whole-storm; with --quick 1000"),
    ("out/run-DATE in the checkout", "out/run-DATE in the checkout; without one, in the current folder"),
    ("out/compare-DATE in the checkout", "out/compare-DATE in the checkout; without one, in the current folder"),
    ("out/apps-DATE in the checkout", "out/apps-DATE in the checkout; without one, in the current folder"),
    ("out/imbalance-DATE in the checkout", "out/imbalance-DATE in the checkout; without one, in the current folder"),
];

/// Each verb of a release, with its options and their values. A verb may have no option.
fn verbs(release: &str) -> BTreeMap<String, Vec<[&str; 2]>> {
    let mut verbs = BTreeMap::<_, Vec<_>>::new();
    for line in release.lines() {
        match line.splitn(3, " | ").collect::<Vec<_>>()[..] {
            [verb, option, values] => verbs.entry(verb.to_owned()).or_default().push([option, values]),
            [parent, child] => {
                verbs.entry(format!("{parent} {}", child.trim_start_matches("verb "))).or_default();
            }
            _ => panic!("a released line has neither an option nor a verb: {line}"),
        }
    }
    verbs
}

/// Compares each release's options with what the programs say of themselves today.
pub fn options(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let tools = builder.tools()?.folder;
    for (release, text) in RELEASES {
        let verbs = verbs(text);
        let programs: BTreeSet<_> = verbs.keys().filter_map(|verb| verb.split(' ').next()).collect();
        for program in programs {
            let name = format!("input: {program} takes the options that release {release} had");
            if filter.is_none_or(|filter| name.contains(filter)) {
                let own = verbs.iter().filter(|(verb, _)| verb.split(' ').next() == Some(program));
                tally.record(&name, all_there(&tools, own));
            }
        }
    }
    Ok(())
}

fn all_there<'a>(tools: &Path, verbs: impl Iterator<Item = (&'a String, &'a Vec<[&'a str; 2]>)>) -> Result<()> {
    let mut missing = Vec::new();
    for (verb, options) in verbs {
        let Output { status, stdout, stderr } = ask(tools, verb, &[])?;
        let [help, error] = [stdout, stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        // `tacet node` hands its verbs to programs that only the image has.
        if !status.success() && !error.contains("it comes with Tacet's image") {
            missing.push(format!("{verb}: {}", error.lines().next().unwrap_or("no help")));
            continue;
        }
        for what in options.iter().flat_map(|[option, values]| what_is_missing(&help, option, values)) {
            match what {
                // A former name of a value is taken, but not shown.
                Missing::Value(option, value) if ask(tools, verb, &[&option, &value])?.status.success() => {}
                what => missing.push(format!("{verb}: {what}")),
            }
        }
    }
    if missing.is_empty() { Ok(()) } else { bail!("{}", missing.join("\n")) }
}

/// Runs a verb with some arguments and then `--help`.
fn ask(tools: &Path, verb: &str, arguments: &[&str]) -> Result<Output> {
    let mut words = verb.split(' ');
    let program = words.next().context("a line without a program")?;
    let path = match program {
        "mk" => env::current_exe()?,
        _ => tools.join(program),
    };
    let output = Command::new(&path).args(words).args(arguments).arg("--help").output();
    output.with_context(|| format!("cannot run {}", path.display()))
}

#[derive(Debug, PartialEq)]
enum Missing {
    Option(String),
    Value(String, String),
    Default(String, String),
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Option(option) => write!(f, "no {option}"),
            Self::Value(option, value) => write!(f, "{option} no longer takes `{value}`"),
            Self::Default(option, value) => write!(f, "the default of {option} is no longer `{value}`"),
        }
    }
}

/// All that an option lacks of what it had. `values` is the last column of a release's line.
fn what_is_missing(help: &str, option: &str, values: &str) -> Vec<Missing> {
    let words = option.split(|c: char| c == ',' || c == '[' || c == '=' || c.is_whitespace());
    let names: Vec<&str> = words.filter(|word| word.starts_with('-')).collect();
    let default = values.strip_prefix("[default: ").and_then(|rest| Some(rest.split_once(']')?.0));
    let (first, described) = match names.first() {
        Some(&first) => (first, description(help, &names)),
        // An argument has no name that a script could use, so only its default counts.
        None => (option, Some(help.to_owned())),
    };
    let Some(described) = described else { return vec![Missing::Option(first.to_owned())] };
    let has_default = |text: &str| described.contains(&format!("[default: {text}]"));
    let is_kept = |old: &str| has_default(old) || REWORDED.iter().any(|&(was, is)| was == old && has_default(is));
    let changed = default.filter(|old| !is_kept(old)).map(|old| Missing::Default(first.to_owned(), old.to_owned()));
    let listed = values.split_once("values: ").map_or("", |(_, listed)| listed).trim_matches([' ', ']']);
    let gone = listed.split(',').map(str::trim).filter(|value| !value.is_empty() && !has_word(&described, value));
    gone.map(|value| Missing::Value(first.to_owned(), value.to_owned())).chain(changed).collect()
}

/// The help's text about the option with these names, as one line.
fn description(help: &str, names: &[&str]) -> Option<String> {
    // A line `- NAME: ...` describes a value.
    let begins = |line: &&str| line.trim_start().starts_with('-') && !line.trim_start().starts_with("- ");
    let mut lines = help.lines().skip_while(|line| !(begins(line) && names.iter().all(|name| has_word(line, name))));
    let own = [lines.next()?].into_iter().chain(lines.take_while(|line| !begins(line)));
    Some(Vec::from_iter(own.flat_map(str::split_whitespace)).join(" "))
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-' || c == '_')).any(|found| found == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "Usage: x\n\nOptions:\n  -c, --cores <LIST>  Which [default: one] [possible values: one, two]\n\
                        \x20     --now           At once\n\
                        \x20     --later[=<WHEN>]\n          Values:\n          - noon: at 12\n          - night: after 20\n";

    fn missing(option: &str, values: &str) -> String {
        Vec::from_iter(what_is_missing(HELP, option, values).iter().map(Missing::to_string)).join("; ")
    }

    #[test]
    fn an_option_that_is_gone_is_told() {
        assert_eq!(missing("-c, --cores <LIST>", "[default: one] values: one,two"), "");
        assert_eq!(missing("--now", ""), "");
        assert_eq!(missing("--cores <LIST>", "[possible values: one, two]"), "");
        assert_eq!(missing("--later[=<WHEN>]", "values: noon,night"), "");
        assert_eq!(missing("--never", ""), "no --never");
        assert_eq!(missing("-n, --now", ""), "no -n");
        assert_eq!(missing("[COMMAND]...", ""), "");
    }

    #[test]
    fn each_lost_value_and_a_changed_default_are_told() {
        let lost = "--cores no longer takes `three`; --cores no longer takes `four`";
        assert_eq!(missing("--cores <LIST>", "values: one,three,four"), lost);
        assert_eq!(missing("--cores <LIST>", "[default: two] "), "the default of --cores is no longer `two`");
        assert_eq!(missing("--now", "[default: one] "), "the default of --now is no longer `one`");
    }

    #[test]
    fn a_verb_without_options_is_asked_for() {
        let verbs = verbs("tacet | verb node\ntacet node | verb report\ntacet | -h, --help |  \n");
        assert_eq!(Vec::from_iter(verbs.keys()), ["tacet", "tacet node", "tacet node report"]);
    }
}
