//! The tracked file with each suite's last passing commits. A suite is *stale* if one of its inputs differs from there.
//!
//! A record (`records.rs`) tells one machine that a suite has passed. This file tells all clones.

use super::changes;
use super::suite::Suite;
use anyhow::{Context, Result, bail, ensure};
use fs_err as fs;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub const FILE: &str = ".ci/passed";
const NEVER: &str = "-";

/// The columns of the file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// At least the part that the suite's first tier runs.
    Short,
    /// The suite as `--all` runs it.
    Whole,
}

/// A suite that has to run again.
pub struct Stale<'a> {
    pub suite: &'a Suite,
    /// The inputs that have changed. Without a commit to compare with, these are all paths of the suite's row.
    pub files: Vec<String>,
    pub reason: String,
}

pub struct Ledger {
    root: PathBuf,
    comment: String,
    /// By the suite's name, and then by `Form`.
    commits: BTreeMap<String, [Option<String>; 2]>,
}

impl Ledger {
    pub fn read(root: &Path) -> Result<Self> {
        let mut ledger = Self { root: root.into(), comment: String::new(), commits: BTreeMap::new() };
        let is_commit = |word: &str| word == NEVER || word.len() >= 7 && word.bytes().all(|c| c.is_ascii_hexdigit());
        for (line, number) in fs::read_to_string(root.join(FILE))?.lines().zip(1..) {
            match &Vec::from_iter(line.split_whitespace())[..] {
                [] => {}
                _ if line.starts_with('#') => ledger.comment += &format!("{line}\n"),
                [short, whole, name @ ..] if is_commit(short) && is_commit(whole) && !name.is_empty() => {
                    let commits = [short, whole].map(|&word| (word != NEVER).then(|| word.to_owned()));
                    let is_new = ledger.commits.insert(name.join(" "), commits).is_none();
                    ensure!(is_new, "{FILE}:{number}: this suite has a line already; keep the later commits");
                }
                _ => bail!("{FILE}:{number}: a line is `COMMIT COMMIT SUITE`, with `{NEVER}` for no commit"),
            }
        }
        Ok(ledger)
    }

    /// Fails for a line whose suite is gone. A suite without a line has never passed.
    pub fn check(&self, suites: &[Suite]) -> Result<()> {
        for name in self.commits.keys() {
            ensure!(suites.iter().any(|suite| suite.name == name), "{FILE} names `{name}`, which is no suite");
        }
        Ok(())
    }

    /// The suites that have not passed in this form since their inputs have changed. A commit that the clone lacks
    /// proves nothing, so its suites are stale.
    pub fn stale<'a>(&self, suites: impl IntoIterator<Item = &'a Suite>, form: Form) -> Vec<Stale<'a>> {
        let mut differences = BTreeMap::new();
        let stale = suites.into_iter().filter_map(|suite| {
            let wholly = |reason| Some(Stale { suite, files: suite.inputs().map(String::from).collect(), reason });
            let Some(commit) = self.commits.get(suite.name).and_then(|commits| commits[form as usize].as_ref()) else {
                return wholly("no pass is recorded".to_owned());
            };
            let Ok(changed) = differences.entry(commit).or_insert_with(|| self.changed_since(commit)) else {
                return wholly(format!("git does not find {commit} here, so all counts as changed"));
            };
            let files = Vec::from_iter(changed.iter().filter(|file| suite.depends_on(file)).cloned());
            let reason = format!("{} of its files changed since {commit}", files.len());
            (!files.is_empty()).then_some(Stale { suite, files, reason })
        });
        stale.collect()
    }

    /// Leaves out this file, because its own update would otherwise make suites stale.
    fn changed_since(&self, commit: &str) -> Result<Vec<String>> {
        Ok(changes::since(&self.root, commit)?.into_iter().filter(|file| file != FILE).collect())
    }

    /// The checkout's commit. Fails if the files differ from it, because a test of them says nothing about the commit.
    fn clean_head(&self) -> Result<String> {
        let changed = self.changed_since("HEAD").context("this needs a clone")?;
        ensure!(changed.is_empty(), "commit or remove these files first: {}", changed.join(", "));
        changes::head(&self.root)
    }

    /// Enters the checkout's commit for the suites that have passed, and returns their names.
    pub fn record(
        mut self,
        suites: &'static [Suite],
        passed_form: impl Fn(&'static Suite) -> Result<Option<Form>>,
    ) -> Result<Vec<&'static str>> {
        let (head, mut text, mut names) = (self.clean_head()?, self.comment, Vec::new());
        for suite in suites {
            let mut commits = self.commits.remove(suite.name).unwrap_or_default();
            if let Some(form) = passed_form(suite)? {
                // The whole suite includes its short form.
                commits[..=form as usize].fill(Some(head.clone()));
                names.push(suite.name);
            }
            let [short, whole] = commits.each_ref().map(|commit| commit.as_deref().unwrap_or(NEVER));
            text += &format!("{short:12}  {whole:12}  {}\n", suite.name);
        }
        ensure!(!names.is_empty(), "no suite has passed on this machine with these sources and the default options");
        fs::write(self.root.join(FILE), text)?;
        Ok(names)
    }

    /// Fails unless each suite has passed whole with the sources of the checkout's commit, which it returns.
    pub fn allow_release(&self, suites: &[Suite]) -> Result<String> {
        let (head, stale) = (self.clean_head()?, self.stale(suites, Form::Whole));
        let lines = String::from_iter(stale.iter().map(|stale| format!("  {}: {}\n", stale.suite.name, stale.reason)));
        ensure!(
            stale.is_empty(),
            "{head} cannot be released, because these suites are stale:\n{lines}\
             run `mk test --all` and `mk test --record`, and commit {FILE}"
        );
        Ok(head)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::changes::play;
    use crate::harness::suite::Paths::{Checks, Uses};
    use crate::table::SUITES;
    use std::sync::LazyLock;
    use tempfile::TempDir;

    static TWO: LazyLock<[Suite; 2]> = LazyLock::new(|| {
        [
            Suite { name: "one", paths: &[Checks(&["a", ".ci"])], ..SUITES[0].clone() },
            Suite { name: "two words", paths: &[Checks(&["b"]), Uses(&["c"])], ..SUITES[0].clone() },
        ]
    });

    fn clone() -> TempDir {
        let clone = tempfile::tempdir().unwrap();
        play(clone.path(), "git init -q .; mkdir .ci; echo '# Why.' >.ci/passed; touch a b c other; commit");
        clone
    }

    fn stale(root: &Path, form: Form) -> Vec<&'static str> {
        Ledger::read(root).unwrap().stale(&*TWO, form).iter().map(|stale| stale.suite.name).collect()
    }

    fn record(root: &Path, forms: [Option<Form>; 2]) -> Result<Vec<&'static str>> {
        Ledger::read(root)?.record(&*TWO, |suite| Ok(forms[usize::from(suite.name != "one")]))
    }

    #[test]
    fn a_suite_is_stale_until_its_pass_is_recorded_and_again_after_a_change_of_its_paths() {
        let clone = clone();
        let root = clone.path();
        assert_eq!(stale(root, Form::Short), ["one", "two words"]);
        assert_eq!(record(root, [None, Some(Form::Short)]).unwrap(), ["two words"]);
        assert_eq!(stale(root, Form::Short), ["one"]);
        record(root, [Some(Form::Short), None]).unwrap();
        play(root, "grep -qx '# Why.' .ci/passed; echo x >other; commit");
        assert!(stale(root, Form::Short).is_empty());
        play(root, "echo x >c; commit");
        assert_eq!(stale(root, Form::Short), ["two words"]);
    }

    #[test]
    fn a_release_needs_a_whole_pass_of_each_suite_and_a_clean_checkout() {
        let clone = clone();
        let root = clone.path();
        let refusal = || Ledger::read(root).unwrap().allow_release(&*TWO).err().map(|error| error.to_string());
        record(root, [Some(Form::Whole), Some(Form::Short)]).unwrap();
        assert!(refusal().is_some_and(|text| text.contains("two words: no pass") && !text.contains("one:")));
        record(root, [Some(Form::Short), Some(Form::Whole)]).unwrap();
        play(root, "commit");
        assert_eq!(refusal(), None);
        play(root, "echo x >a");
        assert!(refusal().unwrap().contains("commit or remove these files first: a"));
        play(root, "commit");
        assert!(refusal().unwrap().contains("one: 1 of its files changed"));
    }

    #[test]
    fn nothing_is_recorded_for_edited_files_or_without_a_pass() {
        let clone = clone();
        assert!(record(clone.path(), [None, None]).is_err());
        play(clone.path(), "echo x >a");
        assert!(record(clone.path(), [Some(Form::Whole); 2]).is_err());
        assert_eq!(fs::read_to_string(clone.path().join(FILE)).unwrap(), "# Why.\n");
    }

    #[test]
    fn all_is_stale_in_a_shallow_clone_and_without_a_history() {
        let clone = clone();
        record(clone.path(), [Some(Form::Whole); 2]).unwrap();
        play(clone.path(), "commit; git clone -q --depth 1 \"file://$PWD\" shallow");
        let shallow = clone.path().join("shallow");
        for script in ["true", "rm -rf .git ../.git"] {
            play(&shallow, script);
            let stale = Ledger::read(&shallow).unwrap().stale(&*TWO, Form::Short);
            assert!(stale.len() == 2 && stale[0].reason.contains("does not find") && stale[0].files[0] == "a");
        }
    }

    #[test]
    fn a_wrong_line_is_refused() {
        let clone = clone();
        for (text, fault) in [
            ("- one", ":1: a line is"),
            ("HEAD - one", ":1: a line is"),
            ("- - one\n- - one", ":2: this suite has a line"),
            ("- - three", "`three`, which is no suite"),
        ] {
            fs::write(clone.path().join(FILE), text).unwrap();
            let error = Ledger::read(clone.path()).and_then(|ledger| ledger.check(&*TWO)).unwrap_err();
            assert!(error.to_string().contains(fault), "{error}");
        }
    }
}
