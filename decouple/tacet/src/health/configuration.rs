//! The options with which `tacet.service` runs `tacet on`.

use std::io::ErrorKind;

use anyhow::{Context, Result, anyhow};
use clap::Parser;

use crate::arguments::{Arguments, On, Verb};

pub const FILE: &str = "/etc/default/tacet";

/// `None` if the file or its variable is missing. The site then passes its options in another way.
pub fn read() -> Result<Option<On>> {
    match std::fs::read(FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        bytes => parse(&String::from_utf8_lossy(&bytes.with_context(|| format!("cannot read {FILE}"))?)),
    }
}

/// systemd removes quotes twice: when it reads the variable, and when it splits the value into words.
fn parse(text: &str) -> Result<Option<On>> {
    let text = text.replace("\\\n", "");
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let Some(first) = lines.iter().rposition(|line| line.starts_with("TACET_OPTIONS=")) else { return Ok(None) };
    // A value in quotes may have several lines.
    let assignment = (first..lines.len()).find_map(|last| shlex::split(&lines[first..=last].join(" ")));
    let words = assignment.and_then(|words| shlex::split(words.join(" ").split_once('=')?.1));
    let words = words.with_context(|| format!("{FILE}: TACET_OPTIONS lacks a closing quote"))?;
    match Arguments::try_parse_from(["tacet".into(), "on".into()].into_iter().chain(words)) {
        Ok(Arguments { verb: Verb::On(options) }) => Ok(Some(options)),
        Ok(_) => unreachable!("the verb is on"),
        Err(error) => {
            let said = error.to_string();
            let reason = said.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
            Err(anyhow!("{FILE}: TACET_OPTIONS: {reason}; see tacet on --help"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn the_file_is_read_as_systemd_reads_it() {
        for text in [
            "TACET_OPTIONS=\"--siblings --group 'a b'\"",
            "TACET_OPTIONS=--guarded\r\n # TACET_OPTIONS=\r\n TACET_OPTIONS='--siblings --group=\"a b\"'\r\nX=1\r\n",
            "TACET_OPTIONS=\"--siblings \\\n --group\n'a b'\"\n",
        ] {
            let options = parse(text).unwrap().unwrap();
            assert!(options.siblings && !options.guarded && options.group.as_deref() == Some("a b"), "{text}");
        }
        assert!(parse("# TACET_OPTIONS=--siblings\n").unwrap().is_none());
        assert!(parse("TACET_OPTIONS=\n").unwrap().is_some());
    }

    #[test]
    fn a_wrong_value_is_named_with_its_file() {
        let said = |text| parse(text).err().unwrap().to_string();
        assert!(said("TACET_OPTIONS=--sibling").starts_with("/etc/default/tacet: TACET_OPTIONS: unexpected argument"));
        assert!(said("TACET_OPTIONS=\"--siblings\n").ends_with("lacks a closing quote"));
    }
}
