//! The site's options of `tacet on`. This is the only reader of their file: `tacet on` and `tacet health` both use it.
//!
//! The options may ask for the guard or keep users out. So a line that is not understood is an error, and is never passed over.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Parser;

use crate::arguments::{Arguments, On, Verb};

pub const FILE: &str = "/etc/default/tacet";
const VARIABLE: &str = "TACET_OPTIONS";

/// `None` if the file or its variable is missing.
pub fn read() -> Result<Option<On>> {
    words_in(Path::new(FILE))?.map(|words| options(&words, [])).transpose()
}

/// The options of the file, and after them the words that follow `tacet on`.
pub fn with_typed(typed: impl IntoIterator<Item = OsString>) -> Result<On> {
    let words = words_in(Path::new(FILE))?;
    let is_exported = std::env::var_os(VARIABLE).is_some_and(|value| !value.is_empty());
    ensure!(
        words.is_some() || !is_exported,
        "{VARIABLE} is set in the environment, and counts only in {FILE}: set it there"
    );
    combine(&words.unwrap_or_default(), typed)
}

fn combine(words: &[String], typed: impl IntoIterator<Item = OsString>) -> Result<On> {
    let configured = options(words, [])?;
    let all = options(words, typed).context("the options of this command do not fit to the configured ones")?;
    // The unit's command line has only the default of this option.
    Ok(On { probation: configured.probation.or(all.probation), ..all })
}

fn options(words: &[String], typed: impl IntoIterator<Item = OsString>) -> Result<On> {
    let configured = ["tacet", "on"].into_iter().chain(words.iter().map(String::as_str)).map(OsString::from);
    match Arguments::try_parse_from(configured.chain(typed)) {
        Ok(Arguments { verb: Verb::On(options) }) => Ok(options),
        Ok(_) => unreachable!("the verb is on"),
        Err(error) => {
            let said = error.to_string();
            let reason = said.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
            Err(anyhow!("{FILE}: {VARIABLE}: {reason}; see tacet on --help"))
        }
    }
}

fn words_in(file: &Path) -> Result<Option<Vec<String>>> {
    match std::fs::read_to_string(file) {
        // A link that leads nowhere stands for options that cannot be read, as on a file system that is not mounted.
        Err(error) if error.kind() == ErrorKind::NotFound && !file.is_symlink() => Ok(None),
        text => parse(&text.with_context(|| format!("cannot read {FILE}"))?),
    }
}

/// Takes comments, and one assignment as a shell or systemd would read it. Quotes are removed twice: from the value, and
/// from the words in it.
fn parse(text: &str) -> Result<Option<Vec<String>>> {
    let mut lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim_end));
    let mut found = None;
    while let Some((number, line)) = lines.next() {
        let place = format!("{FILE}, line {number}");
        // An editor may show such a character as the end of a comment.
        let is_hidden = |c: char| c != '\t' && (c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'));
        ensure!(
            !line.contains(is_hidden),
            "{place} has a control character: save the file as UTF-8 with Unix line ends"
        );
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let (name, value) = line.split_once('=').unwrap_or_default();
        if !matches!(Vec::from_iter(name.split_whitespace())[..], [VARIABLE] | ["export", VARIABLE]) {
            bail!("{place} is not understood: the file may have only comments and {VARIABLE}=\"OPTIONS\"");
        }
        ensure!(found.is_none(), "{place} sets {VARIABLE} a second time: put all options into one line");
        // A value goes on in the next line within quotes, and after a backslash.
        let (mut value, unclosed) = (value.to_owned(), || format!("{place}: {VARIABLE} lacks a closing quote"));
        let unquoted = loop {
            match shlex::split(&value) {
                Some(parts) => break parts.join(" "),
                None => value = format!("{value}\n{}", lines.next().with_context(unclosed)?.1),
            }
        };
        ensure!(
            !unquoted.contains(['$', '`']),
            "{place}: no shell reads this file, so write out what $ or ` stands for"
        );
        found = Some(shlex::split(&unquoted).with_context(unclosed)?);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(text: &str, typed: &str) -> Result<On> {
        combine(&parse(text)?.unwrap_or_default(), typed.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_options_apply_in_each_usual_spelling() {
        for text in [
            "TACET_OPTIONS=\"--guarded --group 'a b'\"",
            "export TACET_OPTIONS=\"--guarded --group 'a b'\" # why\n",
            "\u{feff}TACET_OPTIONS = '--guarded --group=\"a b\"'\r\n\r\n # TACET_OPTIONS=\r\n; old\r\n",
            "# A comment ends with its line \\\nTACET_OPTIONS=\"--guarded \\\n --group\n'a b'\"\n",
            "TACET_OPTIONS=\"\n# --siblings\n--guarded\n--group 'a b'\"\n",
            "TACET_OPTIONS=--guarded \\\n  --group \"'a b'\"\n",
        ] {
            let options = with(text, "").unwrap();
            assert!(options.guarded && !options.siblings && options.group.as_deref() == Some("a b"), "{text}");
        }
        assert_eq!(parse("# TACET_OPTIONS=--siblings\n").unwrap(), None);
        assert_eq!(parse("TACET_OPTIONS=\n").unwrap(), Some(Vec::new()));
    }

    #[test]
    fn a_line_that_is_not_understood_is_refused_with_its_place() {
        for (text, cause) in [
            ("TACET_OPTIONS=--sibling", "/etc/default/tacet: TACET_OPTIONS: unexpected argument"),
            ("TACET_OPTIONS=\u{201c}--guarded\u{201d}", "unexpected argument"),
            ("\nTACET_OPTIONS=\"--siblings\n", "line 2: TACET_OPTIONS lacks a closing quote"),
            ("TACET_OPTION=--guarded", "line 1 is not understood"),
            ("TACET_OPTIONS+=--guarded", "line 1 is not understood"),
            ("TACET_OPTIONS=--siblings\n--guarded", "line 2 is not understood"),
            (". /etc/default/other", "line 1 is not understood"),
            ("TACET_OPTIONS=--guarded\nTACET_OPTIONS=--siblings", "line 2 sets TACET_OPTIONS a second time"),
            ("TACET_OPTIONS=\"--group $GROUP\"", "no shell reads this file"),
            ("# options\rTACET_OPTIONS=--guarded\r", "line 1 has a control character"),
            ("#\0 \0i\0n\0 \0U\0T\0F\0-\x001\x006\0", "line 1 has a control character"),
        ] {
            let error = with(text, "").err().expect(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn typed_options_add_to_the_configured_ones() {
        let text = "TACET_OPTIONS='--guarded --group hpc --cores 2 --probation 9'";
        let options = with(text, "--cores 3 --if-needed --probation 300").unwrap();
        assert!(options.guarded && options.if_needed && options.group.is_some());
        assert_eq!((options.cores.as_deref(), options.probation), (Some("3"), Some(9)));
        assert!(with(text, "--all-users").is_err());
    }

    #[test]
    fn only_a_missing_file_means_no_options() {
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("file"), folder.path().join("link"));
        std::os::unix::fs::symlink(&file, &link).unwrap();
        assert!(words_in(&file).unwrap().is_none() && words_in(&link).is_err());
        std::fs::write(&file, b"\xff\xfeT\0").unwrap();
        assert!(words_in(&file).is_err());
    }
}
