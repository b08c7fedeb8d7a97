//! Finds the words of a command that a program reads as code, such as the text of `sh -c`.

const SHELLS: [&str; 10] = ["sh", "bash", "rbash", "dash", "ash", "ksh", "mksh", "zsh", "yash", "posh"];
/// These programs give the argument of `-c` to a shell whose rules of quoting are other ones, or unknown.
const OTHER_SHELLS: [&str; 8] = ["csh", "tcsh", "fish", "su", "runuser", "sg", "flock", "script"];
/// These commands give their arguments to a shell.
const EVALUATORS: [&str; 6] = ["eval", "trap", "ssh", "rsh", "pdsh", "watch"];
/// Interpreters, and the letters of their options for code.
const INTERPRETERS: [(&str, &str); 8] = [
    ("python", "c"),
    ("perl", "eE"),
    ("ruby", "e"),
    ("node", "ep"),
    ("Rscript", "e"),
    ("R", "e"),
    ("julia", "eE"),
    ("gnuplot", "e"),
];
const AWKS: [&str; 3] = ["awk", "gawk", "mawk"];

/// How a word of a command is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// The word is an ordinary argument.
    Text,
    /// A POSIX shell reads the word once.
    Shell,
    /// Another kind of shell reads the word, or shells read it more than once.
    Unquotable,
    /// An interpreter such as Python reads the word.
    Other,
}

/// The language of each word. A shell may stand anywhere, as in `nice timeout 60 bash -ec TEXT`.
pub fn languages(words: &[String]) -> Vec<Language> {
    let mut languages = vec![Language::Text; words.len()];
    for (at, word) in words.iter().enumerate() {
        let (name, arguments) = (program(word), &words[at + 1..]);
        let behind = |letters| arguments.iter().position(|word| has_option(word, letters)).map(|option| option + 1);
        let found = if SHELLS.contains(&name) {
            let text = operand(arguments, &["-o", "+o", "-O", "+O", "--rcfile", "--init-file"]);
            let language = match arguments.get(text) {
                Some(text) if evaluates(text) => Language::Unquotable,
                _ => Language::Shell,
            };
            behind("c").filter(|next| *next <= text).map(|_| (text, language))
        } else if OTHER_SHELLS.contains(&name) && !word.starts_with('.') {
            behind("c").map(|text| (text, Language::Unquotable))
        } else if let Some((_, letters)) = INTERPRETERS.iter().find(|(known, _)| *known == name) {
            behind(letters).filter(|text| *text <= operand(arguments, &[])).map(|text| (text, Language::Other))
        } else if AWKS.contains(&name) && behind("f").is_none() {
            Some((operand(arguments, &["-v", "-F"]), Language::Other))
        } else if matches!(name, "ssh" | "rsh" | "pdsh") {
            languages[at + 1..].fill(Language::Unquotable);
            break;
        } else {
            None
        };
        if let Some((text, language)) = found.filter(|(text, _)| *text < arguments.len()) {
            languages[at + 1 + text] = language;
            break;
        }
    }
    languages
}

/// The name of a program without its directory and its version.
fn program(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word).trim_end_matches(|last: char| last.is_ascii_digit() || last == '.')
}

fn has_option(word: &str, letters: &str) -> bool {
    let options = word.strip_prefix('-').filter(|options| options.chars().all(char::is_alphanumeric));
    options.is_some_and(|options| options.contains(|letter| letters.contains(letter)))
}

/// The position of the first argument that is neither an option nor the value of one.
fn operand(arguments: &[String], with_value: &[&str]) -> usize {
    let mut at = 0;
    while let Some(word) = arguments.get(at).filter(|word| word.starts_with(['-', '+'])) {
        let has_value = |option: &&str| option == word || option.len() == 2 && has_option(word, &option[1..]);
        at += 1 + usize::from(with_value.iter().any(has_value));
    }
    at
}

/// Whether a shell's text may give a part of itself to a shell again. `sh FILE` does not.
fn evaluates(text: &str) -> bool {
    text.split(['\n', ';', '|', '&', '(', ')', '`', '<', '>']).any(|command| {
        let words: Vec<&str> = command.split_whitespace().map(|word| word.trim_matches(['"', '\'', '\\'])).collect();
        words.iter().enumerate().any(|(at, word)| {
            let (name, arguments) = (program(word), &words[at + 1..]);
            let is_shell = SHELLS.contains(&name) || matches!(*word, "$SHELL" | "${SHELL}" | "$BASH");
            let has_text = arguments.iter().any(|word| has_option(word, "c"));
            let has_file = arguments.first().is_some_and(|word| !word.starts_with(['-', '+']) && word.len() > 1);
            EVALUATORS.contains(&name) || is_shell && !has_file || OTHER_SHELLS.contains(&name) && has_text
        })
    })
}
