//! Finds the words of a command that a program reads as code, such as the text of `sh -c`.

const SHELLS: [&str; 10] = ["sh", "bash", "rbash", "dash", "ash", "ksh", "mksh", "zsh", "yash", "posh"];
/// These programs give the argument of `-c` to a shell whose rules of quoting are other ones, or unknown.
const OTHER_SHELLS: [&str; 8] = ["csh", "tcsh", "fish", "su", "runuser", "sg", "flock", "script"];
/// These commands give their arguments to a shell.
const EVALUATORS: [&str; 6] = ["eval", "trap", "ssh", "rsh", "pdsh", "watch"];
/// Interpreters, and the letters of their options for code.
const INTERPRETERS: [(&str, &str); 15] = [
    ("python", "c"),
    ("perl", "eE"),
    ("ruby", "e"),
    ("pypy", "c"),
    ("ipython", "c"),
    ("node", "ep"),
    ("nodejs", "ep"),
    ("lua", "e"),
    ("php", "rBRE"),
    ("octave", ""),
    ("matlab", "r"),
    ("Rscript", "e"),
    ("R", "e"),
    ("julia", "eE"),
    ("gnuplot", "e"),
];
/// The long options by which interpreters take code.
const CODE_OPTIONS: [&str; 6] = ["--eval", "--print", "--run", "--source", "--expression", "-batch"];
/// The arguments behind a file with one of these ends belong to that script.
const SCRIPT_ENDS: [&str; 9] = [".py", ".pl", ".rb", ".js", ".R", ".r", ".jl", ".lua", ".php"];
const AWKS: [&str; 4] = ["awk", "gawk", "mawk", "nawk"];

/// The kinds of code that differ in the characters which a value may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Python and most others.
    Usual,
    /// Perl and Ruby read `@name` within a string.
    WithSigils,
    /// A script of sed, which has no quotes.
    Sed,
    /// `NAME=VALUE` among the arguments of awk.
    AwkAssignment,
}

/// How a word of a command is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// The word is an ordinary argument.
    Text,
    /// A POSIX shell reads the word once.
    Shell,
    /// Another kind of shell reads the word, or shells read it more than once.
    Unquotable,
    /// The word is joined with others to the text of an unknown shell, as the arguments of `ssh` are.
    Fragment,
    /// An interpreter such as Python reads the word.
    Other(Dialect),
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
            behind("c").or(long_option(arguments, "--command")).map(|text| (text, Language::Unquotable))
        } else if name == "sbatch" {
            long_option(arguments, "--wrap").map(|text| (text, Language::Unquotable))
        } else if let Some(code) = code_of(name, arguments) {
            code.iter().for_each(|&(text, dialect)| languages[at + 1 + text] = Language::Other(dialect));
            code.first().map(|&(text, dialect)| (text, Language::Other(dialect)))
        } else if matches!(name, "ssh" | "rsh" | "pdsh") || name == "env" && behind("S") == Some(1) {
            let is_whole = matches!(name, "ssh" | "rsh") && host(arguments) + 2 == arguments.len();
            languages[at + 1..].fill(Language::Fragment);
            if is_whole {
                languages[words.len() - 1] = Language::Unquotable;
            }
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

/// The position of the text that a shell of the Bourne family reads.
pub fn shell_text(words: &[String]) -> Option<usize> {
    let languages = languages(words);
    let text = languages.iter().position(|language| *language != Language::Text)?;
    let has_shell = words[..text].iter().any(|word| SHELLS.contains(&program(word)));
    (has_shell && matches!(languages[text], Language::Shell | Language::Unquotable)).then_some(text)
}

/// The position of the host among the arguments of ssh.
fn host(arguments: &[String]) -> usize {
    let mut at = 0;
    while let Some(option) = arguments.get(at).and_then(|word| word.strip_prefix('-')) {
        at += 1 + usize::from(option.len() == 1 && "BbcDEeFIiJLlmOoPpQRSWw".contains(option));
    }
    at
}

/// The positions of the words that an interpreter reads as code; none if `name` is no interpreter.
fn code_of(name: &str, arguments: &[String]) -> Option<Vec<(usize, Dialect)>> {
    let with = |dialect| move |at| (at, dialect);
    if name == "sed" {
        return Some(script_of(arguments, &["-l"]).into_iter().map(with(Dialect::Sed)).collect());
    }
    if AWKS.contains(&name) {
        let code = script_of(arguments, &["-v", "-F"]);
        let others = (0..arguments.len()).filter(|at| !code.contains(at) && arguments[*at].contains('='));
        return Some(
            code.iter().copied().map(with(Dialect::Usual)).chain(others.map(with(Dialect::AwkAssignment))).collect(),
        );
    }
    let (_, letters) = INTERPRETERS.iter().find(|(known, _)| *known == name)?;
    let dialect = if matches!(name, "perl" | "ruby") { Dialect::WithSigils } else { Dialect::Usual };
    Some(code(name, arguments, letters).into_iter().map(with(dialect)).collect())
}

/// The positions of the script of awk or sed: the values of `-e`, or else the first operand unless `-f` names a file.
fn script_of(arguments: &[String], with_value: &[&str]) -> Vec<usize> {
    let mut code = Vec::new();
    for (at, word) in arguments.iter().enumerate() {
        let letters = word.strip_prefix('-').unwrap_or_default().trim_start_matches(['n', 'r', 's', 'u', 'z', 'E']);
        if letters == "e" || CODE_OPTIONS.contains(&&**word) {
            code.push(at + 1);
        } else if letters.starts_with('e') || word.split_once('=').is_some_and(|(name, _)| CODE_OPTIONS.contains(&name))
        {
            code.push(at);
        }
    }
    if code.is_empty() && !arguments.iter().any(|word| word.starts_with("-f") || word.starts_with("--file")) {
        code.push(operand(arguments, with_value));
    }
    code.retain(|at| *at < arguments.len());
    code
}

/// The positions of the words that may be code among an interpreter's arguments.
///
/// Code can stand right behind its option, as in `-lane'print'`, and each interpreter has its own options. So all
/// options up to the script's file count as code. A word behind an unknown option may be its value, and not that file.
fn code(name: &str, arguments: &[String], letters: &str) -> Vec<usize> {
    let (mut code, mut previous) = (Vec::new(), "");
    for (at, word) in arguments.iter().enumerate() {
        let follows_option =
            CODE_OPTIONS.contains(&previous) || has_option(previous, letters) && !previous.starts_with("-M");
        let is_script =
            !previous.starts_with('-') || previous == "-m" || SCRIPT_ENDS.iter().any(|end| word.ends_with(end));
        previous = if follows_option { "" } else { word };
        if follows_option || word.starts_with('-') && word != "--" {
            code.push(at);
        } else if (is_script || word == "--") && name != "gnuplot" {
            break;
        }
        // Perl and Ruby take several pieces of code, and Python gives the rest to its one piece.
        if follows_option && letters == "c" {
            break;
        }
    }
    code
}

/// The position of the word with the value of a long option.
fn long_option(arguments: &[String], option: &str) -> Option<usize> {
    let at = arguments.iter().position(|word| word.split('=').next() == Some(option))?;
    Some(at + usize::from(arguments[at] == option))
}

/// The code so far, if the first part of a shell's text ends within code for an interpreter.
pub fn inner_code(text: &str) -> Option<(Dialect, String)> {
    const SEPARATORS: [char; 9] = [' ', '\t', '\n', ';', '|', '&', '(', '`', '<'];
    let is_interpreter = |command: &&str| {
        let name = program(command.split(SEPARATORS).next().unwrap_or_default());
        code_of(name, &[]).is_some()
    };
    let commands = text.match_indices(SEPARATORS).map(|(at, _)| &text[at + 1..]).chain([text]);
    commands.filter(is_interpreter).find_map(|command| code_in_argument(command).or_else(|| code_in_document(command)))
}

fn code_in_argument(command: &str) -> Option<(Dialect, String)> {
    let mut words = ["x", "x'", "x\""].iter().find_map(|end| shlex::split(&format!("{command}{end}")))?;
    // An operator may have ended the interpreter's command.
    let has_ended = |word: &String| matches!(&**word, "|" | "||" | "&&" | ";");
    let Language::Other(dialect) = languages(&words).pop().filter(|_| !words.iter().any(has_ended))? else {
        return None;
    };
    Some((dialect, words.pop()?))
}

/// The last line of an open here-document. An interpreter without a script's file reads the document as code.
fn code_in_document(command: &str) -> Option<(Dialect, String)> {
    let (line, document) = command.split_once('\n')?;
    let (call, end) = line.split_once("<<")?;
    let end = shlex::Shlex::new(end.trim_start_matches('-')).next()?;
    let file = call.split_whitespace().skip(1).find(|word| *word == "-" || !word.starts_with(['-', '>']));
    let is_code = file.is_none_or(|file| file == "-") && !document.lines().any(|line| line.trim() == end);
    let (_, dialect) =
        code_of(program(call.split_whitespace().next()?), &["-e".into()])?.pop().unwrap_or((0, Dialect::Usual));
    document.rsplit('\n').next().filter(|_| is_code).map(|line| (dialect, line.into()))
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
        // A file would be a second word, so the shell reads `<(command)`.
        if matches!(words[..], ["." | "source"]) {
            return text.contains("<(");
        }
        words.iter().enumerate().any(|(at, word)| {
            let (name, arguments) = (program(word), &words[at + 1..]);
            let is_shell = SHELLS.contains(&name) || matches!(*word, "$SHELL" | "${SHELL}" | "$BASH");
            let has_text = arguments.iter().any(|word| has_option(word, "c"));
            let has_file = arguments.first().is_some_and(|word| !word.starts_with(['-', '+']) && word.len() > 1);
            EVALUATORS.contains(&name) || is_shell && !has_file || OTHER_SHELLS.contains(&name) && has_text
        })
    })
}
